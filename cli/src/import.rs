//! `tandem import`: reads files of Redis or Valkey, and sends their keys to a server or a cluster, or prints them.

pub(crate) mod existing;
mod input;
pub(crate) mod send;
mod target;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_node::import::file::Snapshot;
use tandem_node::import::usage::SEARCH_INDEXES;
use tandem_node::process::scratch::open_snapshot;
use tandem_operator_core::view;
use tokio::runtime::Runtime;

use self::target::Target;
use crate::eviction::Caches;
use crate::keyspace::remote::Remote;

#[derive(Debug, clap::Args)]
pub(crate) struct ImportOptions {
    /// RDB or append-only file, which gzip or zstd may have compressed; `-` for the standard input; or an append-only
    /// directory or its manifest. For a Redis Cluster, name those of all its masters
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    #[command(flatten)]
    target: Target,
    /// Replace the keys and libraries that the server has with other values
    #[arg(long, conflicts_with = "print")]
    replace: bool,
}

/// Runs `tandem import`.
pub(crate) fn run(options: ImportOptions, runtime: &Runtime) -> Result<()> {
    let mut names = options.files.iter().filter_map(|path| path.file_name());
    if names.any(|name| name.to_string_lossy().contains(".base.rdb")) {
        view::complain(
            "warning: this is the base of an append-only directory; import the directory for the later writes\n",
        );
    }
    let Target::Server(endpoint) = options.target else {
        return read(&options.files)?.iter().try_for_each(Snapshot::print);
    };
    let connect = || {
        let target = runtime.block_on(Remote::for_writing(&endpoint, PASSWORD_VARIABLE));
        target.with_context(|| {
            format!("nothing was imported; check --server, --tls-dir and {PASSWORD_VARIABLE}")
        })
    };
    // Reading can take longer than a connection may be idle, so this one only finds mistakes early.
    let is_sharded = connect()?.is_sharded();
    let snapshots = read(&options.files)?;
    for (path, snapshot) in options.files.iter().zip(&snapshots) {
        if let Some(number) = snapshot.other_database.as_ref().filter(|_| is_sharded) {
            bail!(
                "nothing was imported: `{}` has keys in database {number}, and a cluster has only database 0; import \
                 into an unsharded server, and use `tandem copy` from there",
                path.display()
            );
        }
    }
    let mut present = Arc::default();
    if !options.replace {
        let checked = existing::check(
            &snapshots,
            &endpoint,
            |_| true,
            "check --server, or add --replace",
        );
        present = Arc::new(runtime.block_on(checked).context("nothing was imported")?);
    }
    let (mut target, mut keys) = (connect()?, 0);
    let caches = runtime.block_on(Caches::before_import(&target))?;
    for snapshot in snapshots {
        let sent = input::watch("importing", |watch| {
            watch(snapshot.file());
            runtime.block_on(send::send(
                snapshot,
                &mut target,
                Arc::clone(&present),
                |_| true,
            ))
        });
        keys += sent.with_context(|| {
            format!(
                "the import into {} is incomplete, and can be repeated",
                endpoint.server
            )
        })?;
    }
    runtime.block_on(caches.ensure_no_evictions())?;
    view::put(&format!("imported {keys} keys into {}\n", endpoint.server));
    Ok(())
}

/// Reads and checks all files.
fn read(paths: &[PathBuf]) -> Result<Vec<Snapshot>> {
    let read = |path: &Path| {
        input::watch("checking", |watch| {
            open_snapshot(path, &|it| input::open(it).inspect(watch))
        })
    };
    let snapshots = paths
        .iter()
        .map(|path| read(path))
        .collect::<Result<Vec<_>>>()?;
    if snapshots.iter().any(|it| it.has_search_indexes) {
        view::complain(&format!(
            "warning: {SEARCH_INDEXES}; only the keys are imported\n"
        ));
    }
    Ok(snapshots)
}
