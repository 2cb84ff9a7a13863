//! Opens the store that a path or URL names.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{Certificate, ClientOptions, RetryConfig};
use rustix::fs::Mode;
use rustix::process::umask;

use super::archive::Archive;
use super::retry::Retry;

/// A store as the command line names it.
#[derive(Debug, clap::Args)]
pub(super) struct Location {
    #[arg(
        env = "TANDEM_STORE",
        help = "Directory, or s3://BUCKET/PATH with the usual AWS_ variables"
    )]
    store: String,
    /// Time for which a request to an object store is retried
    #[arg(
        long,
        env = "TANDEM_RETRY_SECONDS",
        value_name = "SECONDS",
        default_value_t = 900
    )]
    retry_seconds: u64,
}

impl Location {
    /// Creates the directory, if the location is one. Only their owner can read the files that this process writes.
    pub(super) fn create(&self) -> Result<()> {
        if self.store.contains("://") {
            return Ok(());
        }
        umask(Mode::RWXG | Mode::RWXO);
        let created = std::fs::create_dir_all(&self.store);
        created.with_context(|| format!("failed to create `{}`", self.store))
    }

    pub(super) fn open(&self) -> Result<Archive> {
        let Some((scheme, rest)) = self.store.split_once("://") else {
            let store = LocalFileSystem::new_with_prefix(&self.store)?;
            let store = store.with_fsync(true).with_automatic_cleanup(true);
            return Ok(Archive::new(store, None));
        };
        ensure!(
            scheme == "s3",
            "`{scheme}` is not supported; give a directory or s3://BUCKET/PATH"
        );
        let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
        let store = PrefixStore::new(s3()?.with_bucket_name(bucket).build()?, path);
        let retry = Retry::new(Duration::from_secs(self.retry_seconds));
        Ok(Archive::new(store, Some(retry)))
    }
}

/// Reads a variable without the line break that a Secret from a file ends with.
fn variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    Some(value.trim().to_owned()).filter(|value| !value.is_empty())
}

fn s3() -> Result<AmazonS3Builder> {
    let allows_http = variable("AWS_ALLOW_HTTP").is_some_and(|value| value == "true");
    // Google Cloud Storage has no `DeleteObjects`.
    let mut builder = AmazonS3Builder::new().with_disable_bulk_delete(true);
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    for name in names.filter(|name| name.starts_with("AWS_")) {
        let (Ok(key), Some(value)) = (name.to_lowercase().parse(), variable(&name)) else {
            continue;
        };
        if matches!(
            key,
            AmazonS3ConfigKey::Endpoint | AmazonS3ConfigKey::S3Endpoint
        ) {
            let url = reqwest::Url::parse(&value).ok();
            let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
            let url =
                url.with_context(|| format!("{name} is not a URL; use https://HOST[:PORT]"))?;
            ensure!(
                allows_http || url.scheme() == "https",
                "{name} has no TLS; use https, or set AWS_ALLOW_HTTP=true"
            );
        }
        builder = builder.with_config(key, value);
    }
    // `Retry` applies the timeouts and the long backoff.
    let mut options = ClientOptions::new()
        .with_timeout_disabled()
        .with_allow_http(allows_http);
    let retry = RetryConfig {
        max_retries: 2,
        ..RetryConfig::default()
    };
    // The image has no certificates of its own.
    for root in webpki_root_certs::TLS_SERVER_ROOT_CERTS {
        options = options.with_root_certificate(Certificate::from_der(root)?);
    }
    Ok(builder.with_client_options(options).with_retry(retry))
}
