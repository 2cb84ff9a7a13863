//! The `tandem` program: parses the command line and starts the server, the hub, the operator or a tool.

#![deny(
    clippy::print_stderr,
    reason = "`eprintln!` panics if stderr is closed"
)]

mod allocator;
mod backup;
mod cluster;
mod command_line;
mod compare;
mod copy;
mod crds;
mod earlier;
mod eviction;
mod exchange;
mod export;
mod import;
mod keyspace;
mod libraries;
mod name_service;
mod ping;
mod search;
mod stale;
mod telemetry;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue};
use clap::{Parser, Subcommand};
use tandem_config::deployment::{self, LINK_SECRET_VARIABLE};
use tandem_hub::HubConfig;
use tandem_kubernetes::controller;
use tandem_kubernetes::objects::RW_PORT_VARIABLE;
use tandem_local::commands::{run_local, run_status};
use tandem_local::process::table::enter_own_session;
use tandem_local::run::Local;
use tandem_local::status::Format;
use tandem_node::process::call_filter;
use tandem_node::process::service::ARGUMENTS;
use tandem_node::stats::LOG_LINES_DROPPED;
use tandem_operator_core::tools::compare::EXIT_DIFFERENT;
use tandem_operator_core::traces::Exporter;
use tandem_operator_core::view;

/// A replicated key-value server with the Redis protocol, and its Kubernetes operator
#[derive(Debug, Parser)]
#[command(name = "tandem", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a server
    #[command(
        override_usage = "tandem server [FILE] [--config FILE] [--KEY VALUE]...",
        after_help = "Example: tandem server --port 7001 --dir data\n\n\
                      `redis-cli CONFIG GET '*'` shows the keys; docs/reference/configuration.md describes them."
    )]
    Server {
        /// Configuration file, and configuration keys with their values
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Run a node of a hub, which relays writes between masters
    #[command(
        override_usage = "tandem hub [FILE] [--KEY VALUE]...",
        after_help = "docs/standalone/hub.md describes the keys. Those of pika_hub.conf are understood."
    )]
    Hub {
        /// Configuration file, and configuration keys with their values
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Check that a server accepts the login and answers, and that its cluster serves all slots
    Ping(ping::PingOptions),
    /// Import an RDB or append-only file of Redis or Valkey into a running server
    Import(import::ImportOptions),
    /// Save the data of a running server as an RDB file for Redis or Valkey
    Export(export::ExportOptions),
    /// Back up a running server, or all shards of its cluster, to a directory or an object store
    Backup(backup::command::BackupOptions),
    /// Write the log of a running server to the store of its backups, until stopped
    Archive(backup::SaveOptions),
    /// List archived writes
    Log(backup::log::LogOptions),
    /// Restore a backup into a running server that has no data
    Restore(backup::restore::RestoreOptions),
    /// Fill empty databases from another server without PSYNC, such as Kvrocks or a hosted Redis
    Copy(copy::options::CopyOptions),
    /// Compare the databases of two servers, also while clients write
    Compare(compare::CompareOptions),
    /// Run the instances of a resource on this machine, with automatic failover
    Local {
        /// Manifest file [default: a built-in example, two masters with one replica each]
        file: Option<PathBuf>,
        /// Directory for data, logs and failover reports [default: .tandem/NAME]
        #[arg(long)]
        dir: Option<PathBuf>,
        /// First of the ports for the services and instances [default: 7000, or the previous one]
        #[arg(long)]
        base_port: Option<u16>,
        /// Delete all data in the directory first
        #[arg(long)]
        reset: bool,
        /// Multiply all failure detection timeouts, for a busy machine
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=100))]
        timeout_factor: u64,
    },
    /// Show the status of the instances that `tandem local` runs
    Status {
        /// Directory that `tandem local` uses [default: the only one in .tandem]
        #[arg(long)]
        dir: Option<PathBuf>,
        /// Output format
        #[arg(short, long, value_enum, default_value_t = Format::Table)]
        output: Format,
    },
    /// Make system calls that a filter may forbid
    #[command(name = call_filter::SUBCOMMAND, hide = true)]
    AttemptSystemCalls { names: Vec<String> },
    /// Run the Kubernetes operator
    Operator(controller::Options),
    /// Write the custom resource definitions to a directory
    Crds {
        /// Output directory
        #[arg(default_value = "crds")]
        directory: PathBuf,
    },
    /// Manage resources on Kubernetes; the same as `kubectl tandem`
    Kubectl(tandem_plugin::Arguments),
}

/// Adds a tip to the error for an option that has a successor.
fn with_successor(mut error: clap::Error) -> clap::Error {
    let subcommand = ARGUMENTS.get(1).and_then(|word| word.to_str());
    let unknown = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    let successor = match (subcommand, unknown.as_deref()) {
        (Some("import"), Some("--host" | "--port")) => "--server HOST:PORT",
        (Some("local"), Some("--patience")) => "--timeout-factor",
        _ => return error,
    };
    let tip = format!("use '{successor}' instead");
    error.remove(ContextKind::SuggestedArg);
    error.insert(
        ContextKind::Suggested,
        ContextValue::StyledStrs(vec![tip.into()]),
    );
    error
}

fn main() -> ExitCode {
    allocator::configure();
    name_service::configure();
    enter_own_session();
    // Fails only if a provider is installed already.
    #[expect(deprecated, reason = "see `tandem_client::tls::provider`")]
    drop(rustls::crypto::ring::default_provider().install_default());
    let command = if tandem_plugin::is_plugin_name(ARGUMENTS.first().map(OsString::as_os_str)) {
        Command::Kubectl(tandem_plugin::parse_arguments())
    } else {
        let parsed = Cli::try_parse().map_err(with_successor);
        parsed.unwrap_or_else(|error| error.exit()).command
    };
    command_line::hide_secrets(&ARGUMENTS);
    match run(command) {
        Ok(code) => code,
        Err(error) => {
            tracing::debug!(?error, "ended with an error");
            view::complain(&format!("tandem: {error:#}\n"));
            if error.is::<eviction::Evicted>() {
                EXIT_DIFFERENT.into()
            } else {
                ExitCode::FAILURE
            }
        }
    }
}

fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Server { mut words } => {
            // Secrets come from the environment, because every user of the machine can read a command line.
            if let Some(password) = deployment::password() {
                for key in ["requirepass", "masterauth"] {
                    words.push(format!("--{key}={password}"));
                }
            }
            if let Ok(secret) = std::env::var(LINK_SECRET_VARIABLE) {
                words.push(format!("--link-secret={secret}"));
            }
            if let Ok(port) = std::env::var(RW_PORT_VARIABLE)
                && !words
                    .iter()
                    .any(|word| word.split('=').next() == Some("--rw-port"))
            {
                words.push(format!("--rw-port={port}"));
            }
            let config = tandem_config::Config::load(&words)?;
            telemetry::for_server(&config)?;
            call_filter::respect();
            tandem_node::process::start::run(config)?;
        }
        Command::Hub { mut words } => {
            if let Some(password) = deployment::password() {
                words.push(format!("--requirepass={password}"));
            }
            let config = HubConfig::load(&words)?;
            telemetry::for_hub(&config)?;
            call_filter::respect();
            tandem_hub::run(config)?;
        }
        Command::AttemptSystemCalls { names } => call_filter::attempt(&names)?,
        Command::Ping(options) => runtime()?.block_on(ping::run(options))?,
        Command::Import(options) => import::run(options, &runtime()?)?,
        Command::Export(options) => runtime()?.block_on(export::run(options))?,
        Command::Backup(options) => runtime()?.block_on(backup::command::run(options))?,
        Command::Archive(options) => runtime()?.block_on(backup::archiver::run(options))?,
        Command::Log(options) => runtime()?.block_on(backup::log::run(options))?,
        Command::Restore(options) => runtime()?.block_on(backup::restore::run(options))?,
        Command::Copy(options) => return runtime()?.block_on(copy::run::run(options)),
        Command::Compare(options) => {
            if !runtime()?.block_on(compare::run(options))? {
                return Ok(EXIT_DIFFERENT.into());
            }
        }
        Command::Operator(options) => {
            telemetry::to_stderr();
            let _traces = Exporter::from_environment()?;
            runtime()?.block_on(controller::run(options, &LOG_LINES_DROPPED))?;
        }
        Command::Local {
            file,
            dir,
            base_port,
            reset,
            timeout_factor,
        } => {
            let local = Local {
                file,
                directory: dir,
                base_port,
                reset,
                timeout_factor,
                log_to_file: telemetry::to_file,
            };
            let _traces = Exporter::from_environment()?;
            runtime()?.block_on(run_local(local))?;
        }
        Command::Status { dir, output } => {
            telemetry::to_stderr();
            runtime()?.block_on(run_status(dir, output))?;
        }
        Command::Crds { directory } => {
            for file in crds::write(&directory)? {
                view::put(&format!("{}\n", directory.join(file).display()));
            }
        }
        Command::Kubectl(arguments) => return Ok(run_plugin(arguments)),
    }
    Ok(view::exit_code())
}

fn run_plugin(arguments: tandem_plugin::Arguments) -> ExitCode {
    if std::env::var_os("RUST_LOG").is_some() {
        telemetry::to_stderr();
    }
    tandem_plugin::run(arguments)
}

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, CommandFactory as _};
    use tandem_operator_core::instance_client::Endpoint;

    use super::Cli;

    /// The subcommands that are not given a server to connect to.
    const NOT_CLIENTS: [&str; 8] = [
        "server", "hub", "log", "local", "status", "operator", "crds", "kubectl",
    ];
    /// Words in the name of an option that describes a connection.
    const CONNECTION_WORDS: [&str; 12] = [
        "address", "auth", "ca", "cert", "endpoint", "host", "password", "port", "server", "tls",
        "url", "user",
    ];

    #[test]
    fn no_tool_declares_its_own_connection_options() {
        let shared = Endpoint::augment_args(clap::Command::new("shared"));
        let describe = |option: &clap::Arg| {
            let name = option.get_long();
            let defaults = option.get_default_values();
            format!(
                "{name:?} {:?} {defaults:?} {:?}",
                option.get_env(),
                option.get_help()
            )
        };
        let mut own = Vec::new();
        for tool in Cli::command().get_subcommands() {
            if tool.is_hide_set() || NOT_CLIENTS.contains(&tool.get_name()) {
                continue;
            }
            let mut options: Vec<&clap::Arg> = tool.get_arguments().collect();
            for wanted in shared.get_arguments() {
                let at = options.iter().position(|it| it.get_id() == wanted.get_id());
                let at = at.unwrap_or_else(|| panic!("flatten `Endpoint` into `{tool}`"));
                assert_eq!(describe(options.remove(at)), describe(wanted), "{tool}");
            }
            for name in options.iter().map(|option| option.get_id().as_str()) {
                if name.split('_').any(|word| CONNECTION_WORDS.contains(&word)) {
                    own.push(format!("{tool} {name}"));
                }
            }
        }
        // The options of a second server.
        let expected = [
            "copy other_user",
            "copy other_tls_dir",
            "compare other_user",
            "compare other_tls_dir",
        ];
        assert_eq!(own, expected);
    }
}
