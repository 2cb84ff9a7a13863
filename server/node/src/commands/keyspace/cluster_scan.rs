//! `CLUSTERSCAN`. Its cursor is `0-{TAG}-POSITION`, so that clients send it to the shard of one partition. A position
//! means the same in every copy of that partition, so no move or failover makes the scan miss a key.

use super::scanning::{FoundKeys, ScanRequest, scan_step};
use crate::commands::long_read::Attempt;
use tandem_proto::number::{parse_cursor, parse_i64};
use tandem_proto::reply::Reply;
use tandem_proto::shards::{SLOTS, slot_of, slots_of, tag_for, tag_of};
use tandem_store::StoreError;

struct Request<'a> {
    scan: ScanRequest<'a>,
    /// The hash tag of the cursor; `None` at the start.
    tag: Option<&'a [u8]>,
    /// The only slot to scan.
    slot: Option<u16>,
}

impl<'a> Request<'a> {
    fn parse(args: &[&'a [u8]]) -> Result<Self, &'static str> {
        let (tag, position) = match (args[1], tag_of(args[1])) {
            (b"0", _) => (None, args[1]),
            (cursor, tag) => {
                let mut parts = cursor.rsplitn(2, |byte| *byte == b'-');
                let position = parts
                    .next()
                    .filter(|it| tag.is_some() && parse_cursor(it).is_some());
                (tag, position.ok_or("ERR Invalid cursor")?)
            }
        };
        let (mut words, mut slot) = (vec![args[0], position], None);
        for option in args[2..].chunks(2) {
            match option {
                [name, value] if name.eq_ignore_ascii_case(b"slot") => {
                    let number = parse_i64(value).filter(|it| (0..i64::from(SLOTS)).contains(it));
                    if slot
                        .replace(number.ok_or("ERR Invalid or out of range slot")? as u16)
                        .is_some()
                    {
                        return Err("ERR SLOT option can only be specified once");
                    }
                }
                _ => words.extend(option),
            }
        }
        if tag
            .map(slot_of)
            .zip(slot)
            .is_some_and(|(one, other)| one != other)
        {
            return Err("ERR Cursor slot mismatch with SLOT argument");
        }
        let scan = ScanRequest::parse(&words)?;
        // All keys that match begin like the pattern.
        let fixed = scan
            .pattern
            .and_then(|it| it.split(|byte| b"*?[\\".contains(byte)).next());
        let slot = slot.or(fixed.and_then(tag_of).map(slot_of));
        Ok(Self { scan, tag, slot })
    }
}

pub(super) fn run(attempt: Attempt<'_>, reply: &mut Reply<'_>) -> Result<(), StoreError> {
    let Attempt { server, args, .. } = attempt;
    let (store, shards) = (&server.instance.store, &server.instance.shards);
    let request = if shards.is_enabled() {
        Request::parse(args)
    } else {
        Err("ERR This instance has cluster support disabled")
    };
    let Ok(Request { scan, tag, slot }) = request.inspect_err(|refusal| reply.error(refusal))
    else {
        return Ok(());
    };
    let (mut found, first_of) = (FoundKeys::for_reply(reply), |slot| {
        format!("0-{{{}}}-0", tag_for(slot))
    });
    let next = match tag {
        None => first_of(slot.unwrap_or(0)).into_bytes(),
        Some(tag) => {
            let partition = server.instance.shards.partition_of(slot_of(tag));
            let (database, stay) = (store.open_stored(partition)?, server.stay_of(partition));
            let mut rest = 0;
            // Passing over an empty partition takes thousands of lookups.
            if database.cells.keys() > 0 {
                rest = scan_step(
                    database,
                    attempt,
                    scan.cursor,
                    scan.count,
                    &mut |key, kind| {
                        if scan.wants(key, kind) && slot.is_none_or(|slot| slot == slot_of(key)) {
                            found.push(key);
                        }
                    },
                )?;
            }
            if !shards.serves(partition) || server.stay_of(partition) != stay {
                return Err(StoreError::Moved(partition));
            }
            match rest {
                0 if slot.is_some() || partition.next().0 == store.count() => b"0".to_vec(),
                0 => first_of(*slots_of(partition.next().0, store.count()).start()).into_bytes(),
                _ => [b"0-{", tag, b"}-", rest.to_string().as_bytes()].concat(),
            }
        }
    };
    reply.array(2);
    reply.bulk(&next);
    found.answer(reply);
    Ok(())
}
