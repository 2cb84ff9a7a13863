//! Opens the store that a path or URL names.

use anyhow::{Context as _, Result, ensure};
use object_store::aws::AmazonS3Builder;
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{Certificate, ClientOptions, ObjectStore};
use rustix::fs::Mode;
use rustix::process::umask;

use crate::instance_client::BULK_TIMEOUT;

/// Creates the directory, if the location is one. Only their owner can read the files that this process writes.
pub(super) fn create(location: &str) -> Result<()> {
    if location.contains("://") {
        return Ok(());
    }
    umask(Mode::RWXG | Mode::RWXO);
    let created = std::fs::create_dir_all(location);
    created.with_context(|| format!("failed to create `{location}`"))
}

pub(super) fn open(location: &str) -> Result<Box<dyn ObjectStore>> {
    let Some((scheme, rest)) = location.split_once("://") else {
        let store = LocalFileSystem::new_with_prefix(location)?;
        return Ok(Box::new(
            store.with_fsync(true).with_automatic_cleanup(true),
        ));
    };
    ensure!(
        scheme == "s3",
        "`{scheme}` is not supported; give a directory or s3://BUCKET/PATH"
    );
    let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
    let mut options = ClientOptions::new().with_timeout(BULK_TIMEOUT);
    // The image has no certificates of its own.
    for root in webpki_root_certs::TLS_SERVER_ROOT_CERTS {
        options = options.with_root_certificate(Certificate::from_der(root)?);
    }
    let allows_http = std::env::var("AWS_ALLOW_HTTP").is_ok_and(|value| value == "true");
    let is_plain = std::env::var("AWS_ENDPOINT").is_ok_and(|url| url.starts_with("http://"));
    ensure!(
        allows_http || !is_plain,
        "AWS_ENDPOINT has no TLS; use https, or set AWS_ALLOW_HTTP=true"
    );
    let builder =
        AmazonS3Builder::from_env().with_client_options(options.with_allow_http(allows_http));
    Ok(Box::new(PrefixStore::new(
        builder.with_bucket_name(bucket).build()?,
        path,
    )))
}
