//! `SWAPDB`. It runs outside of the workers, because it waits for their commands to end.

use crate::base::inbox::Message;
use crate::commands::flow::Flow;
use crate::commands::store_errors::refuse;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::swap::SwapError;
use std::sync::Arc;
use tandem_proto::number::parse_i64;
use tandem_proto::reply::{Protocol, Reply, encoded};
use tokio::task::block_in_place;

/// Starts the swap. The reply arrives through the inbox of the client's worker.
pub(super) fn run(
    server: &Arc<Server>,
    session: &Session,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Flow {
    let numbers = match parse(args, server.instance.store.count()) {
        Ok(numbers) => numbers,
        Err(refusal) => {
            reply.error(refusal);
            return Flow::Next;
        }
    };
    let (ticket, inbox) = (session.ticket(), Arc::clone(&session.inbox));
    let shared = Arc::clone(server);
    server.spawn(async move {
        let swapped = block_in_place(|| shared.swap_databases(numbers));
        let bytes = encoded(Protocol::Resp2, |reply| match &swapped {
            Ok(_) => reply.ok(),
            Err(SwapError::Store(error)) => refuse(error, reply),
            Err(refusal) => reply.error_display(format_args!("ERR {refusal}")),
        });
        inbox.send(Message::Reply(ticket, bytes, swapped.unwrap_or_default()));
    });
    Flow::AwaitReply
}

fn parse(args: &[&[u8]], count: u32) -> Result<(u32, u32), &'static str> {
    let index = |word| i32::try_from(parse_i64(word)?).ok();
    let one = index(args[1]).ok_or("ERR invalid first DB index")?;
    let other = index(args[2]).ok_or("ERR invalid second DB index")?;
    let existing = |index| u32::try_from(index).ok().filter(|number| *number < count);
    let numbers = existing(one).zip(existing(other));
    numbers.ok_or("ERR DB index is out of range")
}
