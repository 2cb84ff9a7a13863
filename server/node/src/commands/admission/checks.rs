//! The checks that several callers share.

use crate::commands::step::Request;
use crate::state::server::Server;
use tandem_proto::command::{Chosen, CommandSpec, Flags};
use tandem_proto::{Code, Refusal};
use tandem_store::hash::KEY_BYTES_MAX;

/// Whether the subcommand exists, if there is one, and the number of arguments is right.
#[inline]
pub(super) fn is_well_formed(request: Request<'_>) -> bool {
    let spec = request.spec();
    spec.accepts(request.args.len())
        && matches!(spec.choose(request.args), Chosen::None | Chosen::One(_))
}

/// Refuses a key that is too long for the tree.
#[inline]
pub(super) fn check_key_sizes(request: Request<'_>) -> Result<(), Refusal> {
    let is_long = |word: &&[u8]| word.len() > KEY_BYTES_MAX;
    // Checking the length of every argument is cheaper than locating the keys.
    if request.args.iter().any(is_long)
        && let Some(key) = request.spec().keys_in(request.args).find(is_long)
    {
        return Err(too_long(key));
    }
    Ok(())
}

#[cold]
fn too_long(key: &[u8]) -> Refusal {
    Refusal::err(format_args!(
        "key is {} bytes long, at most {KEY_BYTES_MAX} are possible; shorten it or hash it",
        key.len()
    ))
}

/// Whether a command needs current data, which this instance lacks.
#[inline]
pub(super) fn is_too_stale(server: &Server, spec: &CommandSpec) -> bool {
    server.is_stale() && !spec.flags.contains(Flags::STALE)
}

/// Whether a command has to be kept from partial data. Writes have a refusal of their own.
pub(super) fn needs_whole_data(request: Request<'_>) -> bool {
    let spec = request.spec();
    let reads = spec.shows_data(request.args) && !spec.flags.contains(Flags::STALE);
    (reads || spec.runs_script()) && !spec.is_write()
}

/// Refuses a command that would show the data of an import from Redis while a part of it is missing.
#[inline]
pub(super) fn check_imported(server: &Server, request: Request<'_>) -> Result<(), Refusal> {
    if !server.instance.import.lacks_data() {
        return Ok(());
    }
    if needs_whole_data(request) {
        return Err(Refusal::fixed(
            Code::Loading,
            "the import from Redis is incomplete; see import_state in INFO on the primary",
        ));
    }
    Ok(())
}
