//! Keeps release 0.1.0 from restoring packed JSON, which it would misread.

use crate::message::Message;

/// Appends the frame that makes a restore of release 0.1.0 fail before any data appears.
///
/// Its type is one that the backup tool of that release can decode, so the tool still takes backups.
pub(super) fn put_barrier(out: &mut Vec<u8>) {
    let reason = REASON.to_owned();
    Message::Bye { reason }.encode(out);
}

/// Whether a message is the frame of [`put_barrier`], which this release skips.
pub(super) fn is_barrier(message: &Message<'_>) -> bool {
    matches!(message, Message::Bye { reason } if reason == REASON)
}

/// Backups contain this text, so it can never change.
const REASON: &str = "packed JSON";
