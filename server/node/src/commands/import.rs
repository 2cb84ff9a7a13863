//! `TANDEM IMPORT`.

use crate::import::control::Control;
use crate::import::error::ImportError;
use crate::instance::identity::Target;
use crate::instance::import_state::Source;
use crate::state::server::Server;
use std::sync::Arc;
use tandem_config::{Secret, is_host};

const USAGE: &str = "ERR use TANDEM IMPORT host port [REPLACE] [TLS] [AUTH [username] password], \
                     or TANDEM IMPORT STOP [FORCE]";

/// Runs the subcommand. The error is the text of the reply.
pub(super) fn run(server: &Arc<Server>, args: &[&[u8]]) -> Result<(), String> {
    let words = args.iter().map(|word| str::from_utf8(word).ok());
    let words: Vec<&str> = words.collect::<Option<_>>().ok_or(USAGE)?;
    let mut control = Control::lock(server);
    let done = match words.join(" ").to_lowercase().as_str() {
        "stop" => control.cut_over(false),
        "stop force" => control.cut_over(true),
        _ => {
            let (source, replaces) = parse_start(&words).ok_or(USAGE)?;
            control.start(source, replaces)
        }
    };
    done.map_err(ImportError::into_reply)
}

/// Returns the source, and whether existing keys may be deleted.
fn parse_start(words: &[&str]) -> Option<(Source, bool)> {
    let ([host, port], options) = words.split_first_chunk()?;
    let target = Target {
        host: is_host(host).then(|| (*host).to_owned())?,
        port: port.parse().ok().filter(|port| *port > 0)?,
    };
    let (mut credentials, mut is_encrypted, mut replaces) = (Vec::new(), false, false);
    let mut options = options.iter();
    while let Some(option) = options.next() {
        match option.to_lowercase().as_str() {
            "replace" => replaces = true,
            "tls" => is_encrypted = true,
            "auth" if matches!(options.len(), 1 | 2) => {
                credentials = options
                    .by_ref()
                    .map(|word| Secret::new(word))
                    .collect::<Option<_>>()?;
            }
            _ => return None,
        }
    }
    let credentials = Some(credentials);
    Some((
        Source {
            target,
            credentials,
            is_encrypted,
        },
        replaces,
    ))
}
