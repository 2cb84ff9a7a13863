//! Messages of a source that do not wait for the records before them.

use crate::clock::Now;
use crate::message::{AILING, Message};
use crate::reservations::Announcements;
use crate::session::endpoint::Endpoint;
use crate::session::hearing::Ailment;

/// The source has ended the link, with this reason.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the source ended the link: {0}")]
pub struct Ended(pub String);

/// Handles a message of the [lane](crate::message::Lane) for control messages, and appends the
/// answer.
pub fn control(
    endpoint: &Endpoint,
    announcements: &mut Announcements,
    message: Message<'_>,
    now: Now,
    out: &mut Vec<u8>,
) -> Result<(), Ended> {
    match message {
        Message::Ping { clock_ms } => Message::Pong {
            clock_ms: now.wall_ms,
            asked_ms: clock_ms,
        }
        .encode(out),
        Message::Reservations { clock_ms, mut all } => {
            announcements.restore(&mut all);
            endpoint.reservations.set_announced(clock_ms, *all, now);
        }
        Message::Chain(above) => endpoint.chain.hear_source(above),
        Message::Pong {
            asked_ms: AILING,
            clock_ms,
        } => endpoint
            .hearing
            .note_leader_ailment(Ailment::decode(clock_ms)),
        Message::Bye { reason } => return Err(Ended(reason)),
        _ => {}
    }
    Ok(())
}
