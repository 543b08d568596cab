//! Chooses a server's proxy by the rules of client-go.
//!
//! kube matches `NO_PROXY` against the proxy instead of the server. hyper's matcher ignores ports,
//! proxies loopback and reads `ALL_PROXY`.

use std::net::IpAddr;

use http::Uri;
use ipnet::IpNet;

/// A proxy setting that cannot be used. Its value may hold a password, and is not quoted.
#[derive(Debug, thiserror::Error)]
#[error("{0} is not a valid http, https or socks5 URL")]
pub struct InvalidProxy(&'static str);

/// Returns the proxy for `server`: a kubeconfig's `proxy-url`, or else that of the standard variables.
#[allow(
    clippy::disallowed_methods,
    reason = "the standard variables have no flags"
)]
pub fn select(server: &Uri, proxy_url: Option<&str>) -> Result<Option<Uri>, InvalidProxy> {
    select_with(server, proxy_url, |name| std::env::var(name).ok())
}

fn select_with(
    server: &Uri,
    proxy_url: Option<&str>,
    environment: impl Fn(&str) -> Option<String>,
) -> Result<Option<Uri>, InvalidProxy> {
    if let Some(url) = proxy_url.filter(|url| !url.is_empty()) {
        return parse(url).map(Some).ok_or(InvalidProxy("proxy-url"));
    }
    let variable = |name: &str| {
        let values = [environment(name), environment(&name.to_lowercase())];
        values.into_iter().flatten().find(|value| !value.is_empty())
    };
    let name = match server.scheme_str() {
        Some("http") => "HTTP_PROXY",
        _ => "HTTPS_PROXY",
    };
    let url = variable(name);
    let url = url.filter(|_| !is_direct(server, &variable("NO_PROXY").unwrap_or_default()));
    url.map(|url| parse(&url).ok_or(InvalidProxy(name)))
        .transpose()
}

/// As in Go, the scheme is optional and a password may contain `@`.
fn parse(text: &str) -> Option<Uri> {
    let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
    let scheme = scheme.to_lowercase();
    let rest = rest.replacen('@', "%40", rest.matches('@').count().saturating_sub(1));
    let url: Uri = format!("{scheme}://{rest}").parse().ok()?;
    let is_supported = matches!(&*scheme, "http" | "https" | "socks5" | "socks5h");
    // A password with an unescaped `/` would turn the user's name into the host.
    let address = url.authority()?.as_str().rsplit('@').next()?;
    let is_address = address == url.host()? || url.port_u16().is_some();
    (is_supported && is_address).then_some(url)
}

pub(super) fn port(url: &Uri) -> u16 {
    url.port_u16().unwrap_or(match url.scheme_str() {
        Some("http") => 80,
        Some("socks5" | "socks5h") => 1080,
        _ => 443,
    })
}

fn is_direct(server: &Uri, no_proxy: &str) -> bool {
    let host = server.host().unwrap_or_default().to_lowercase();
    let is_loopback = host == "localhost" || address(&host).is_some_and(|ip| ip.is_loopback());
    let covers = |entry: &str| covers(entry.trim(), &host, port(server));
    is_loopback || no_proxy.to_lowercase().split(',').any(covers)
}

fn address(host: &str) -> Option<IpAddr> {
    let ip = host.trim_matches(['[', ']']).parse().ok();
    ip.as_ref().map(IpAddr::to_canonical)
}

/// Matches one entry of `NO_PROXY`. A malformed entry matches nothing.
fn covers(entry: &str, host: &str, port: u16) -> bool {
    if entry == "*" {
        return true;
    }
    if let Ok(cidr) = entry.parse::<IpNet>() {
        return address(host).is_some_and(|ip| cidr.contains(&ip));
    }
    let (name, only_port) = match entry.rsplit_once(':') {
        Some(parts) if entry.parse::<IpAddr>().is_err() => parts,
        _ => (entry, ""),
    };
    if name.is_empty() || !(only_port.is_empty() || only_port == port.to_string()) {
        return false;
    }
    if let Some(ip) = address(host) {
        return address(name) == Some(ip);
    }
    match name.strip_prefix("*.").or_else(|| name.strip_prefix('.')) {
        Some(domain) => host.ends_with(&format!(".{domain}")),
        None => host == name || host.ends_with(&format!(".{name}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxy(server: &str, variables: &[(&str, &str)]) -> Result<Option<String>, String> {
        let lookup = |name: &str| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        select_with(&server.parse().unwrap(), None, lookup)
            .map(|url| url.map(|url| url.to_string()))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn no_proxy_is_matched_against_the_server() {
        for (host, no_proxy, is_direct) in [
            ("api.example.test", "example.test", true),
            ("api.example.test", "a.test, .EXAMPLE.test ,", true),
            ("api.example.test", "*.example.test", true),
            ("api.example.test", "example.test:443", true),
            ("api.example.test", "example.test:6443", false),
            ("api.example.test", "ample.test", false),
            ("api.example.test", "proxy.test", false),
            ("api.example.test", "<local>,10.*,1.2.3.4/99,:443,,", false),
            ("api.example.test", "a.test,*", true),
            ("example.test", ".example.test", false),
            ("Example.Test", "example.test", true),
            ("192.0.2.7:6443", "192.0.2.1/24", true),
            ("192.0.2.7:6443", "192.0.2.7:6443", true),
            ("192.0.2.7:6443", "192.0.2.7:443,192.0.3.0/24,2.7", false),
            ("[2001:db8::7]", "2001:db8::/32", true),
            ("[2001:db8::7]", "2001:db8:0::7", true),
            ("[2001:db8::7]:6443", "[2001:db8::7]:6443", true),
            ("[2001:db8::7]", "[2001:db8::7]:6443,0.0.0.0/0", false),
            ("localhost:6443", "", true),
            ("127.1.2.3", "", true),
            ("[::1]", "", true),
        ] {
            let variables = [("HTTPS_PROXY", "proxy.test:3128"), ("NO_PROXY", no_proxy)];
            let proxy = proxy(&format!("https://{host}"), &variables).unwrap();
            assert_eq!(proxy.is_none(), is_direct, "{host} with {no_proxy}");
        }
    }

    #[test]
    fn an_invalid_proxy_is_named_but_not_quoted() {
        for url in [
            "ftp://proxy.test",
            "http://me:se cret@proxy.test",
            "http://me:se/cret@proxy.test",
            "http://",
        ] {
            let error = proxy("https://api.test", &[("https_proxy", url)]).unwrap_err();
            assert_eq!(
                error,
                "HTTPS_PROXY is not a valid http, https or socks5 URL"
            );
            let unused = [("https_proxy", url), ("no_proxy", "api.test")];
            assert_eq!(proxy("https://api.test", &unused), Ok(None));
        }
    }
}
