//! Stores documents as release 0.1.0 did, with a cell for each value.

use serde_json::Value;
use siphasher::sip128::SipHasher13;
use tandem_merge::document::{Content, Form, ID_BYTES, Part, ROOT};
use tandem_merge::{Draft, Kind};

/// Creates the key `k`. Members are in the order of `document`.
pub(crate) fn store(draft: &mut Draft<'_>, document: &Value) {
    write(draft, ROOT, 0, document);
}

fn put(draft: &mut Draft<'_>, name: &[u8], place: usize, body: &[u8]) {
    let content = Content {
        place: place as u64,
        form: Form::Plain,
        body,
    };
    draft.put(b"k", Kind::Json, name, &content.encode());
}

fn write(draft: &mut Draft<'_>, name: &[u8], place: usize, value: &Value) {
    let hash = SipHasher13::new().hash(name).as_u128().to_le_bytes();
    let prefix = &hash[..ID_BYTES];
    match value {
        Value::Array(items) => {
            put(draft, name, place, b"[");
            put(
                draft,
                &Part::WrittenLength.name(prefix, &[]),
                items.len(),
                &[],
            );
            for (index, item) in items.iter().enumerate() {
                write(
                    draft,
                    &Part::Elements.name(prefix, &position(index)),
                    0,
                    item,
                );
            }
        }
        Value::Object(members) => {
            put(draft, name, place, b"{");
            for (index, (member, item)) in members.iter().enumerate() {
                write(
                    draft,
                    &Part::Members.name(prefix, member.as_bytes()),
                    index,
                    item,
                );
            }
        }
        _ => put(draft, name, place, value.to_string().as_bytes()),
    }
}

/// Returns the position of the element that was saved at this index.
fn position(index: usize) -> Vec<u8> {
    let [high, low] = u16::try_from(index).expect("a short array").to_be_bytes();
    match index {
        ..120 => vec![0x80 + low, 0x80, 0x80],
        120..256 => vec![0xf8, low, 0x80, 0x80],
        _ => vec![0xf9, high, low, 0x80, 0x80],
    }
}
