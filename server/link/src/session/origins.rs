//! Announces new origins to the other side, before their indexes are used.

use crate::message::Message;
use tandem_merge::Origins;
use tandem_proto::StoredDatabase;

/// Announces the origins after the first `announced` ones, if there are any.
pub(crate) fn announce_origins(
    database: StoredDatabase,
    origins: &Origins,
    announced: &mut usize,
    out: &mut Vec<u8>,
) {
    if origins.len() <= *announced {
        return;
    }
    let new = origins.iter().skip(*announced).map(|(_, origin)| origin);
    Message::Origins {
        database,
        first: *announced as u32,
        origins: new.collect(),
    }
    .encode(out);
    *announced = origins.len();
}
