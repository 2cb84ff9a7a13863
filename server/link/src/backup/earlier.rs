//! A frame in stored backups, with which releases 0.2.0 and 0.3.0 kept 0.1.0 from restoring packed JSON.

use crate::message::Message;

/// Whether a message is that frame, which a restore skips.
pub(super) fn is_barrier(message: &Message<'_>) -> bool {
    matches!(message, Message::Bye { reason } if reason == "packed JSON")
}
