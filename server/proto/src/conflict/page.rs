//! The reply of `TANDEM CONFLICTS`: a cursor, and one map for each entry.

use super::entry::{Conflict, Excerpt, Rule, Write};
use crate::ids::{Epoch, ServerId};
use crate::reply::Reply;
use crate::value::Value;

/// One reply of `TANDEM CONFLICTS`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Page {
    /// The cursor of the next page, or 0 after the last one.
    pub cursor: u64,
    /// The entries that match.
    pub conflicts: Vec<Conflict>,
}

impl Page {
    /// Writes the reply.
    pub fn write(&self, reply: &mut Reply<'_>) {
        reply.array(2);
        reply.bulk(self.cursor.to_string().as_bytes());
        reply.array(self.conflicts.len());
        for conflict in &self.conflicts {
            reply.map(7);
            put_number("db", conflict.database.into(), reply);
            put_bytes("key", Some(conflict.key.as_slice()), reply);
            put_bytes("field", conflict.field.as_deref(), reply);
            put_bytes("rule", Some(conflict.rule.name().as_bytes()), reply);
            put_write("loser", &conflict.loser, reply);
            put_write("winner", &conflict.winner, reply);
            put_number("count", conflict.count, reply);
        }
    }

    /// Reads a reply in RESP2 or RESP3. Unknown fields are ignored.
    pub fn parse(reply: &Value) -> Option<Self> {
        let [cursor, entries] = reply.as_elements()? else {
            return None;
        };
        let entries = entries.as_elements()?.iter();
        Some(Self {
            cursor: cursor.as_str()?.parse().ok()?,
            conflicts: entries.map(parse_conflict).collect::<Option<_>>()?,
        })
    }
}

fn put_number(name: &str, number: u64, reply: &mut Reply<'_>) {
    reply.bulk(name.as_bytes());
    reply.integer(number as i64);
}

fn put_bytes(name: &str, bytes: Option<&[u8]>, reply: &mut Reply<'_>) {
    reply.bulk(name.as_bytes());
    match bytes {
        Some(bytes) => reply.bulk(bytes),
        None => reply.null(),
    }
}

fn put_write(name: &str, write: &Write, reply: &mut Reply<'_>) {
    let value = write.value.as_ref();
    let incarnation = format!("{:016x}", write.incarnation);
    reply.bulk(name.as_bytes());
    reply.map(7);
    put_bytes("value", value.map(|it| it.bytes.as_slice()), reply);
    put_number("length", value.map_or(0, |it| it.length), reply);
    put_number("server-id", write.server_id.0.into(), reply);
    put_number("time-ms", write.time_ms, reply);
    put_number("epoch", write.epoch.0, reply);
    put_bytes("incarnation", Some(incarnation.as_bytes()), reply);
    put_number("sequence", write.sequence, reply);
}

fn field<'v>(map: &'v Value, name: &str) -> Option<&'v Value> {
    if let Value::Map(pairs) = map {
        let pair = pairs.iter().find(|pair| pair.0.as_str() == Some(name))?;
        return Some(&pair.1);
    }
    let pairs = map.as_elements()?.as_chunks::<2>().0;
    let pair = pairs.iter().find(|pair| pair[0].as_str() == Some(name))?;
    Some(&pair[1])
}

fn number(map: &Value, name: &str) -> Option<u64> {
    Some(field(map, name)?.as_integer()? as u64)
}

fn parse_conflict(map: &Value) -> Option<Conflict> {
    Some(Conflict {
        database: number(map, "db")?.try_into().ok()?,
        key: field(map, "key")?.as_bytes()?.to_vec(),
        field: field(map, "field")?.as_bytes().map(<[u8]>::to_vec),
        rule: Rule::named(field(map, "rule")?.as_bytes()?)?,
        loser: parse_write(field(map, "loser")?)?,
        winner: parse_write(field(map, "winner")?)?,
        // Release 0.2.0 does not fold entries.
        count: number(map, "count").unwrap_or(1),
    })
}

fn parse_write(map: &Value) -> Option<Write> {
    let length = number(map, "length")?;
    let bytes = field(map, "value")?.as_bytes().map(<[u8]>::to_vec);
    Some(Write {
        server_id: ServerId(number(map, "server-id")?.try_into().ok()?),
        epoch: Epoch(number(map, "epoch")?),
        incarnation: u64::from_str_radix(field(map, "incarnation")?.as_str()?, 16).ok()?,
        sequence: number(map, "sequence")?,
        time_ms: number(map, "time-ms")?,
        value: bytes.map(|bytes| Excerpt { bytes, length }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reply::{Protocol, encoded};
    use crate::value::decode;

    #[test]
    fn a_page_is_read_back_in_both_protocols() {
        let write = |server_id, value| Write {
            server_id: ServerId(server_id),
            epoch: Epoch(3),
            incarnation: u64::MAX,
            sequence: 4,
            time_ms: 5,
            value,
        };
        let conflict = Conflict {
            database: 7,
            key: b"\xff\r\n".to_vec(),
            field: Some(Vec::new()),
            rule: Rule::WriteOverRemoval,
            loser: write(1, None),
            winner: write(2, Some(Excerpt::of(&[0; 300]))),
            count: 12,
        };
        let page = Page {
            cursor: 9,
            conflicts: vec![conflict],
        };
        for protocol in [Protocol::Resp2, Protocol::Resp3] {
            let bytes = encoded(protocol, |reply| page.write(reply));
            let (reply, length) = decode(&bytes).unwrap().unwrap();
            assert_eq!(length, bytes.len());
            assert_eq!(Page::parse(&reply).as_ref(), Some(&page));
        }
    }
}
