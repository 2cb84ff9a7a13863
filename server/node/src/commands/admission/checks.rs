//! The checks that several callers share.

use crate::commands::step::Request;
use crate::state::server::Server;
use tandem_proto::Refusal;
use tandem_proto::command::{Chosen, CommandId, CommandSpec, Flags, Rules};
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

/// Checks whether this instance accepts a write command.
#[inline]
pub(super) fn check_write(server: &Server, spec: &CommandSpec) -> Result<(), Refusal> {
    if spec.rules.contains(Rules::NOT_IN_QUORUM) && server.instance.quorum.is_member() {
        return Err(not_in_quorum(spec));
    }
    server.accepts_writes()
}

/// Explains how a failover could tear a write. The databases have separate logs, so `MOVE` could lose its key, and
/// `MIGRATE` would send values that no majority has.
#[cold]
fn not_in_quorum(spec: &CommandSpec) -> Refusal {
    Refusal::err(match spec.id {
        CommandId::Move => {
            "MOVE is not atomic in a failover, so quorum mode refuses it; use COPY with DB, then DEL"
        }
        CommandId::Migrate => {
            "MIGRATE could send unconfirmed writes, so quorum mode refuses it; use DUMP, RESTORE and DEL"
        }
        _ => "a failover could tear this command, so quorum mode refuses it",
    })
}
