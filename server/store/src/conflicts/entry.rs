//! One entry of the journal, and its encoding in the file and on links.

use siphasher::sip::SipHasher13;
use std::hash::Hasher as _;
use std::sync::Arc;
use tandem_merge::codec::{DecodeError, Reader, put_prefixed, put_varint};
use tandem_proto::conflict::{Conflict, Excerpt, Rule, Write};
use tandem_proto::{Epoch, ServerId};

/// Number of bytes of a field that an entry keeps.
pub(super) const FIELD_BYTES_MAX: usize = 1 << 10;
/// Largest count of an entry. It keeps sums from overflowing, whatever a link has sent.
const FOLDED_MAX: u64 = 1 << 40;

/// The latest conflict of a *subject*: the writes of one origin to one key and field that have lost by one rule.
///
/// ```text
/// 1 ≤ seen ≤ conflict.count ≤ number of lost writes of the subject
/// ```
#[derive(Debug, Clone)]
pub(super) struct Entry {
    /// Hash of the identity of the conflict. It stays the same when the field is cut or omitted.
    pub(super) fingerprint: u64,
    /// Hash of the subject, which also stays the same.
    pub(super) subject: u64,
    /// Number of different writes that were reported to this instance. Another instance may have counted more.
    pub(super) seen: u64,
    pub(super) conflict: Arc<Conflict>,
}

impl Entry {
    pub(super) fn new(mut conflict: Conflict) -> Self {
        let fingerprint = fingerprint_of(&conflict);
        let subject = subject_of(&conflict);
        if let Some(field) = &mut conflict.field {
            field.truncate(FIELD_BYTES_MAX);
            field.shrink_to_fit();
        }
        Self {
            fingerprint,
            subject,
            seen: 1,
            conflict: Arc::new(conflict),
        }
    }

    /// Folds an entry of the same subject into this one, and keeps the later loser. `is_unseen` says that the loser of
    /// `other` is reported for the first time.
    ///
    /// Instances count the same writes, so their counts are compared and not added. Only a later loser is certainly
    /// missing from the count.
    pub(super) fn fold(&mut self, other: Self, is_unseen: bool) {
        let order = |it: &Self| (it.conflict.loser.time_ms, it.conflict.loser.sequence);
        let is_later = other.fingerprint != self.fingerprint && order(&other) > order(self);
        self.seen += u64::from(is_unseen);
        let own = self.conflict.count + u64::from(is_later);
        let count = own.max(other.conflict.count).max(self.seen);
        if is_later {
            self.fingerprint = other.fingerprint;
            self.conflict = other.conflict;
        }
        self.set_count(count);
    }

    pub(super) fn set_count(&mut self, count: u64) {
        if count != self.conflict.count {
            Arc::make_mut(&mut self.conflict).count = count.clamp(1, FOLDED_MAX);
        }
    }

    /// Whether [`decode`](Self::decode) restores the subject and the count.
    pub(super) fn is_plain(&self) -> bool {
        self.conflict.count == 1 && fingerprint_of(&self.conflict) == self.fingerprint
    }

    /// Returns its size in memory, which exceeds that of its encoding.
    pub(super) fn bytes(&self) -> usize {
        let conflict = &self.conflict;
        let value = |write: &Write| write.value.as_ref().map_or(0, |it| it.bytes.len());
        let names = conflict.key.len() + conflict.field.as_ref().map_or(0, Vec::len);
        size_of::<Conflict>() + names + value(&conflict.loser) + value(&conflict.winner)
    }

    /// Whether it has a value or a field.
    pub(super) fn has_values(&self) -> bool {
        let conflict = &self.conflict;
        conflict.field.is_some()
            || conflict.loser.value.is_some()
            || conflict.winner.value.is_some()
    }

    /// Removes both values, and the field, because a member of a set is a value too. Returns whether it had any.
    pub(super) fn omit_values(&mut self) -> bool {
        let conflict = Arc::make_mut(&mut self.conflict);
        let field = conflict.field.take();
        let loser = conflict.loser.value.take();
        let winner = conflict.winner.value.take();
        field.is_some() || loser.is_some() || winner.is_some()
    }

    /// Writes the form of release 0.2.0, which has neither subject nor count.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let conflict = &self.conflict;
        out.extend_from_slice(&self.fingerprint.to_le_bytes());
        put_varint(out, conflict.database.into());
        put_prefixed(out, &conflict.key);
        put_optional(out, conflict.field.as_deref());
        put_prefixed(out, conflict.rule.name().as_bytes());
        put_write(out, &conflict.loser);
        put_write(out, &conflict.winner);
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let fingerprint = reader.fixed64("fingerprint")?;
        let conflict = Conflict {
            database: reader.varint32("database")?,
            key: reader.prefixed("key")?.to_vec(),
            field: take_optional(reader, "field")?,
            rule: Rule::named(reader.prefixed("rule")?).ok_or_else(|| reader.error("rule"))?,
            loser: take_write(reader)?,
            winner: take_write(reader)?,
            count: 1,
        };
        // Without the whole field, the subject is unknown, and the entry must not be folded with those of other fields.
        let is_whole = fingerprint_of(&conflict) == fingerprint;
        let subject = if is_whole {
            subject_of(&conflict)
        } else {
            fingerprint
        };
        Ok(Self {
            fingerprint,
            subject,
            seen: 1,
            conflict: Arc::new(conflict),
        })
    }
}

/// Hashes the parts of [`Conflict::id`]. All instances and releases must get the same result.
fn fingerprint_of(conflict: &Conflict) -> u64 {
    hasher_of(conflict, conflict.loser.sequence).finish()
}

/// Hashes the subject. All instances and releases must get the same result.
fn subject_of(conflict: &Conflict) -> u64 {
    let mut hasher = hasher_of(conflict, 0);
    hasher.write(conflict.rule.name().as_bytes());
    hasher.finish()
}

fn hasher_of(conflict: &Conflict, sequence: u64) -> SipHasher13 {
    let loser = &conflict.loser;
    let numbers = [
        u64::from(conflict.database),
        u64::from(loser.server_id.0),
        loser.epoch.0,
        loser.incarnation,
        sequence,
        conflict.key.len() as u64,
        u64::from(conflict.field.is_some()),
    ];
    let mut hasher = SipHasher13::new();
    for number in numbers {
        hasher.write(&number.to_le_bytes());
    }
    hasher.write(&conflict.key);
    hasher.write(conflict.field.as_deref().unwrap_or_default());
    hasher
}

fn put_optional(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    out.push(u8::from(bytes.is_some()));
    if let Some(bytes) = bytes {
        put_prefixed(out, bytes);
    }
}

fn take_optional(
    reader: &mut Reader<'_>,
    what: &'static str,
) -> Result<Option<Vec<u8>>, DecodeError> {
    if reader.byte(what)? == 0 {
        return Ok(None);
    }
    Ok(Some(reader.prefixed(what)?.to_vec()))
}

fn put_write(out: &mut Vec<u8>, write: &Write) {
    let value = write.value.as_ref();
    put_varint(out, value.map_or(0, |it| it.length));
    put_optional(out, value.map(|it| it.bytes.as_slice()));
    put_varint(out, write.server_id.0.into());
    put_varint(out, write.epoch.0);
    out.extend_from_slice(&write.incarnation.to_le_bytes());
    put_varint(out, write.sequence);
    put_varint(out, write.time_ms);
}

fn take_write(reader: &mut Reader<'_>) -> Result<Write, DecodeError> {
    let length = reader.varint("value length")?;
    let bytes = take_optional(reader, "value")?;
    Ok(Write {
        server_id: ServerId(reader.varint32("server id")?),
        epoch: Epoch(reader.varint("epoch")?),
        incarnation: reader.fixed64("incarnation")?,
        sequence: reader.varint("sequence")?,
        time_ms: reader.varint("time")?,
        value: bytes.map(|bytes| Excerpt { bytes, length }),
    })
}
