//! Receipts of idempotent producers, with which XADD recognizes a message that it has added before.
//!
//! A receipt is three elements without a value, which are written and removed together. Their names contain the id of
//! the entry, so masters that add the same message concurrently keep a receipt each, and the smaller id counts.
//!
//! A receipt expires when the time in that id is older than the stream's duration. It is then hidden, and removed by
//! later receipts.

use super::id::StreamId;
use super::layout::{FieldReader, FieldWriter, Name, Writer, id_in};
use super::view::{Stream, remove_all};
use crate::env::{Env, Style};
use crate::refusal::Done;
use std::collections::BTreeMap;
use std::ops::Range;
use tandem_merge::{Draft, Kind};
use tandem_proto::ServerId;
use xxhash_rust::xxh3::xxh3_128;

/// Most expired receipts that a new one removes. It bounds the size of the record.
const SWEPT_MAX: usize = 16;

/// A limit on the receipts of a stream. Each is an element, so that masters can change different ones concurrently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Limit {
    /// Seconds for which a receipt counts.
    Duration = 0,
    /// Number of receipts of each producer.
    Size = 1,
}

impl Limit {
    pub(crate) const ALL: [Self; 2] = [Self::Duration, Self::Size];
    /// The value of both limits in a stream that stores no other, as in Redis.
    pub(crate) const DEFAULT: u64 = 100;

    /// Whether Redis allows this value.
    pub(crate) fn allows(self, value: u64) -> bool {
        match self {
            Self::Duration => (1..=86_400).contains(&value),
            Self::Size => (1..=10_000).contains(&value),
        }
    }

    pub(super) fn write(self, key: &[u8], value: u64, draft: &mut Draft<'_>) {
        let value = FieldWriter::default().number(value);
        draft.put(key, Kind::Stream, &Name::limit(self as u8), &value.0);
    }
}

/// Gives a new stream the configured limits.
pub(super) fn configure_limits(key: &[u8], style: Style, draft: &mut Draft<'_>) {
    let values = [style.idempotence_seconds, style.idempotence_count];
    for (limit, value) in Limit::ALL.into_iter().zip(values) {
        if value != Limit::DEFAULT {
            limit.write(key, value, draft);
        }
    }
}

/// Statistics of idempotent messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Tally {
    pub(super) added: u64,
    pub(super) duplicates: u64,
}

impl Tally {
    pub(super) const DUPLICATE: Self = Self {
        added: 0,
        duplicates: 1,
    };
    const ADDED: Self = Self {
        added: 1,
        duplicates: 0,
    };

    /// Adds a stored tally.
    fn plus(self, value: &[u8]) -> Self {
        let mut fields = FieldReader::of(value);
        Self {
            added: self.added.saturating_add(fields.number()),
            duplicates: self.duplicates.saturating_add(fields.number()),
        }
    }

    /// Adds this to the tally of a writer.
    pub(super) fn count(self, key: &[u8], writer: Writer, draft: &mut Draft<'_>) {
        self.add_to(key, &Name::tally(writer), draft);
    }

    fn add_to(self, key: &[u8], name: &Name, draft: &mut Draft<'_>) {
        let sum = self.plus(Stream::of(draft, key).value(name).unwrap_or_default());
        let value = FieldWriter::default().number(sum.added);
        draft.put(key, Kind::Stream, name, &value.number(sum.duplicates).0);
    }

    /// Moves the tally of a writer to the heir of a server id.
    pub(super) fn retire(key: &[u8], writer: Writer, server_id: ServerId, draft: &mut Draft<'_>) {
        let name = Name::tally(writer);
        let tally = Stream::of(draft, key)
            .value(&name)
            .map(|value| Self::default().plus(value));
        if let Some(tally) = tally {
            tally.add_to(key, &Name::tallies().with_heir(server_id), draft);
            draft.remove(key, Kind::Stream, &name);
        }
    }
}

/// Proof that a message of a producer was added as an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Receipt<'a> {
    pub(super) producer: &'a [u8],
    /// The idempotent id, which the producer gives the message.
    pub(super) message: &'a [u8],
    pub(super) id: StreamId,
}

impl<'a> Receipt<'a> {
    fn read(name: &'a [u8]) -> Self {
        let (producer, id, message) = Name::receipt_in(name);
        Self {
            producer,
            message,
            id,
        }
    }

    fn names(self) -> [Name; 3] {
        [
            Name::receipts_for(self.producer, self.message).with_id(self.id),
            Name::receipt_of(self.producer, self.id, self.message),
            Name::receipt_at(self.id, self.producer, self.message),
        ]
    }

    pub(super) fn write(self, key: &[u8], draft: &mut Draft<'_>) {
        for name in self.names() {
            draft.put(key, Kind::Stream, &name, &[]);
        }
    }

    /// Stores and counts a new receipt. It replaces those for the same message, the producer's oldest ones beyond the
    /// limit, and some that have expired.
    pub(super) fn issue(self, key: &[u8], draft: &mut Draft<'_>, env: &Env<'_>) -> Done {
        let replaced: Vec<Name> = {
            let stream = Stream::open(draft, key)?;
            let same = stream.starting_with(Name::receipts_for(self.producer, self.message));
            let same = same.map(|(name, _)| Receipt {
                id: id_in(name),
                ..self
            });
            let own = stream.prefixed(&Name::receipts_of(self.producer));
            let others = stream.receipts(own.clone());
            let others = others.filter(|other| other.message != self.message);
            let same: Vec<_> = same.collect();
            let count = own.len().saturating_sub(same.len()) + 1;
            let excess = count.saturating_sub(stream.limit(Limit::Size) as usize);
            let expired = stream.receipts(stream.expired_receipts(env.wall_ms));
            let all = others.take(excess).chain(expired.take(SWEPT_MAX));
            all.chain(same).flat_map(Receipt::names).collect()
        };
        remove_all(key, &replaced, draft);
        self.write(key, draft);
        Tally::ADDED.count(key, env.stream_writer(), draft);
        Ok(())
    }
}

/// Returns the idempotent id that IDMPAUTO derives from fields and values, whatever the order of the pairs. It equals
/// that of Redis, so imported receipts stay valid.
pub(super) fn digest(fields: &[&[u8]]) -> [u8; 16] {
    let (mut sum_low, mut sum_high, mut xor) = (0_u64, 0_u64, 0_u128);
    for pair in fields.as_chunks::<2>().0 {
        let length = (pair[0].len() as u64).to_le_bytes();
        let hash = xxh3_128(&[pair[0], &length, pair[1]].concat());
        sum_low = sum_low.wrapping_add(hash as u64);
        sum_high = sum_high.wrapping_add((hash >> 64) as u64);
        xor ^= hash;
    }
    let low = sum_low ^ ((xor >> 64) as u64).rotate_left(1);
    let high = sum_high ^ (xor as u64).rotate_left(1);
    (u128::from(high) << 64 | u128::from(low)).to_le_bytes()
}

/// Removes all receipts.
pub(super) fn forget_all(key: &[u8], draft: &mut Draft<'_>) -> Done {
    let names: Vec<Name> = {
        let stream = Stream::open(draft, key)?;
        let all = stream.receipts(stream.prefixed(&Name::receipts_by_age()));
        all.flat_map(Receipt::names).collect()
    };
    remove_all(key, &names, draft);
    Ok(())
}

impl Stream<'_> {
    pub(super) fn limit(&self, limit: Limit) -> u64 {
        let value = self.value(&Name::limit(limit as u8));
        value.map_or(Limit::DEFAULT, |value| FieldReader::of(value).number())
    }

    /// Returns the sum of the tallies of all writers.
    pub(super) fn tally(&self) -> Tally {
        let tallies = self.starting_with(Name::tallies());
        tallies.fold(Tally::default(), |sum, (_, value)| sum.plus(value))
    }

    /// Returns the id of the entry that a message was added as, unless its receipt has expired.
    pub(super) fn added_as(
        &self,
        producer: &[u8],
        message: &[u8],
        now_ms: u64,
    ) -> Option<StreamId> {
        let first_ms = self.first_valid_ms(now_ms);
        let receipts = self.starting_with(Name::receipts_for(producer, message));
        let mut ids = receipts.map(|(name, _)| id_in(name));
        ids.find(|id| id.ms >= first_ms)
    }

    /// Returns the receipts that have not expired, by producer and oldest first.
    pub(super) fn receipts_by_producer(&self, now_ms: u64) -> BTreeMap<&[u8], Vec<Receipt<'_>>> {
        let end = self.prefixed(&Name::receipts_by_age()).end;
        let mut producers = BTreeMap::<_, Vec<_>>::new();
        for receipt in self.receipts(self.expired_receipts(now_ms).end..end) {
            producers.entry(receipt.producer).or_default().push(receipt);
        }
        producers
    }

    /// Returns the number of receipts that have not expired, for each producer that has any.
    pub(super) fn receipt_counts(&self, now_ms: u64) -> Vec<usize> {
        let first = StreamId {
            ms: self.first_valid_ms(now_ms),
            number: 0,
        };
        let (mut rest, mut counts) = (self.prefixed(&Name::receipts_by_producer()), Vec::new());
        while let Some(receipt) = self.receipts(rest.clone()).next() {
            let start = Name::receipts_of(receipt.producer);
            counts.push(self.between(&start, first, StreamId::MAX).len());
            self.skip_prefixed(&mut rest, &start);
        }
        counts.retain(|count| *count > 0);
        counts
    }

    /// Returns the earliest time in the id of a receipt that has not expired.
    fn first_valid_ms(&self, now_ms: u64) -> u64 {
        (now_ms + 1).saturating_sub(self.limit(Limit::Duration) * 1000)
    }

    fn expired_receipts(&self, now_ms: u64) -> Range<usize> {
        let first_ms = self.first_valid_ms(now_ms);
        self.prefixed_while(&Name::receipts_by_age(), |name, _| {
            Receipt::read(name).id.ms < first_ms
        })
    }

    /// Returns the receipts at these indexes, which are among those by producer or by age.
    fn receipts(&self, indexes: Range<usize>) -> impl Iterator<Item = Receipt<'_>> {
        self.range(indexes).map(|(name, _)| Receipt::read(name))
    }
}
