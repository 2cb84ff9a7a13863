//! Handles the messages of a receiver on the source's side.

use crate::exchanges::overruled;
use crate::state::downstream::Downstream;
use crate::state::shared::Shared;
use crate::transport::wire::WireError;
use tandem_link::freshness::SiteState;
use tandem_link::message::{CONFLICTS_WANTED, FRESHNESS_WANTED, STANDING};
use tandem_link::source::MessageOutcome;
use tandem_link::{Message, Now};
use tandem_proto::status::LinkKind;

/// Largest message of a receiver, in bytes: its version vector after a full resync.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Handles one message, and wakes the clients in `WAIT`. The rest of the outcome is left to the caller.
pub(crate) fn hear(
    shared: &Shared,
    downstream: &Downstream,
    message: Message<'_>,
    now: Now,
) -> Result<MessageOutcome, WireError> {
    match message {
        Message::AuditAnswer { answer } => {
            downstream.deliver_answer(answer)?;
            return Ok(MessageOutcome::default());
        }
        Message::Level(status) => {
            shared.instance.level.hear(&status, now.uptime_ms);
            return Ok(MessageOutcome::default());
        }
        Message::Conflicts { packed } => {
            overruled::import(shared, packed);
            return Ok(MessageOutcome::default());
        }
        Message::Pong {
            asked_ms: CONFLICTS_WANTED,
            ..
        } => downstream.conflicts_wanted.notify_one(),
        Message::Pong {
            asked_ms: FRESHNESS_WANTED,
            clock_ms,
        } => {
            downstream.reports.prepare(&shared.instance, clock_ms);
            downstream.wake.notify_one();
        }
        Message::Pong {
            asked_ms: STANDING,
            clock_ms,
        } if downstream.receiver.kind == LinkKind::Replica
            && SiteState::decode(clock_ms) == SiteState::Serving =>
        {
            shared.instance.freshness.note_serving_replica();
        }
        _ => {}
    }
    let outcome = downstream.receiver.message(&shared.endpoint, message, now);
    let outcome = outcome.map_err(|confused| WireError::Unexpected(confused.0))?;
    if outcome.is_ack {
        shared.instance.logs.acknowledged.announce();
    }
    Ok(outcome)
}
