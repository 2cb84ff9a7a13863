//! Deliberate bugs in links. They wrap the product's sessions, which are unaware of them.

use crate::instance::Instance;
use crate::sabotage::Sabotage;
use std::sync::Arc;
use tandem_link::message::{PackedRecords, WelcomeDatabase};
use tandem_link::{Endpoint, Frontier, Hello, Message, ReservationTable, Verdict};
use tandem_merge::codec::put_prefixed;
use tandem_sim::random::Random;

/// Makes a source choose a partial resync regardless of the handshake.
pub(crate) fn answers(databases: &mut [WelcomeDatabase], sabotage: Sabotage) {
    if sabotage == Sabotage::AlwaysPartial {
        for answer in databases {
            answer.verdict = Verdict::Partial;
        }
    }
}

/// Corrupts a source's view of the records that a receiver holds.
pub(crate) fn view(source: &mut Instance, hello: &Hello, sabotage: Sabotage) {
    let databases: Vec<_> = source.databases().cloned().collect();
    for database in databases {
        let number = database.number;
        let history = &database.commit().history;
        let believed = match sabotage {
            Sabotage::AlwaysPartial => Frontier::new(&history.base, &history.origins),
            Sabotage::ViewOutlivesRun => {
                let key = (hello.instance_id.clone(), number);
                let believed = source.believed.entry(key).or_default();
                if let Some(held) = hello.databases.iter().find(|held| held.number == number) {
                    believed.join(&Frontier::new(&held.vv, &held.origins));
                }
                believed.clone()
            }
            _ => return,
        };
        let view = source.endpoint.view(&hello.instance_id, hello.run, number);
        for (origin, high) in believed.rows() {
            view.lock().raise(origin, high, &history.origins);
        }
    }
}

/// Returns the endpoint whose views a receiver's session updates. With `BlindView`, that is a throwaway one.
pub(crate) fn endpoint(receiver: &Instance, sabotage: Sabotage) -> Arc<Endpoint> {
    if sabotage == Sabotage::BlindView {
        let nothing = ReservationTable::default();
        Arc::new(Endpoint::new(receiver.endpoint.run(), nothing, 1))
    } else {
        Arc::clone(&receiver.endpoint)
    }
}

/// Occasionally drops the first record of a batch. `left` is the buffer for the others.
pub(crate) fn lose_record<'m>(
    message: Message<'m>,
    left: &'m mut Vec<u8>,
    random: &mut Random,
) -> Message<'m> {
    let Message::Records {
        database,
        lsn,
        packed,
    } = message
    else {
        return message;
    };
    let mut records = PackedRecords::new(packed);
    let mut is_lost = random.below(20) == 0;
    while let Ok(Some(record)) = records.next_record() {
        if !std::mem::take(&mut is_lost) {
            put_prefixed(left, record);
        }
    }
    Message::Records {
        database,
        lsn,
        packed: left,
    }
}
