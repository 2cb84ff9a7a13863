//! Opens the store that a path or URL names.

use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{Certificate, ClientOptions, RetryConfig};
use rustix::fs::Mode;
use rustix::process::umask;

use super::archive::Archive;
use super::retry::Retry;
use super::store::Store;

/// A store as the command line names it.
#[derive(Debug, clap::Args)]
pub(super) struct Location {
    #[arg(
        env = "TANDEM_STORE",
        help = "Directory, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH. The usual AWS_, GOOGLE_ or \
                AZURE_ variables apply"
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
            return Ok(Archive::new(Store::directory(self.store.as_ref())?));
        };
        let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
        let retry = Retry::new(Duration::from_secs(self.retry_seconds));
        // `Retry` applies the timeouts and the long backoff.
        let mut options = ClientOptions::new().with_timeout_disabled();
        let quick = RetryConfig {
            max_retries: 2,
            ..RetryConfig::default()
        };
        // The image has no certificates of its own.
        for root in webpki_root_certs::TLS_SERVER_ROOT_CERTS {
            options = options.with_root_certificate(Certificate::from_der(root)?);
        }
        Ok(Archive::new(match scheme {
            "s3" => {
                // Google's S3 has no `DeleteObjects`.
                let builder = AmazonS3Builder::new()
                    .with_client_options(options)
                    .with_disable_bulk_delete(true);
                let builder = configure(builder, "AWS_", AmazonS3Builder::with_config)?;
                let builder = builder.with_retry(quick).with_bucket_name(bucket);
                // Object Lock demands a checksum, and some other stores refuse one.
                let (client, plain) = if builder
                    .get_config_value(&AmazonS3ConfigKey::Checksum)
                    .is_some()
                {
                    (builder.build()?, None)
                } else {
                    (
                        builder
                            .clone()
                            .with_checksum_algorithm(Checksum::SHA256)
                            .build()?,
                        Some(builder.build()?),
                    )
                };
                Store::bucket(client, plain, path, retry)
            }
            "gs" => {
                // Batches go to another API, which a proxy or an emulator may lack.
                let builder = GoogleCloudStorageBuilder::from_env()
                    .with_client_options(options)
                    .with_disable_bulk_delete(true);
                let builder =
                    configure(builder, "GOOGLE_", GoogleCloudStorageBuilder::with_config)?;
                let client = builder.with_retry(quick).with_bucket_name(bucket).build()?;
                Store::bucket(client, None, path, retry)
            }
            "az" => {
                let builder = MicrosoftAzureBuilder::from_env().with_client_options(options);
                let builder = configure(builder, "AZURE_", MicrosoftAzureBuilder::with_config)?;
                let client = builder
                    .with_retry(quick)
                    .with_container_name(bucket)
                    .build()?;
                Store::bucket(client, None, path, retry)
            }
            _ => bail!("`{scheme}` is not supported; give a directory, or a URL with s3, gs or az"),
        }))
    }
}

/// Reads a variable without the line break that a Secret from a file ends with.
fn variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    Some(value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// Applies the variables with a prefix to a builder.
fn configure<B, K: FromStr>(mut builder: B, prefix: &str, set: fn(B, K, String) -> B) -> Result<B> {
    let allows_http = variable(&format!("{prefix}ALLOW_HTTP")).is_some_and(|value| value == "true");
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    for name in names.filter(|name| name.starts_with(prefix)) {
        let (Ok(key), Some(value)) = (name.to_lowercase().parse(), variable(&name)) else {
            continue;
        };
        if let "ENDPOINT" | "ENDPOINT_URL" | "ENDPOINT_URL_S3" | "STORAGE_ENDPOINT" | "BASE_URL" =
            &name[prefix.len()..]
        {
            let url = reqwest::Url::parse(&value).ok();
            let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
            let url =
                url.with_context(|| format!("{name} is not a URL; use https://HOST[:PORT]"))?;
            ensure!(
                allows_http || url.scheme() == "https",
                "{name} has no TLS; use https, or set {prefix}ALLOW_HTTP=true"
            );
        }
        builder = set(builder, key, value);
    }
    Ok(builder)
}
