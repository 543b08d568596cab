//! Flags for the site's HTTP proxy.
//!
//! They are flags because the standard variables would also apply to the operator's own clients.

use guestcluster_planner::model::backup::proxy::BackupProxy;
use http::Uri;

/// The proxy of backup and restore Pods.
#[derive(Clone, Debug, clap::Args)]
pub struct ProxyArgs {
    /// HTTP proxy through which backup and restore Pods reach S3, as `http://HOST:PORT`. The key
    /// `proxy` of an S3 Secret overrides it.
    #[arg(long, value_name = "URL", value_parser = proxy_url)]
    backup_proxy: Option<String>,

    /// Host, domain or CIDR of S3 services that are reached without that proxy. Repeatable.
    #[arg(long, value_name = "HOST")]
    backup_no_proxy: Vec<String>,
}

impl From<ProxyArgs> for BackupProxy {
    fn from(args: ProxyArgs) -> Self {
        Self::new(args.backup_proxy, args.backup_no_proxy)
    }
}

fn proxy_url(text: &str) -> Result<String, &'static str> {
    if text.contains('@') {
        return Err(
            "credentials would be visible in the Pods of every guest namespace: put this URL into \
             the key proxy of the S3 Secrets instead",
        );
    }
    match text.parse::<Uri>() {
        Ok(url) if url.scheme_str() == Some("http") => Ok(text.to_owned()),
        _ => Err("expected http://HOST:PORT"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_is_an_http_url_without_credentials() {
        assert!(proxy_url("http://proxy.example.com:3128").is_ok());
        for text in ["", "proxy:3128", "socks5://proxy", "http://a:b@proxy"] {
            assert!(proxy_url(text).is_err(), "{text}");
        }
    }
}
