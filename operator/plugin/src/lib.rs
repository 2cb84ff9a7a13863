//! `kubectl tandem`: inspects resources and submits requests to the operator.
//!
//! ```text
//! args ─▶ cluster (API server) ─▶ snapshot ─▶ status, explain     read only
//!                              ├▶ request ─▶ annotation, waits    failover, switchover, resync
//!                              ├▶ tunnel ─▶ digest, compare       through a forwarded port
//!                              ├▶ tunnel ─▶ conflicts             joins the journals of all instances
//!                              ├▶ maintenance ─▶ spec, waits      fence, hibernate, restart, resize, pause
//!                              ├▶ rebuild                         fence, delete the volume, unfence
//!                              ├▶ report, page
//!                              ├▶ volume                          deletes an unused volume
//!                              ├▶ invite, dups                    other clusters
//!                              ├▶ backup                          runs a Job
//!                              └▶ logs
//! ```
//!
//! The operator decides whether to carry out a request, and answers through events and the status.

#![deny(
    clippy::print_stderr,
    reason = "`eprintln!` panics if stderr is closed"
)]

mod args;
mod cluster;
mod commands;
mod error;
mod previous;

use std::ffi::OsStr;
use std::path::Path;
use std::process::ExitCode;

use clap::Parser as _;
use tandem_operator_core::view;

use args::{Plugin, Verb};
use cluster::api::Cluster;
use commands::request::Action;
use commands::{
    backup, compare, conflicts, dups, explain, invite, logs, maintenance, page, rebuild, report,
    request, sharded, status, volume,
};
use error::Error;

pub use args::Arguments;

/// Whether a program of this name is the plugin: kubectl looks for `kubectl-tandem` on the PATH.
pub fn is_plugin_name(program: Option<&OsStr>) -> bool {
    program
        .map(Path::new)
        .and_then(Path::file_stem)
        .is_some_and(|stem| stem == "kubectl-tandem" || stem == "kubectl_tandem")
}

/// Parses the command line of the program when it runs under the name of the plugin.
pub fn parse_arguments() -> Arguments {
    Plugin::parse().arguments
}

/// Runs one subcommand. Prints a failure with its remedy.
pub fn run(arguments: Arguments) -> ExitCode {
    let ended = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(Error::Runtime)
        .and_then(|runtime| runtime.block_on(carry_out(arguments)));
    match ended {
        Ok(()) => view::exit_code(),
        Err(error) => {
            error.complain();
            if let Some(remedy) = error.remedy() {
                view::complain(&format!("  {remedy}\n"));
            }
            ExitCode::from(error.exit_code())
        }
    }
}

async fn carry_out(mut arguments: Arguments) -> Result<(), Error> {
    if let Verb::Invite(options) = &arguments.verb
        && let Some(path) = &options.local
    {
        return invite::run_local(path, options);
    }
    let cluster = Cluster::connect(&arguments.target).await?;
    sharded::choose_shard(&cluster, &mut arguments.verb).await?;
    match arguments.verb {
        Verb::Status { name, output } => status::run(&cluster, &name, output).await,
        Verb::Explain { name } => explain::run(&cluster, &name).await,
        Verb::Switchover(asked) => request::change_role(&cluster, asked, Action::Switchover).await,
        Verb::Failover(asked) => request::change_role(&cluster, asked, Action::Failover).await,
        Verb::Resync {
            name,
            instance,
            timeout,
        } => request::run(&cluster, &name, &Action::Resync(instance), timeout).await,
        Verb::Maintenance(operation) => maintenance::run(&cluster, operation).await,
        Verb::Rebuild { target, force } => rebuild::run(&cluster, &target, force).await,
        Verb::Report { name, file } => report::run(&cluster, name.as_deref(), &file).await,
        Verb::Page { name, port } => page::run(&cluster, &name, port).await,
        Verb::DeleteVolume { name, volume } => volume::run(&cluster, &name, &volume).await,
        Verb::Digest { name, timeout } => sharded::digest(&cluster, &name, timeout).await,
        Verb::Invite(options) => invite::run(&cluster, &options).await,
        Verb::Backup(options) => backup::backup(&cluster, options).await,
        Verb::Restore(options) => backup::restore(&cluster, options).await,
        Verb::Compare(options) => compare::run(&cluster, &arguments.target, &options).await,
        Verb::Conflicts(options) => Box::pin(conflicts::run(&cluster, &options)).await,
        Verb::Dups(options) => dups::run(&cluster, &options).await,
        Verb::Logs(options) => logs::run(&cluster, &options).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plugin_is_detected_by_the_name_of_the_program() {
        let named = |name: &str| is_plugin_name(Some(OsStr::new(name)));
        assert!(named("kubectl-tandem"));
        assert!(named("/usr/local/bin/kubectl-tandem"));
        assert!(named("kubectl_tandem"));
        assert!(!named("/usr/local/bin/tandem"));
        assert!(!is_plugin_name(None));
    }
}
