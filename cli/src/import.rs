//! `tandem import`: reads a file of Redis or Valkey, and sends its keys to a server or prints them.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use tandem_config::deployment::{self, PASSWORD_VARIABLE};
use tandem_node::process::scratch::open_snapshot;
use tandem_operator_core::instance_client::Endpoint;
use tandem_operator_core::view;
use tokio::runtime::Runtime;

use crate::cluster::shard_status;

const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
pub(crate) struct ImportOptions {
    /// RDB file, append-only file, or append-only directory or its manifest
    file: PathBuf,
    /// Host of the server
    #[arg(long, default_value = "127.0.0.1")]
    host: String,
    /// Port of the server
    #[arg(long, default_value_t = 6379)]
    port: u16,
    /// Name of the user
    #[arg(long, default_value = "default")]
    user: String,
    /// Use TLS, with the files tls.crt, tls.key and ca.crt in this directory [default: `TANDEM_TLS_DIR`]
    #[arg(long, value_name = "DIR")]
    tls_dir: Option<PathBuf>,
    /// Print the commands for `redis-cli --pipe` instead of sending them
    #[arg(long, conflicts_with_all = ["host", "port", "user", "tls_dir"])]
    print: bool,
}

/// Runs `tandem import`.
pub(crate) fn run(options: ImportOptions, runtime: &Runtime) -> Result<()> {
    if options.file.to_string_lossy().ends_with(".base.rdb") {
        view::complain(
            "warning: this is the base of an append-only directory; import the directory for the later writes\n",
        );
    }
    if options.print {
        return open_snapshot(&options.file)?.print();
    }
    let password = deployment::password();
    if password.is_none() && options.user != "default" {
        bail!("--user needs a password; set {PASSWORD_VARIABLE}");
    }
    let (host, port) = (options.host, options.port);
    // If clap read the variable, it would conflict with `--print`.
    let tls_variable = std::env::var_os("TANDEM_TLS_DIR").filter(|path| !path.is_empty());
    let endpoint = Endpoint {
        server: match host.parse() {
            Ok(ip) => std::net::SocketAddr::new(ip, port).to_string(),
            Err(_) => format!("{host}:{port}"),
        },
        tls_dir: options.tls_dir.or(tls_variable.map(PathBuf::from)),
    };
    let connect = async || {
        // No variable is named, because the endpoint would log in as the default user.
        let mut connection = endpoint.connect("").await?;
        if let Some(password) = &password {
            let login = ["AUTH", &options.user, password];
            connection.call(&login, LOGIN_TIMEOUT).await?;
        }
        connection.call(&["SELECT", "0"], LOGIN_TIMEOUT).await?;
        anyhow::Ok(connection)
    };
    let connect = || {
        runtime.block_on(connect()).with_context(|| {
            format!("nothing was imported; check --host, --port, --tls-dir and {PASSWORD_VARIABLE}")
        })
    };
    // Reading can take longer than a connection may be idle, so this one only finds mistakes early.
    ensure!(
        runtime.block_on(shard_status(&mut connect()?))?.is_none(),
        "a shard takes only some of the keys; import into an unsharded server, and use `tandem copy` from there"
    );
    let snapshot = open_snapshot(&options.file)?;
    let keys = snapshot.send(connect()?, runtime)?;
    view::put(&format!("imported {keys} keys\n"));
    Ok(())
}
