//! Transfers a chunk without the objects that the receiver already has.
//!
//! Both sides divide the chunk's range of hashes into *buckets* of a few keys each.
//!
//! ```text
//! source ── outline:  a short digest of each bucket ───────────────────────────────▶ receiver
//!        ◀─ request:  the buckets that it lacks, and one long digest of the others ─
//!        ── answer:   those buckets, or the whole chunk if the long digest differs ─▶
//! ```
//!
//! The receiver thus rebuilds the source's chunk byte for byte, and the rest of a full resync sees no difference. Short
//! digests keep the outline small, and a collision among them only costs the transfer of one chunk.
//!
//! ```text
//! outline   first hash u64 | last hash u64 | size | length, head of a part | digest u16 ...
//! request   digest u128 | one bit for each bucket, set if it is wanted
//! answer    chunk | 0        or        (length, bucket) ... | 1
//! ```

use std::hash::Hasher as _;
use std::ops::Range;

use siphasher::sip128::{Hasher128 as _, SipHasher13};
use tandem_merge::codec::{DecodeError, Reader, put_prefixed, put_varint};

use super::packed::{PackedObjects, head_of_part};
use super::source::Chunk;
use crate::hash::{hash_key, stripe_of};

const WHOLE: u8 = 0;
const WANTED: u8 = 1;

const BUCKETS_MAX: usize = 1 << 15;
const BUCKETS_PER_OBJECT_MAX: usize = 8;
/// The size of buckets minimises the traffic if one key in this many differs.
const KEYS_PER_DIFFERENCE: usize = 1_000;

/// The position of each bucket among packed objects.
pub(super) type Places = Vec<Range<usize>>;
type Digest = u128;
type ShortDigest = [u8; 2];

fn digest_of(bytes: &[u8]) -> Digest {
    SipHasher13::new().hash(bytes).as_u128()
}

fn shorten(digest: Digest) -> ShortDigest {
    (digest as u16).to_le_bytes()
}

fn combine(digests: impl Iterator<Item = Digest>) -> [u8; 16] {
    let mut hasher = SipHasher13::new();
    for digest in digests {
        hasher.write(&digest.to_le_bytes());
    }
    hasher.finish128().as_u128().to_le_bytes()
}

/// Returns the function from a hash in `first..=last` to the index of its bucket.
fn bucket_of(first: u64, last: u64, count: usize) -> impl Fn(u64) -> usize {
    let width = (last - first) / count as u64 + 1;
    move |hash| ((hash - first) / width) as usize
}

/// Returns the position of each bucket among packed objects, whose hashes are in `first..=last`.
fn split(packed: &[u8], first: u64, last: u64, count: usize) -> Places {
    let bucket_of = bucket_of(first, last, count);
    let mut buckets = vec![0..0; count];
    let mut objects = PackedObjects::new(packed);
    let mut start = 0;
    while let Some((key, _)) = objects.next_object().expect("they were packed here") {
        let end = packed.len() - objects.unread_bytes();
        let bucket = &mut buckets[bucket_of(hash_key(key))];
        *bucket = start - bucket.len()..end;
        start = end;
    }
    buckets
}

/// A chunk that the source holds until the receiver has asked for its buckets.
#[derive(Debug)]
pub struct Offer {
    chunk: Chunk,
    packed: Vec<u8>,
    buckets: Vec<(Range<usize>, Digest)>,
}

impl Offer {
    /// Takes a chunk of a [`Source`](super::Source).
    pub fn new(chunk: Chunk, packed: Vec<u8>) -> Self {
        let mut objects = PackedObjects::new(&packed);
        let object_count = std::iter::from_fn(|| objects.next_object().ok()?).count();
        // More buckets cost more digests, and fewer cost more neighbours of each key that differs.
        let square = object_count * packed.len() / (KEYS_PER_DIFFERENCE * size_of::<ShortDigest>());
        let count = square.isqrt().min(object_count * BUCKETS_PER_OBJECT_MAX);
        let places = split(
            &packed,
            chunk.first,
            chunk.last,
            count.clamp(1, BUCKETS_MAX),
        );
        let with_digest = |place: Range<usize>| (place.clone(), digest_of(&packed[place]));
        let buckets = places.into_iter().map(with_digest).collect();
        Self {
            chunk,
            packed,
            buckets,
        }
    }

    /// Returns the size of the objects.
    pub fn bytes(&self) -> usize {
        self.packed.len()
    }

    /// Returns the argument for [`FullResync::compare`](super::FullResync::compare).
    pub fn outline(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.extend(self.chunk.first.to_le_bytes());
        out.extend(self.chunk.last.to_le_bytes());
        put_varint(&mut out, self.packed.len() as u64);
        put_prefixed(&mut out, &head_of_part(&self.packed).unwrap_or_default());
        out.extend(self.buckets.iter().flat_map(|(_, digest)| shorten(*digest)));
        out
    }

    /// Answers the receiver's request. An invalid one gets the whole chunk.
    pub fn answer(mut self, request: &[u8]) -> (Chunk, Vec<u8>) {
        if let Some(answer) = self.wanted_buckets(request) {
            return (self.chunk, answer);
        }
        self.packed.reserve_exact(1);
        self.packed.push(WHOLE);
        (self.chunk, self.packed)
    }

    fn wanted_buckets(&self, request: &[u8]) -> Option<Vec<u8>> {
        let (their_digest, bits) = request.split_first_chunk()?;
        let mut wanted = Vec::new();
        let mut others = Vec::new();
        for (index, (place, digest)) in self.buckets.iter().enumerate() {
            if bits.get(index / 8)? & (1 << (index % 8)) == 0 {
                others.push(*digest);
            } else {
                wanted.push(&self.packed[place.clone()]);
            }
        }
        let wanted_bytes: usize = wanted.iter().map(|bucket| bucket.len()).sum();
        if wanted_bytes == self.packed.len() || combine(others.into_iter()) != *their_digest {
            return None;
        }
        let mut answer = Vec::with_capacity(wanted_bytes);
        for bucket in wanted {
            put_prefixed(&mut answer, bucket);
        }
        answer.push(WANTED);
        Some(answer)
    }
}

/// The source's description of a chunk.
pub(super) struct Outline<'a> {
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) bytes: u64,
    /// For a part of a large object, the result of [`head_of_part`]. Otherwise it is empty.
    pub(super) head: &'a [u8],
    digests: &'a [ShortDigest],
}

impl<'a> Outline<'a> {
    pub(super) fn decode(encoded: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(encoded);
        let first = reader.fixed64("first hash")?;
        let last = reader.fixed64("last hash")?;
        if last < first || stripe_of(first) != stripe_of(last) {
            return Err(reader.error("range within a stripe"));
        }
        let bytes = reader.varint("size of a chunk")?;
        let head = reader.prefixed("head of a part")?;
        let (digests, rest) = reader.rest().as_chunks();
        if !rest.is_empty() || !(1..=BUCKETS_MAX).contains(&digests.len()) {
            return Err(reader.error("digests of buckets"));
        }
        Ok(Self {
            first,
            last,
            bytes,
            head,
            digests,
        })
    }

    /// Returns the index of the bucket of a hash in its range.
    pub(super) fn bucket_of(&self, hash: u64) -> usize {
        bucket_of(self.first, self.last, self.digests.len())(hash)
    }
}

/// The buckets of a chunk that the receiver has found among its own objects.
pub(super) struct Found(Vec<Option<(Vec<u8>, Digest)>>);

impl Found {
    pub(super) fn nothing(outline: &Outline<'_>) -> Self {
        Self(vec![None; outline.digests.len()])
    }

    pub(super) fn is_complete(&self) -> bool {
        self.0.iter().all(Option::is_some)
    }

    /// Takes the missing buckets from local objects of the outline's range, wherever they match it.
    pub(super) fn add(&mut self, outline: &Outline<'_>, packed: &[u8]) {
        let places = split(packed, outline.first, outline.last, self.0.len());
        for ((slot, place), wanted) in self.0.iter_mut().zip(places).zip(outline.digests) {
            if slot.is_none() {
                let bucket = &packed[place];
                let digest = digest_of(bucket);
                *slot = (shorten(digest) == *wanted).then(|| (bucket.to_vec(), digest));
            }
        }
    }

    /// Returns for each bucket whether it was found.
    pub(super) fn matches(&self) -> Vec<bool> {
        self.0.iter().map(Option::is_some).collect()
    }

    /// Drops the match of a bucket.
    pub(super) fn forget(&mut self, bucket: usize) {
        self.0[bucket] = None;
    }

    pub(super) fn request(&self) -> Vec<u8> {
        let digests = self.0.iter().flatten().map(|(_, digest)| *digest);
        let mut request = combine(digests).to_vec();
        for slots in self.0.chunks(8) {
            let bits = slots.iter().rev().map(|slot| u8::from(slot.is_none()));
            request.push(bits.fold(0, |byte, bit| byte << 1 | bit));
        }
        request
    }

    /// Returns the packed objects of the source's chunk. If the source has confirmed the matches, it also returns the
    /// position of each bucket among them.
    pub(super) fn complete(
        self,
        mut answer: Vec<u8>,
    ) -> Result<(Vec<u8>, Option<Places>), DecodeError> {
        let form = answer.pop();
        if form == Some(WHOLE) {
            return Ok((answer, None));
        }
        let mut reader = Reader::new(&answer);
        let mut packed = Vec::new();
        let mut places = Vec::with_capacity(self.0.len());
        for slot in self.0 {
            let start = packed.len();
            match slot {
                Some((bucket, _)) => packed.extend_from_slice(&bucket),
                None => packed.extend_from_slice(reader.prefixed("wanted bucket")?),
            }
            places.push(start..packed.len());
        }
        if form != Some(WANTED) || !reader.is_empty() {
            return Err(reader.error("end of the wanted buckets"));
        }
        Ok((packed, Some(places)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resync::pack_object;

    fn packed_with(value: u32) -> Vec<u8> {
        let mut packed = Vec::new();
        pack_object(&mut packed, b"key", &value.to_be_bytes());
        packed
    }

    fn offer() -> Offer {
        let chunk = Chunk::of_nothing().nth(stripe_of(hash_key(b"key")));
        Offer::new(chunk.unwrap(), packed_with(0))
    }

    #[test]
    fn a_collision_of_short_digests_does_not_change_the_chunk() {
        let encoded = offer().outline();
        let outline = Outline::decode(&encoded).unwrap();
        let mut found = Found::nothing(&outline);
        let mut value = 0;
        while !found.is_complete() {
            value += 1;
            found.add(&outline, &packed_with(value));
        }
        let (_, answer) = offer().answer(&found.request());
        assert_eq!(found.complete(answer), Ok((packed_with(0), None)));
    }

    #[test]
    fn truncated_messages_give_errors_or_the_whole_chunk() {
        let encoded = offer().outline();
        for length in 0..encoded.len() {
            assert!(Outline::decode(&encoded[..length]).is_err(), "{length}");
        }
        let nothing = || Found::nothing(&Outline::decode(&encoded).unwrap());
        let request = nothing().request();
        for length in 0..=request.len() {
            let (_, answer) = offer().answer(&request[..length]);
            assert_eq!(nothing().complete(answer), Ok((packed_with(0), None)));
        }
        for answer in [&[][..], &[WANTED], &[0, 0, WANTED], &[0, 7]] {
            assert!(nothing().complete(answer.to_vec()).is_err(), "{answer:?}");
        }
    }
}
