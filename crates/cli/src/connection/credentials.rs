//! Keeps a client's credentials current, if they come from a token file or an exec plugin.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use guestcluster_runtime::client::connect;
use http::{Request, Response, StatusCode};
use kube::client::Body;
use kube::config::{AuthInfo, ExecConfig};
use kube::{Client, Config};
use tokio::sync::Mutex;

use super::login::{self, Credential};

enum Source {
    TokenFile(String),
    Plugin(Box<ExecConfig>),
}

impl Source {
    /// Takes from `user` what kube must not read itself. The precedence is client-go's.
    fn take(user: &mut AuthInfo) -> Option<Self> {
        let (file, plugin) = (user.token_file.take(), user.exec.take());
        let is_static = user.token.is_some()
            || user.username.is_some()
            || user.auth_provider.is_some()
            || user.client_certificate.is_some()
            || user.client_certificate_data.is_some();
        let plugin = plugin.filter(|_| !is_static).map(Box::new);
        file.map(Self::TokenFile).or(plugin.map(Self::Plugin))
    }

    async fn read(&self) -> Result<Credential> {
        match self {
            Self::Plugin(plugin) => login::credential(plugin).await,
            Self::TokenFile(file) => {
                let text = tokio::fs::read_to_string(file).await.and_then(|text| {
                    let token = Some(text.trim().to_owned()).filter(|token| !token.is_empty());
                    token.ok_or_else(|| std::io::Error::other("it is empty"))
                });
                Ok(Credential {
                    // The path may be a token in the wrong field.
                    token: Some(text.context("cannot read the kubeconfig's tokenFile")?),
                    ..Credential::default()
                })
            }
        }
    }
}

/// Gets the first credential, so that no request's timeout counts the time of a login.
pub(super) async fn log_in(config: &Config) -> Result<()> {
    let mut user = config.auth_info.clone();
    if let Some(source) = Source::take(&mut user).filter(|_| user.token.is_none()) {
        source.read().await?;
    }
    Ok(())
}

pub(super) fn client(mut config: Config) -> kube::Result<Client> {
    let Some(source) = Source::take(&mut config.auth_info) else {
        return connect(&config);
    };
    // An inline token serves while its file cannot be read.
    let inline = config.auth_info.token.as_ref().map(|_| connect(&config));
    let current = inline
        .transpose()?
        .map(|client| (Credential::default(), client));
    let namespace = config.default_namespace.clone();
    let session = Arc::new(Session {
        config,
        source,
        current: Mutex::new(current),
    });
    let service = tower::service_fn(move |request| Arc::clone(&session).send(request));
    Ok(Client::new(service, namespace))
}

struct Session {
    config: Config,
    source: Source,
    /// A new certificate needs new connections, so each credential has its own client.
    current: Mutex<Option<(Credential, Client)>>,
}

impl Session {
    async fn send(self: Arc<Self>, request: Request<Body>) -> kube::Result<Response<Body>> {
        let (credential, client) = self.renew().await?;
        let response = client.send(request).await?;
        if let Source::Plugin(plugin) = &self.source
            && response.status() == StatusCode::UNAUTHORIZED
        {
            login::forget(plugin, &credential).await;
        }
        Ok(response)
    }

    async fn renew(&self) -> kube::Result<(Credential, Client)> {
        let mut current = self.current.lock().await;
        let new = match (self.source.read().await, &*current) {
            (Ok(new), Some(known)) if known.0 == new => return Ok(known.clone()),
            (Ok(new), _) => new,
            (Err(_), Some(known)) if matches!(self.source, Source::TokenFile(_)) => {
                return Ok(known.clone());
            }
            (Err(error), _) => return Err(kube::Error::Service(format!("{error:#}").into())),
        };
        let mut config = self.config.clone();
        let user = &mut config.auth_info;
        user.token = new.token.clone().map(Into::into);
        if let Some(certificate) = &new.client_certificate_data {
            let key = new.client_key_data.as_ref();
            user.client_certificate_data = Some(STANDARD.encode(certificate));
            user.client_key_data = key.map(|key| STANDARD.encode(key).into());
        }
        Ok(current.insert((new, connect(&config)?)).clone())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// Returns a configuration for a server that echoes the token, and rejects the token `2`.
    async fn config(user: serde_json::Value) -> Config {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let (mut lines, mut token) = (BufReader::new(&mut stream).lines(), String::new());
                while let Some(line) = lines.next_line().await.unwrap().filter(|l| !l.is_empty()) {
                    token.extend(line.strip_prefix("authorization: Bearer "));
                }
                let code = if token == "2" { 401 } else { 200 };
                let response = format!("HTTP/1.0 {code} \r\ntoken: {token}\r\n\r\n");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        let mut config = Config::new(url.parse().unwrap());
        config.auth_info = serde_json::from_value(user).unwrap();
        config
    }

    async fn token_of(client: &Client) -> String {
        let request = Request::get("/").body(Body::empty()).unwrap();
        let response = client.send(request).await.unwrap();
        response.headers()["token"].to_str().unwrap().to_owned()
    }

    #[tokio::test]
    async fn clients_share_a_login_until_it_expires_or_is_rejected() {
        let runs = tempfile::NamedTempFile::new().unwrap();
        let script = r#"echo >>"$0"; n=$(wc -l <"$0"); [ $n = 1 ] && year=2000 || year=3000
            echo "status: {token: '$n', expirationTimestamp: '$year-01-01T00:00:00Z'}""#;
        let exec = json!({ "command": "sh", "args": ["-c", script, runs.path()] });
        let config = config(json!({ "exec": exec })).await;
        let [a, b] = [config.clone(), config].map(|config| client(config).unwrap());
        assert_eq!(token_of(&a).await, "1");
        assert_eq!(token_of(&a).await, "2");
        let (first, second) = tokio::join!(token_of(&a), token_of(&b));
        assert_eq!([first, second, token_of(&a).await], ["3", "3", "3"]);
    }

    #[tokio::test]
    async fn follows_a_token_file_and_outlasts_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let client = client(config(json!({ "tokenFile": file.path() })).await).unwrap();
        for token in ["old", "new"] {
            std::fs::write(&file, format!("{token}\n")).unwrap();
            assert_eq!(token_of(&client).await, token);
        }
        drop(file);
        assert_eq!(token_of(&client).await, "new");
    }
}
