//! Backups in an S3-compatible bucket.

use std::io::{self, Read, Write};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use guestcluster_api::backup::S3Destination;
use guestcluster_runtime::client::proxy;
use http::{HeaderMap, HeaderName, Method, StatusCode, Uri};
use md5::{Digest, Md5};
use reqwest::blocking::{Client, Response};
use rusty_s3::actions::{CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};

use super::s3_failure::{Failure, SIGNATURE_LIFETIME};
use super::{Backend, StoredFile, Upload, with_slash};
use crate::failed;
use crate::transport::{Body, root_cause, s3_client};

/// S3 needs 5 MiB or more, and allows 10,000 parts.
const PART_BYTES: usize = 8 << 20;
const RETRY_SECONDS: [u64; 3] = [1, 2, 4];
const CONTENT_MD5: &str = "content-md5";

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

/// The optional keys of the S3 Secret, other than the CA.
#[derive(Clone, Default)]
pub struct S3Options {
    /// The token of temporary credentials.
    pub session_token: Option<String>,
    /// URL of a proxy, or empty for none. Overrides `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`.
    pub proxy: Option<String>,
}

impl S3Options {
    /// The Secret's key for [`Self::session_token`].
    pub const SESSION_TOKEN_KEY: &str = "sessionToken";
    /// The Secret's key for [`Self::proxy`].
    pub(crate) const PROXY_KEY: &str = "proxy";

    fn proxy_for(&self, server: &Uri) -> io::Result<Option<Uri>> {
        match self.proxy.as_deref().map(str::trim) {
            Some("") => Ok(None),
            // The URL may contain a password, so the error does not quote it.
            Some(url) => proxy::select(server, Some(url)).map_err(|_| {
                io::Error::other("the S3 Secret's key proxy must be http://HOST:PORT, or empty")
            }),
            None => proxy::select(server, None).map_err(io::Error::other),
        }
    }
}

pub(super) struct S3 {
    client: Client,
    proxy: Option<Uri>,
    bucket: Bucket,
    credentials: Credentials,
    prefix: String,
}

impl S3 {
    pub fn new(
        destination: &S3Destination,
        secret: &S3Credentials,
        options: &S3Options,
    ) -> io::Result<Self> {
        let style = if destination.virtual_hosted_style {
            UrlStyle::VirtualHost
        } else {
            UrlStyle::Path
        };
        let action = format!("use the S3 endpoint {}", destination.endpoint);
        let endpoint = destination.endpoint.parse().map_err(failed(&action))?;
        let (name, region) = (destination.bucket.clone(), destination.region.clone());
        let bucket = Bucket::new(endpoint, style, name, region).map_err(failed(&action))?;
        let url = bucket
            .base_url()
            .as_str()
            .parse()
            .map_err(failed(&action))?;
        let proxy = options.proxy_for(&url)?;
        // Secrets created from files often end with a newline.
        let (id, key) = (secret.access_key_id.trim(), secret.secret_key.trim());
        let credentials = match options.session_token.as_deref().map(str::trim) {
            None | Some("") => Credentials::new(id, key),
            Some(token) => Credentials::new_with_token(id, key, token),
        };
        Ok(Self {
            client: s3_client(secret.ca.as_deref(), proxy.as_ref())?,
            proxy,
            bucket,
            credentials,
            prefix: with_slash(destination.prefix.as_deref().unwrap_or_default()),
        })
    }

    fn key(&self, file: &str) -> String {
        format!("{}{file}", self.prefix)
    }

    fn send<'a>(&self, action: &impl S3Action<'a>, body: &Bytes) -> io::Result<Body> {
        Ok(Body(self.send_with(action, &HeaderMap::new(), body)?))
    }

    fn send_with<'a>(
        &self,
        action: &impl S3Action<'a>,
        headers: &HeaderMap,
        body: &Bytes,
    ) -> Result<Response, Failure> {
        self.exchange(action, headers, body, Ok)
    }

    /// Sends a request and reads its successful response, retrying network and server errors.
    fn exchange<'a, A: S3Action<'a>, T>(
        &self,
        action: &A,
        headers: &HeaderMap,
        body: &Bytes,
        read: impl Fn(Response) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let method = A::METHOD.to_str().parse::<Method>();
        let method = method.map_err(|error| Failure::of_transport(&error))?;
        let mut delays = RETRY_SECONDS.into_iter();
        loop {
            let mut url = action.sign(SIGNATURE_LIFETIME);
            let request = self.client.request(method.clone(), url.as_str());
            let mut request = request.headers(headers.clone());
            // Some S3 services answer 411 to a POST without a length.
            if matches!(method, Method::POST | Method::PUT) {
                request = request.body(body.clone());
            }
            let result = match request.send() {
                Ok(response) if response.status().is_success() => read(response),
                Ok(response) => {
                    let (status, headers) = (response.status(), response.headers().clone());
                    let text = Body(response).text().unwrap_or_default();
                    Err(Failure::of_response(status, &headers, &text))
                }
                Err(error) => Err(Failure::of_transport(&root_cause(&error))),
            };
            let Err(mut failure) = result else {
                return result;
            };
            let Some(seconds) = delays.next().filter(|_| failure.is_transient) else {
                url.set_query(None);
                let proxy = self.proxy.as_ref().and_then(Uri::authority);
                let proxy = proxy.and_then(|own| own.as_str().rsplit('@').next());
                let route = proxy.map(|proxy| format!(" through the proxy {proxy}"));
                let route = route.unwrap_or_default();
                failure.message = format!("S3 {method} {url}{route} failed: {}", failure.message);
                return Err(failure);
            };
            std::thread::sleep(Duration::from_secs(seconds));
        }
    }

    fn text<'a>(&self, action: &impl S3Action<'a>, body: &Bytes) -> io::Result<String> {
        Ok(self.exchange(action, &HeaderMap::new(), body, |response| {
            let text = Body(response).text();
            let text = text.map_err(|error| Failure::of_transport(&error))?;
            // S3 sends the status before it assembles the parts, so a failure can come with 200.
            if text.contains("<Error>") {
                return Err(Failure::of_response(
                    StatusCode::OK,
                    &HeaderMap::new(),
                    &text,
                ));
            }
            Ok(text)
        })?)
    }
}

/// Gives a response the root element and XML namespace that the parser insists on. Google Cloud
/// Storage uses its own namespace. rclone uses none, and omits `Result` from a name.
fn with_amazon_root(response: &str, name: &str) -> io::Result<String> {
    let content = || {
        let (_, tag) = response.split_once(&format!("<{name}"))?;
        Some(tag.split_once('>')?.1.rsplit_once(&format!("</{name}"))?.0)
    };
    let content = content().ok_or_else(not_s3)?;
    Ok(format!(
        r#"<{name}Result xmlns="http://s3.amazonaws.com/doc/2006-03-01/">{content}</{name}Result>"#
    ))
}

impl Backend for S3 {
    fn create(&self, file: &str) -> io::Result<Box<dyn Upload + '_>> {
        let key = self.key(file);
        let action = self
            .bucket
            .create_multipart_upload(Some(&self.credentials), &key);
        let response = self.text(&action, &Bytes::new())?;
        let response = with_amazon_root(&response, "InitiateMultipartUpload")?;
        let response = CreateMultipartUpload::parse_response(&response);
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
        Ok(Box::new(self.send(&action, &Bytes::new())?))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<StoredFile>> {
        let (mut files, mut token) = (Vec::new(), None::<String>);
        loop {
            let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
            action.with_prefix(self.key(dir));
            if let Some(token) = token {
                action.with_continuation_token(token);
            }
            let page = self.text(&action, &Bytes::new())?;
            let page = ListObjectsV2::parse_response(&with_amazon_root(&page, "ListBucket")?)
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
        match self.send_with(&action, &HeaderMap::new(), &Bytes::new()) {
            // Google Cloud Storage reports a missing file. Any other 404 says nothing about the file.
            Err(failure) if failure.code != "NoSuchKey" => Err(failure.into()),
            _ => Ok(()),
        }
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
        let mut action = bucket.upload_part(Some(credentials), &self.key, number, &self.id);
        let part = Bytes::from(std::mem::take(&mut self.part));
        // Buckets with Object Lock require a checksum.
        let md5 = STANDARD.encode(Md5::digest(&part));
        let header = md5.parse().map_err(io::Error::other)?;
        let headers = HeaderMap::from_iter([(HeaderName::from_static(CONTENT_MD5), header)]);
        action.headers_mut().insert(CONTENT_MD5, md5);
        let response = self.s3.send_with(&action, &headers, &part)?;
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
        let body = action
            .clone()
            .body()
            .map_err(failed("list the parts of the S3 upload"))?;
        let response = self.s3.text(&action, &body.into())?;
        with_amazon_root(&response, "CompleteMultipartUpload").map(drop)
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
