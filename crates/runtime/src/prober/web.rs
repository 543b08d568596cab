//! One request to a web server.

use std::io;
use std::net::SocketAddr;

use kube::Config;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tower::BoxError;

use crate::client::{connect, proxy};

const MAX_RESPONSE_BYTES: u64 = 64 * 1024;
const NOT_OK: &str = "the status is not 200";

pub(super) async fn fetch(host: String, port: u16, path: &str) -> io::Result<()> {
    // An IPv6 address needs brackets.
    let url = match host.parse() {
        Ok(ip) => format!("http://{}", SocketAddr::new(ip, port)),
        Err(_) => format!("http://{host}:{port}"),
    };
    let mut config = Config::new(url.parse().map_err(io::Error::other)?);
    config.proxy_url = proxy::select(&config.cluster_url, None).map_err(io::Error::other)?;
    match config.proxy_url {
        Some(_) => through_proxy(config, path).await.map_err(io::Error::other),
        None => directly(host, port, path).await,
    }
}

/// An HTTP client could hide a lost connection by reusing or retrying one.
async fn directly(host: String, port: u16, path: &str) -> io::Result<()> {
    let mut stream = TcpStream::connect((host, port)).await?;
    stream
        .write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())
        .await?;
    let mut response = Vec::new();
    stream
        .take(MAX_RESPONSE_BYTES)
        .read_to_end(&mut response)
        .await?;
    match response.split(|byte| *byte == b' ').nth(1) {
        Some(b"200") => Ok(()),
        Some(_) => Err(io::Error::other(NOT_OK)),
        None => Err(io::Error::other("closed without a response")),
    }
}

async fn through_proxy(mut config: Config, path: &str) -> Result<(), BoxError> {
    config.default_retry = false;
    let request = http::Request::get(path).body(Vec::new().into())?;
    match connect(&config)?.send(request).await?.status() {
        http::StatusCode::OK => Ok(()),
        _ => Err(NOT_OK.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_proxy_s_error_is_not_retried() {
        let proxy = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut config = Config::new("http://app.test:80".parse().unwrap());
        config.proxy_url = format!("http://{}", proxy.local_addr().unwrap())
            .parse()
            .ok();
        tokio::spawn(async move {
            for code in [503, 200] {
                let (mut stream, _) = proxy.accept().await.unwrap();
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") {
                    head.push(stream.read_u8().await.unwrap().into());
                }
                assert!(head.starts_with("GET http://app.test:80/health "), "{head}");
                let response = format!("HTTP/1.0 {code} -\r\n\r\n");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        let error = through_proxy(config.clone(), "/health").await.unwrap_err();
        assert_eq!(error.to_string(), NOT_OK);
        through_proxy(config, "/health").await.unwrap();
    }
}
