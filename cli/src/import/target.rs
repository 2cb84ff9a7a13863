//! The server of an import: the connection options of all tools, or `--print`.
//!
//! The conflicts between options are checked here, because clap would count a variable as an option.

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, Error, FromArgMatches};
use tandem_operator_core::instance_client::Endpoint;

/// The destination of the imported keys.
#[derive(Debug)]
pub(super) enum Target {
    Server(Box<Endpoint>),
    Output,
}

#[derive(Debug, Args)]
struct TargetOptions {
    #[command(flatten)]
    endpoint: Endpoint,
    /// Print the commands for `redis-cli --pipe` instead of sending them. They replace existing keys
    #[arg(long)]
    print: bool,
}

impl FromArgMatches for Target {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let options = TargetOptions::from_arg_matches(matches)?;
        let is_given = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
        if options.print {
            let shared = Endpoint::augment_args(Command::new("shared"));
            let mut ids = shared.get_arguments().map(Arg::get_id);
            if ids.any(|id| is_given(id.as_str())) {
                let text = "--print takes no options of a connection";
                return Err(Error::raw(ErrorKind::ArgumentConflict, text));
            }
            return Ok(Self::Output);
        }
        let mut endpoint = options.endpoint;
        // With the name of the user, a server that needs no password accepts any.
        endpoint.user.get_or_insert_with(|| "default".to_owned());
        Ok(Self::Server(Box::new(endpoint)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Target {
    fn augment_args(command: Command) -> Command {
        TargetOptions::augment_args(command).mut_arg("tls_dir", ignore_empty_variable)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

fn ignore_empty_variable(option: Arg) -> Arg {
    match option.get_env().and_then(std::env::var_os) {
        Some(value) if value.is_empty() => option.env(None),
        _ => option,
    }
}
