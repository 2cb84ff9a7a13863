//! `SWAPDB`. It runs outside of the workers, because it waits for their commands to end.

use crate::commands::flow::Flow;
use crate::commands::resolve::{OUT_OF_RANGE, existing};
use crate::commands::store_errors::refuse;
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::swap::SwapError;
use std::sync::Arc;
use tandem_instance::base::inbox::Message;
use tandem_proto::number::parse_i64;
use tandem_proto::reply::{Protocol, Reply, encoded};
use tandem_proto::{Code, Refusal};
use tokio::task::block_in_place;

/// Starts the swap. The reply arrives through the inbox of the client's worker.
pub(super) fn run(
    server: &Arc<Server>,
    session: &Session,
    args: &[&[u8]],
    reply: &mut Reply<'_>,
) -> Flow {
    let numbers = match parse(server, args) {
        Ok(numbers) => numbers,
        Err(refusal) => {
            reply.refusal(&refusal);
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

fn parse(server: &Server, args: &[&[u8]]) -> Result<(u32, u32), Refusal> {
    let index = |word| i32::try_from(parse_i64(word)?).ok();
    let one = index(args[1]).ok_or(Refusal::fixed(Code::Err, "invalid first DB index"))?;
    let other = index(args[2]).ok_or(Refusal::fixed(Code::Err, "invalid second DB index"))?;
    let numbers = existing(server, one).zip(existing(server, other));
    numbers.ok_or(OUT_OF_RANGE)
}
