//! The handshakes of an instance with lost databases. It asks for them, and never passes them on as empty ones.

use std::collections::BTreeSet;
use tandem_link::message::WelcomeDatabase;
use tandem_link::{FullMode, Hello, Refusal, RefuseCode, Verdict, Welcome};
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkKind;

/// Requests a full resync of each lost database. The others keep the writes that only this instance has.
pub(crate) fn request(lost: &BTreeSet<StoredDatabase>, hello: &mut Hello) {
    let mode = match hello.kind {
        LinkKind::Replica => FullMode::Rescue,
        LinkKind::Peer => FullMode::Merge,
        LinkKind::Handover => return,
    };
    for held in &mut hello.databases {
        if lost.contains(&held.number) {
            held.requested_resync.get_or_insert(mode);
        }
    }
}

/// Returns a reason to ask again if a damaged source has put off the request.
pub(crate) fn reason_to_redial(
    lost: &BTreeSet<StoredDatabase>,
    welcome: &Welcome,
) -> Option<Refusal> {
    let mut answers = welcome.databases.iter();
    let is_put_off = !lost.is_empty() && answers.all(|it| it.verdict == Verdict::Partial);
    let text = "the source cannot refill a lost database before its own data is repaired";
    is_put_off.then(|| Refusal::new(RefuseCode::Hole, text))
}

/// Refuses whatever a receiver would take for a complete copy of a lost database.
pub(crate) fn withhold(
    lost: &BTreeSet<StoredDatabase>,
    kind: LinkKind,
    answers: &mut [WelcomeDatabase],
) {
    let Some(first) = lost.first() else {
        return;
    };
    for answer in answers {
        let is_lost = lost.contains(&answer.number);
        let is_withheld = match answer.verdict {
            // It stands for all databases.
            Verdict::Full(FullMode::Overwrite) => true,
            Verdict::Full(_) => is_lost,
            Verdict::Partial => is_lost && kind == LinkKind::Replica,
            Verdict::Refused(_) => false,
        };
        if is_withheld {
            let text = format!("the source has lost database {first}, and waits for a refill");
            answer.verdict = Verdict::Refused(Refusal::new(RefuseCode::Hole, text));
        }
    }
}
