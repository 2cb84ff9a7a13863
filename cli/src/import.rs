//! `tandem import`: reads a file of Redis or Valkey, and sends its keys to a server or prints them.

mod input;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_node::import::file::Snapshot;
use tandem_node::process::scratch::open_snapshot;
use tandem_operator_core::instance_client::{Endpoint, Server};
use tandem_operator_core::view;
use tokio::runtime::Runtime;

use crate::cluster::shard_status;
use crate::eviction::Evictions;

const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
pub(crate) struct ImportOptions {
    /// RDB or append-only file, which gzip or zstd may have compressed; `-` for the standard input; or an append-only
    /// directory or its manifest
    file: PathBuf,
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
    if options
        .file
        .file_name()
        .is_some_and(|name| name.to_string_lossy().contains(".base.rdb"))
    {
        view::complain(
            "warning: this is the base of an append-only directory; import the directory for the later writes\n",
        );
    }
    if options.print {
        return read(&options.file)?.print();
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
    let connect = async || {
        let mut connection = endpoint.connect(PASSWORD_VARIABLE).await?;
        connection.call(&["SELECT", "0"], LOGIN_TIMEOUT).await?;
        anyhow::Ok(connection)
    };
    let connect_first = || {
        runtime.block_on(connect()).with_context(|| {
            format!("nothing was imported; check --host, --port, --tls-dir and {PASSWORD_VARIABLE}")
        })
    };
    // Reading can take longer than a connection may be idle, so this one only finds mistakes early.
    ensure!(
        runtime
            .block_on(shard_status(&mut connect_first()?))?
            .is_none(),
        "a shard takes only some of the keys; import into an unsharded server, and use `tandem copy` from there"
    );
    let snapshot = read(&options.file)?;
    let mut server = connect_first()?;
    let evictions = runtime.block_on(Evictions::before_import(&mut server))?;
    let keys = input::watch("importing", |watch| {
        watch(snapshot.file());
        snapshot.send(server, runtime)
    })?;
    runtime.block_on(async { evictions.ensure_none(&mut connect().await?).await })?;
    view::put(&format!("imported {keys} keys\n"));
    Ok(())
}

fn read(path: &Path) -> Result<Snapshot> {
    input::watch("checking", |watch| {
        open_snapshot(path, &|path| input::open(path).inspect(watch))
    })
}
