//! Backups in an S3-compatible bucket.

use std::io::{self, Read, Write};
use std::time::Duration;

use guestcluster_api::backup::S3Destination;
use http::{Method, Response, StatusCode};
use hyper::body::Bytes;
use rusty_s3::actions::{CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};

use super::{Backend, StoredFile, Upload, with_slash};
use crate::failed;
use crate::transport::{Body, Client};

/// S3 needs 5 MiB or more, and allows 10,000 parts.
const PART_BYTES: usize = 8 << 20;
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_SECONDS: [u64; 3] = [1, 2, 4];

/// The content of the S3 Secret.
#[derive(Clone)]
pub struct S3Credentials {
    /// The access key ID.
    pub access_key_id: String,
    /// The secret access key.
    pub secret_key: String,
    /// CAs to trust instead of the public ones, in PEM.
    pub ca: Option<Vec<u8>>,
}

pub(super) struct S3 {
    client: Client,
    bucket: Bucket,
    credentials: Credentials,
    prefix: String,
}

impl S3 {
    pub fn new(destination: &S3Destination, secret: &S3Credentials) -> io::Result<Self> {
        let style = if destination.virtual_hosted_style {
            UrlStyle::VirtualHost
        } else {
            UrlStyle::Path
        };
        let action = format!("use the S3 endpoint {}", destination.endpoint);
        let endpoint = destination.endpoint.parse().map_err(failed(&action))?;
        let (name, region) = (destination.bucket.clone(), destination.region.clone());
        Ok(Self {
            client: Client::new(secret.ca.as_deref(), None)?,
            bucket: Bucket::new(endpoint, style, name, region).map_err(failed(&action))?,
            // Secrets created from files often end with a newline.
            credentials: Credentials::new(secret.access_key_id.trim(), secret.secret_key.trim()),
            prefix: with_slash(destination.prefix.as_deref().unwrap_or_default()),
        })
    }

    fn key(&self, file: &str) -> String {
        format!("{}{file}", self.prefix)
    }

    /// Sends a request, retrying network and server errors.
    fn send<'a, A: S3Action<'a>>(&self, action: &A, body: &Bytes) -> io::Result<Response<Body>> {
        let method: Method = A::METHOD.to_str().parse().map_err(io::Error::other)?;
        let mut delays = RETRY_SECONDS.into_iter();
        loop {
            let mut url = action.sign(SIGNATURE_LIFETIME);
            let response =
                self.client
                    .send(method.clone(), url.as_str(), body.clone(), REQUEST_TIMEOUT);
            let (cause, is_transient) = match response {
                Ok(response) => {
                    let status = response.status();
                    if status.is_success() {
                        return Ok(response);
                    }
                    let text = response.into_body().text().unwrap_or_default();
                    let is_transient =
                        status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
                    (explain(status, &text), is_transient)
                }
                Err(error) => (error.to_string(), true),
            };
            let Some(seconds) = delays.next().filter(|_| is_transient) else {
                url.set_query(None);
                return Err(io::Error::other(format!(
                    "S3 {method} {url} failed: {cause}"
                )));
            };
            std::thread::sleep(Duration::from_secs(seconds));
        }
    }

    fn text<'a>(&self, action: &impl S3Action<'a>, body: &Bytes) -> io::Result<String> {
        self.send(action, body)?.into_body().text()
    }
}

/// Quotes only the error code: the rest of the response may repeat the credentials.
fn explain(status: StatusCode, response: &str) -> String {
    let after_tag = response.split_once("<Code>").unwrap_or_default().1;
    let code: String = after_tag
        .chars()
        .take_while(char::is_ascii_alphanumeric)
        .take(64)
        .collect();
    let hint = match status.as_u16() {
        401 | 403 => ": check the credentials, the region and the bucket's policy",
        301 | 307 => ": check the endpoint and the region",
        _ => "",
    };
    format!("{}{hint}", format!("{status} {code}").trim_end())
}

impl Backend for S3 {
    fn create(&self, file: &str) -> io::Result<Box<dyn Upload + '_>> {
        let key = self.key(file);
        let action = self
            .bucket
            .create_multipart_upload(Some(&self.credentials), &key);
        let response = CreateMultipartUpload::parse_response(&self.text(&action, &Bytes::new())?);
        let id = response.map_err(|_| not_s3())?.upload_id().to_owned();
        Ok(Box::new(Multipart {
            s3: self,
            key,
            id,
            part: Vec::new(),
            etags: Vec::new(),
            has_failed: false,
        }))
    }

    fn get(&self, file: &str) -> io::Result<Box<dyn Read + Send>> {
        let key = self.key(file);
        let action = self.bucket.get_object(Some(&self.credentials), &key);
        Ok(Box::new(self.send(&action, &Bytes::new())?.into_body()))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<StoredFile>> {
        let (mut files, mut token) = (Vec::new(), None::<String>);
        loop {
            let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
            action.with_prefix(self.key(dir));
            if let Some(token) = token {
                action.with_continuation_token(token);
            }
            let page = ListObjectsV2::parse_response(&self.text(&action, &Bytes::new())?)
                .map_err(|_| not_s3())?;
            files.extend(page.contents.iter().filter_map(|object| {
                let file = object.key.strip_prefix(&self.prefix)?.to_owned();
                Some(StoredFile {
                    file,
                    size: object.size.unwrap_or_default(),
                })
            }));
            token = page.next_continuation_token;
            if token.is_none() {
                return Ok(files);
            }
        }
    }

    fn delete(&self, file: &str) -> io::Result<()> {
        let key = self.key(file);
        let action = self.bucket.delete_object(Some(&self.credentials), &key);
        self.send(&action, &Bytes::new()).map(drop)
    }
}

fn not_s3() -> io::Error {
    io::Error::other("the endpoint's response is not valid S3: check its URL and port")
}

struct Multipart<'a> {
    s3: &'a S3,
    key: String,
    id: String,
    part: Vec<u8>,
    etags: Vec<String>,
    /// A part is lost, so the upload must never complete.
    has_failed: bool,
}

impl Multipart<'_> {
    fn send_part(&mut self) -> io::Result<()> {
        if std::mem::replace(&mut self.has_failed, true) {
            return Err(io::Error::other("an earlier part of the upload failed"));
        }
        let S3 {
            bucket,
            credentials,
            ..
        } = self.s3;
        let number = u16::try_from(self.etags.len() + 1).map_err(io::Error::other)?;
        let action = bucket.upload_part(Some(credentials), &self.key, number, &self.id);
        let response = self
            .s3
            .send(&action, &std::mem::take(&mut self.part).into())?;
        let etag = response
            .headers()
            .get(http::header::ETAG)
            .and_then(|etag| etag.to_str().ok());
        self.etags.push(etag.ok_or_else(not_s3)?.to_owned());
        self.has_failed = false;
        Ok(())
    }
}

impl Write for Multipart<'_> {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        if self.part.len() == PART_BYTES {
            self.send_part()?;
        }
        let free = PART_BYTES - self.part.len();
        self.part.reserve_exact(free);
        self.part.write(&buffer[..buffer.len().min(free)])
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for Multipart<'_> {
    fn commit(&mut self) -> io::Result<()> {
        self.send_part()?;
        let S3 {
            bucket,
            credentials,
            ..
        } = self.s3;
        let etags = self.etags.iter().map(String::as_str);
        let action =
            bucket.complete_multipart_upload(Some(credentials), &self.key, &self.id, etags);
        let response = self.s3.text(&action, &action.clone().body().into())?;
        // S3 sends the status before it assembles the parts, so a failure can come with 200.
        if !response.contains("<CompleteMultipartUploadResult") {
            return Err(failed("complete the S3 upload")(explain(
                StatusCode::OK,
                &response,
            )));
        }
        Ok(())
    }

    fn abort(&mut self) -> io::Result<()> {
        let S3 {
            bucket,
            credentials,
            ..
        } = self.s3;
        let action = bucket.abort_multipart_upload(Some(credentials), &self.key, &self.id);
        self.s3.send(&action, &Bytes::new()).map(drop)
    }
}
