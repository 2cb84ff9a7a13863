//! Executes data commands on a view of the data. The result is a reply and a list of effects; there is no I/O.
//!
//! ```text
//! spec, args ─▶ fast ───────────────────────────▶ reply, effects      common case on one key
//!                 │ declined
//!                 ▼
//!              execute ─▶ one family's commands ─▶ reply, draft       everything else; MULTI runs
//!                         string hash set ... keys                    several over one draft
//! ```
//! Each data type has a folder, in which `commands.rs` is the dispatch table and `fast.rs` has the commands that need
//! no draft; `types.rs` lists them. The server itself handles transactions, connections and commands on whole databases, such as SCAN and
//! FLUSHDB. Time and randomness come in through [`Env`].

mod argument;
mod bitmap;
mod bloom;
mod collection;
mod dump;
mod env;
mod expiry;
mod export;
mod fast;
mod geo;
mod hash;
mod hyperloglog;
mod json;
mod keys;
mod list;
mod multi_pop;
mod murmur;
mod outlines;
mod random;
mod redis;
mod refusal;
mod scan;
mod set;
mod single_key;
mod sortable;
mod stream;
mod string;
mod time_limit;
mod types;
mod wanted;
mod zset;

pub use bloom::filter::FILTER_FULL;
pub use dump::encode::Dialect;
pub use dump::file::{RdbFile, RdbItem, RdbKey};
pub use dump::libraries::{dump_libraries, read_libraries};
pub use dump::piece::Piece;
pub use env::{Env, Style};
pub use expiry::fields::NamedFields;
pub use export::changes::{describe_change, describe_content, describe_libraries};
pub use export::file::RdbWriter;
pub use export::key::KeyState;
pub use export::pieces::PieceWriter;
pub use fast::fast;
pub use json::likeness::{is_same_json, normalized_json};
pub use json::reach::visits_much_json;
pub use json::replay::restore_emptied;
pub use keys::copy::{CopyRequest, copy_across};
pub use keys::sort::keys_by_content;
pub use outlines::needs_only_outlines;
pub use redis::buffer::Commands;
pub use redis::commands::KeyCommand;
pub use redis::rdb::reader::RdbError;
pub use redis::{aof, write_batch};
pub use stream::{
    LargeGroup, StreamId, StreamPiece, has_consumer, replay_on_stream, stream_additions,
    stream_length,
};
pub use string::set::{has_expiry_time, remove_conditions};
pub use time_limit::{may_wait, time_limit, time_to_retry, waiting_args, with_time_limit};
pub use types::{Change, event_of, kind_of};
pub use wanted::{WantedElements, may_remove_many, removes_many_from_disk, wanted_elements};

use tandem_merge::Draft;
use tandem_proto::{CommandId, CommandSpec, Group, Reply, command};

/// Runs one data command, whose name is `args[0]`, and writes exactly one reply. A command that replies with an error
/// leaves no effect in the draft.
///
/// The caller handles a COPY or MOVE to another database; see [`CopyRequest`].
pub fn execute(
    spec: &CommandSpec,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &mut Env<'_>,
    reply: &mut Reply<'_>,
) {
    if !spec.accepts(args.len()) {
        command::refuse_arity(spec, reply);
        return;
    }
    if is_data_command(spec.id) && command::refuse_subcommand(spec, args, reply) {
        return;
    }
    draft.set_concurrency(env.concurrency);
    let done = match spec.group {
        Group::Generic | Group::Server => keys::commands::run(spec.id, args, draft, env, reply),
        _ => types::run(spec, args, draft, env, reply),
    };
    match done {
        Some(Ok(())) => {}
        Some(Err(refusal)) => reply.error_display(refusal),
        None => command::refuse_unknown(args.iter().copied(), reply),
    }
}

/// Whether [`execute`] knows the command.
pub fn is_data_command(id: CommandId) -> bool {
    id.spec().mode == command::Mode::Data
}
