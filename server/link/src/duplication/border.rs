//! Validates every message from another cluster. It confines that cluster to one database, and to messages that merge
//! data.

use crate::message::{FullMode, Message, Verdict};
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkKind;

/// Rewrites a message's database to `number`, the local database of the session. Returns `None` for a message that
/// another cluster must not send.
pub fn admit(mut message: Message<'_>, number: StoredDatabase) -> Option<Message<'_>> {
    match &mut message {
        Message::Hello(hello) => match (hello.kind, hello.databases.as_mut_slice()) {
            (LinkKind::Peer, [only]) => only.number = number,
            _ => return None,
        },
        Message::Welcome(welcome) => match welcome.databases.as_mut_slice() {
            [only] if !discards(&only.verdict) => only.number = number,
            _ => return None,
        },
        Message::Ack(ack) => ack.database = number,
        Message::Origins { database, .. }
        | Message::Records { database, .. }
        | Message::Head { database, .. }
        | Message::Held { database, .. }
        | Message::FullQuery { database }
        | Message::FullBookmark { database, .. }
        | Message::FullResumed { database }
        | Message::FullBegin { database, .. }
        | Message::FullOutline { database, .. }
        | Message::FullRequest { database, .. }
        | Message::FullPart { database, .. }
        | Message::FullSlice { database, .. }
        | Message::FullEnd { database, .. }
        | Message::FullDone { database, .. } => *database = number,
        // The receiver of a report applies it only to the database of the session.
        Message::Ping { .. }
        | Message::Pong { .. }
        | Message::Freshness(_)
        | Message::Bye { .. } => {}
        Message::Challenge(_)
        | Message::Part { .. }
        | Message::Proofs(_)
        | Message::Proved(_)
        | Message::Password(_)
        | Message::Level(_)
        | Message::Refuse(_)
        | Message::Reservations { .. }
        | Message::Chain(_)
        | Message::AuditQuestion { .. }
        | Message::AuditAnswer { .. }
        | Message::Conflicts { .. }
        | Message::Beacon { .. }
        | Message::Vote { .. }
        | Message::Committed { .. }
        | Message::Publication { .. } => return None,
    }
    Some(message)
}

fn discards(verdict: &Verdict) -> bool {
    matches!(verdict, Verdict::Full(mode) if *mode != FullMode::Merge)
}
