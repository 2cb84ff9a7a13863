//! Finds the API server and the proxy that leads to it, by the rules of kubectl.
//!
//! The proxy support of `kube` is not used. It compares `NO_PROXY` with the proxy instead of the API server, and
//! refuses values that kubectl accepts.

use std::net::IpAddr;
use std::path::PathBuf;

use hyper::Uri;
use hyper::rt::{Read, Write};
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::legacy::connect::{Connection, HttpConnector};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioExecutor;
use kube::client::retry::RetryPolicy;
use kube::client::{Body, ConfigExt as _};
use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};
use kube::{Client, Config};
use tower::retry::RetryLayer;
use tower::{BoxError, Service, ServiceBuilder};

use crate::args::Target;
use crate::error::Error;

/// Returns a client whose default namespace is that of the context.
pub(crate) async fn client(target: &Target) -> Result<Client, Error> {
    let (mut config, stated) = configuration(target).await?;
    config.proxy_url = None;
    let proxy = stated.or_else(|| proxy_for(&config.cluster_url, |name| std::env::var(name).ok()));
    let Some(proxy) = proxy else {
        return Client::try_from(config).map_err(Error::Connect);
    };
    let matcher = Matcher::builder().all(proxy).build_lossy();
    let proxy = matcher.intercept(&config.cluster_url);
    let is_supported =
        |proxy: &Intercept| !matches!(proxy.uri().scheme_str(), Some("socks4" | "socks4a"));
    // The URL can contain a password, so the error does not quote it.
    let proxy = proxy.filter(is_supported).ok_or_else(|| {
        Error::invalid(
            "the proxy is not an http, https or socks5 URL",
            "correct `proxy-url` in the kubeconfig, or HTTPS_PROXY",
        )
    })?;
    through(&proxy, &config).map_err(Error::Connect)
}

/// Returns the configuration and its `proxy-url`. A pod without a kubeconfig uses its service account.
async fn configuration(target: &Target) -> Result<(Config, Option<String>), Error> {
    let file = match &target.kubeconfig {
        Some(path) => Kubeconfig::read_from(path),
        None => merged_kubeconfig(),
    }
    .map_err(Error::Kubeconfig)?;
    let context = target.context.clone().or(file.current_context.clone());
    let context = context.filter(|name| !name.is_empty());
    if context.is_none()
        && let Ok(config) = Config::incluster()
    {
        return Ok((config, None));
    }
    let stated = context.as_deref().and_then(|name| proxy_url(&file, name));
    let options = KubeConfigOptions {
        context,
        ..KubeConfigOptions::default()
    };
    let config = Config::from_custom_kubeconfig(file, &options).await;
    Ok((config.map_err(Error::Kubeconfig)?, stated))
}

/// Merges those files in `KUBECONFIG` that exist.
fn merged_kubeconfig() -> Result<Kubeconfig, KubeconfigError> {
    let paths: Vec<PathBuf> = match std::env::var_os("KUBECONFIG").filter(|list| !list.is_empty()) {
        Some(list) => std::env::split_paths(&list).collect(),
        None => Vec::from_iter(std::env::home_dir().map(|home| home.join(".kube/config"))),
    };
    let mut existing = paths.iter().filter(|path| path.exists());
    existing.try_fold(Kubeconfig::default(), |merged, path| {
        merged.merge(Kubeconfig::read_from(path)?)
    })
}

fn proxy_url(file: &Kubeconfig, context: &str) -> Option<String> {
    let context = file.contexts.iter().find(|one| one.name == context)?;
    let name = &context.context.as_ref()?.cluster;
    let cluster = file.clusters.iter().find(|one| one.name == *name)?;
    let url = cluster.cluster.as_ref()?.proxy_url.clone();
    url.filter(|url| !url.is_empty())
}

/// Returns the proxy that the environment selects for a server, as Go's `httpproxy` package does.
fn proxy_for(server: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let either_case = |name: &str| {
        let values = [variable(name), variable(&name.to_lowercase())];
        values.into_iter().flatten().find(|value| !value.is_empty())
    };
    let (proxy, default_port) = match server.scheme_str() {
        Some("http") => (either_case("HTTP_PROXY")?, 80),
        _ => (either_case("HTTPS_PROXY")?, 443),
    };
    let host = server.host()?.trim_matches(['[', ']']).to_lowercase();
    if host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()) {
        return None;
    }
    let port = format!(":{}", server.port_u16().unwrap_or(default_port));
    let excludes = |entry: &str| {
        let is_address = entry.parse::<IpAddr>().is_ok();
        let name = entry.strip_suffix(&port).filter(|_| !is_address);
        let name = name.unwrap_or(entry).trim_matches(['[', ']']);
        match name.trim_start_matches('*') {
            "" => entry == "*",
            suffix if suffix.starts_with('.') => host.ends_with(suffix),
            // An address, a network, or a domain with its subdomains.
            _ => {
                let matcher = Matcher::builder()
                    .all("http://proxy")
                    .no(name)
                    .build_lossy();
                matcher.intercept(server).is_none()
            }
        }
    };
    let list = either_case("NO_PROXY").unwrap_or_default().to_lowercase();
    (!list.split(',').map(str::trim).any(excludes)).then_some(proxy)
}

fn through(proxy: &Intercept, config: &Config) -> kube::Result<Client> {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_connect_timeout(config.connect_timeout);
    let uri = proxy.uri().clone();
    if matches!(uri.scheme_str(), Some("socks5" | "socks5h")) {
        let mut socks = SocksV5::new(uri, tcp);
        if let Some((user, password)) = proxy.raw_auth() {
            socks = socks.with_auth(user.into(), password.into());
        }
        return over(socks, config);
    }
    let mut tunnel = Tunnel::new(uri, config.rustls_https_connector_with_connector(tcp)?);
    if let Some(credentials) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(credentials.clone());
    }
    over(tunnel, config)
}

fn over<C>(connector: C, config: &Config) -> kube::Result<Client>
where
    C: Service<Uri> + Clone + Send + Sync + 'static,
    C::Response: Connection + Read + Write + Send + Unpin + 'static,
    C::Future: Send + 'static,
    C::Error: Into<BoxError>,
{
    let http = hyper_util::client::legacy::Client::builder(TokioExecutor::new())
        .build::<_, Body>(config.rustls_https_connector_with_connector(connector)?);
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .layer(RetryLayer::new(RetryPolicy::server_retry()))
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(http);
    Ok(Client::new(service, config.default_namespace.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_is_compared_with_the_api_server() {
        for (server, no_proxy, is_direct) in [
            ("https://api.example.com", "", false),
            ("https://api.example.com", "proxy", false),
            ("https://api.example.com:6443", "a, EXAMPLE.com,", true),
            ("https://api.example.com", "ample.com", false),
            ("https://api.example.com", "*.example.com", true),
            ("https://example.com", ".example.com", false),
            ("https://example.com", "example.com:443", true),
            ("https://example.com:6443", "example.com:443", false),
            ("https://192.0.2.1:6443", "<local>,192.0.2.0/24", true),
            ("https://192.0.2.1:6443", "192.0.2.1:6443", true),
            ("https://192.0.2.1:6443", "192.0.2.2", false),
            ("https://192.0.2.1", "*", true),
            ("https://[2001:db8::1]:6443", "[2001:db8::1]:6443", true),
            ("https://[2001:db8::1]", "2001:db8::/32", true),
            ("https://127.0.0.1:6443", "", true),
            ("https://localhost:6443", "", true),
            ("http://api.example.com", "", true),
        ] {
            let variable = |name: &str| match name {
                "https_proxy" => Some("proxy:3128".to_owned()),
                "NO_PROXY" => Some(no_proxy.to_owned()),
                _ => None,
            };
            let proxy = proxy_for(&server.parse().unwrap(), variable);
            assert_eq!(proxy.is_none(), is_direct, "{server} with `{no_proxy}`");
        }
    }
}
