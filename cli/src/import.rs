//! `tandem import`: reads files of Redis or Valkey, and sends their keys to a server or a cluster, or prints them.

mod input;
pub(crate) mod send;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_node::import::file::Snapshot;
use tandem_node::process::scratch::open_snapshot;
use tandem_operator_core::instance_client::{Endpoint, Server};
use tandem_operator_core::view;
use tokio::runtime::Runtime;

use crate::eviction::Caches;
use crate::keyspace::remote::Remote;

#[derive(Debug, clap::Args)]
pub(crate) struct ImportOptions {
    /// RDB or append-only file, which gzip or zstd may have compressed; `-` for the standard input; or an append-only
    /// directory or its manifest. For a Redis Cluster, name those of all its masters
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// HOST:PORT or URL of the server, instead of --host and --port
    #[arg(long, conflicts_with_all = ["host", "port"])]
    server: Option<Server>,
    /// Host of the server
    #[arg(long, default_value = "127.0.0.1")]
    host: String,
    /// Port of the server
    #[arg(long, default_value_t = 6379)]
    port: u16,
    /// Name of the user
    #[arg(long, default_value = "default")]
    user: String,
    /// Use TLS, with ca.crt, or tls.crt and tls.key, or all three from this directory [default: `TANDEM_TLS_DIR`]
    #[arg(long, value_name = "DIR")]
    tls_dir: Option<PathBuf>,
    /// Print the commands for `redis-cli --pipe` instead of sending them
    #[arg(long, conflicts_with_all = ["server", "host", "port", "user", "tls_dir"])]
    print: bool,
}

/// Runs `tandem import`.
pub(crate) fn run(options: ImportOptions, runtime: &Runtime) -> Result<()> {
    let mut names = options.files.iter().filter_map(|path| path.file_name());
    if names.any(|name| name.to_string_lossy().contains(".base.rdb")) {
        view::complain(
            "warning: this is the base of an append-only directory; import the directory for the later writes\n",
        );
    }
    if options.print {
        return read(&options.files)?.iter().try_for_each(Snapshot::print);
    }
    let (host, port) = (options.host, options.port);
    let address = match host.parse() {
        Ok(ip) => std::net::SocketAddr::new(ip, port).to_string(),
        Err(_) => format!("{host}:{port}"),
    };
    // If clap read the variable, it would conflict with `--print`.
    let tls_variable = std::env::var_os("TANDEM_TLS_DIR").filter(|path| !path.is_empty());
    let endpoint = Endpoint {
        server: options.server.map_or_else(|| Server::parse(&address), Ok)?,
        user: Some(options.user),
        tls_dir: options.tls_dir.or(tls_variable.map(PathBuf::from)),
    };
    let connect = || {
        let target = runtime.block_on(Remote::for_writing(&endpoint, PASSWORD_VARIABLE));
        target.with_context(|| {
            format!("nothing was imported; check --host, --port, --tls-dir and {PASSWORD_VARIABLE}")
        })
    };
    // Reading can take longer than a connection may be idle, so this one only finds mistakes early.
    connect()?;
    let snapshots = read(&options.files)?;
    let (mut target, mut keys) = (connect()?, 0);
    for (path, snapshot) in options.files.iter().zip(&snapshots) {
        if let Some(number) = snapshot
            .other_database
            .as_ref()
            .filter(|_| target.is_sharded())
        {
            bail!(
                "nothing was imported: `{}` has keys in database {number}, and a cluster has only database 0; import \
                 into an unsharded server, and use `tandem copy` from there",
                path.display()
            );
        }
    }
    let caches = runtime.block_on(Caches::before_import(target.masters(&endpoint)))?;
    for snapshot in snapshots {
        let sent = input::watch("importing", |watch| {
            watch(snapshot.file());
            runtime.block_on(send::send(snapshot, &mut target, |_| true))
        });
        keys += sent.context("the import is incomplete, and can be repeated")?;
    }
    runtime.block_on(caches.ensure_no_evictions())?;
    view::put(&format!("imported {keys} keys\n"));
    Ok(())
}

/// Reads and checks all files.
fn read(paths: &[PathBuf]) -> Result<Vec<Snapshot>> {
    let read = |path: &Path| {
        input::watch("checking", |watch| {
            open_snapshot(path, &|it| input::open(it).inspect(watch))
        })
    };
    paths.iter().map(|path| read(path)).collect()
}
