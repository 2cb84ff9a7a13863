//! `BF.SCANDUMP` and `BF.LOADCHUNK`, which move a filter in chunks, and the same commands for a Redis follower.
//!
//! ```text
//! header   items u64 | layers u32 | options u32 | expansion u32 | layer ...       all little-endian
//! layer    bytes u64 | bits u64 | items u64 | error rate f64 | bits per item f64 | hashes u32 | capacity u64 | n2 u8
//! ```
//! The header has the iterator 1. Any other chunk has 1 plus the offset of its end in the bytes of all layers.

use super::filter::Filter;
use super::layer::{self, BLOCK_BYTES, LAYERS_MAX, Layer, Plan};
use crate::collection::holds;
use crate::redis::buffer::{Commands, word};
use crate::refusal::{Done, Refusal};
use std::collections::BTreeSet;
use tandem_merge::{Draft, Kind};
use tandem_proto::Reply;
use tandem_proto::number::parse_i64;

pub(super) const CHUNK_BYTES: u64 = 1 << 20;

/// The iterator of a header that updates the layers and counts of a filter that was loaded from chunks. Redis lacks it.
const LATER_HEADER: i64 = -1;

const NOT_ROUNDED: u64 = 1;
const WIDE_HASHES: u64 = 4;
const NOT_SCALING: u64 = 8;

/// Returns the options and the expansion as Redis stores them.
pub(super) fn options_of(plan: Plan) -> [u64; 2] {
    match plan.expansion {
        0 => [NOT_ROUNDED | WIDE_HASHES | NOT_SCALING, 2],
        expansion => [NOT_ROUNDED | WIDE_HASHES, expansion.into()],
    }
}

/// Returns the expansion of a filter from Redis, or `None` if it has the 32-bit hashes of the module's first versions.
pub(super) fn expansion_of(options: u64, expansion: u64) -> Option<u32> {
    let expansion = if options & NOT_SCALING == 0 {
        expansion
    } else {
        0
    };
    u32::try_from(expansion)
        .ok()
        .filter(|_| options & WIDE_HASHES != 0)
}

/// Returns the plan of a layer from Redis if its bits are numbered as here. `n2` is 0, or the logarithm of their number.
pub(super) fn checked(plan: Plan, bits: u64, n2: u64) -> Option<Plan> {
    let is_alike =
        plan.bytes.checked_mul(8) == Some(bits) && (n2 == 0 || n2 < 64 && 1 << n2 == bits);
    plan.checked().filter(|_| is_alike)
}

pub(super) fn header(layers: &[Layer]) -> Vec<u8> {
    let items = layers
        .iter()
        .map(|layer| layer.items)
        .fold(0, u64::saturating_add);
    let mut out = items.to_le_bytes().to_vec();
    out.extend((layers.len() as u32).to_le_bytes());
    let options = layers.last().map_or_default(|last| options_of(last.plan));
    out.extend(
        options
            .map(|number| (number as u32).to_le_bytes())
            .as_flattened(),
    );
    for Layer { plan, items, .. } in layers {
        let words = [
            plan.bytes,
            8 * plan.bytes,
            *items,
            plan.error_rate.to_bits(),
            plan.bits_per_item().to_bits(),
        ];
        out.extend(words.map(u64::to_le_bytes).as_flattened());
        out.extend(plan.hashes.to_le_bytes());
        out.extend(plan.capacity.to_le_bytes());
        out.push(0);
    }
    out
}

fn parse_header(mut bytes: &[u8]) -> Option<Vec<Layer>> {
    let mut take = |count: usize| {
        bytes
            .split_off(..count)
            .map(|bytes| layer::bits_of(bytes) as u64)
    };
    let (_items, count, expansion) = (take(8)?, take(4)? as u32, expansion_of(take(4)?, take(4)?)?);
    let layers = (0..count.min(LAYERS_MAX)).map(|number| {
        let (bytes, bits, items, error_rate) =
            (take(8)?, take(8)?, take(8)?, f64::from_bits(take(8)?));
        let (_bits_per_item, hashes, capacity, n2) =
            (take(8)?, take(4)? as u32, take(8)?, take(1)?);
        let plan = checked(
            Plan {
                capacity,
                error_rate,
                bytes,
                hashes,
                expansion,
            },
            bits,
            n2,
        )?;
        Some(Layer {
            number,
            plan,
            items,
        })
    });
    let layers: Vec<_> = layers.collect::<Option<_>>()?;
    (count > 0 && bytes.is_empty()).then_some(layers)
}

/// Iterates over the layers, each with the offset of its first byte among those of all.
fn with_offsets(layers: &[Layer]) -> impl Iterator<Item = (u64, Layer)> {
    layers.iter().scan(0, |end, layer| {
        Some((std::mem::replace(end, *end + layer.plan.bytes), *layer))
    })
}

/// Returns the layer that has the byte at an offset, and the offset in it.
fn locate(filter: &Filter<'_>, offset: u64) -> Option<(Layer, u64)> {
    let (start, layer) =
        with_offsets(&filter.layers).find(|(start, layer)| offset < start + layer.plan.bytes)?;
    Some((layer, offset - start))
}

/// Returns the chunk that follows an iterator, with its own iterator.
fn chunk_after(filter: &Filter<'_>, draft: &Draft<'_>, iterator: u64) -> Option<(u64, Vec<u8>)> {
    let Some(offset) = iterator.checked_sub(1) else {
        return Some((1, header(&filter.layers)));
    };
    let (layer, start) = locate(filter, offset)?;
    let bytes = filter.bytes(
        draft,
        layer.number,
        start..layer.plan.bytes.min(start + CHUNK_BYTES),
    );
    Some((iterator + bytes.len() as u64, bytes))
}

fn iterator(text: &[u8]) -> Result<u64, Refusal> {
    parse_i64(text)
        .map(i64::cast_unsigned)
        .ok_or(Refusal::Message("Second argument must be numeric"))
}

/// `BF.SCANDUMP key iterator`
pub(super) fn scandump(
    filter: &Filter<'_>,
    args: &[&[u8]],
    draft: &Draft<'_>,
    reply: &mut Reply<'_>,
) -> Done {
    let (next, bytes) = chunk_after(filter, draft, iterator(args[2])?).unwrap_or_default();
    reply.array(2);
    reply.integer(next as i64);
    reply.bulk(&bytes);
    Ok(())
}

/// `BF.LOADCHUNK key iterator data`. It never clears a bit.
pub(super) fn loadchunk(args: &[&[u8]], draft: &mut Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let (key, iterator, bytes) = (args[1], iterator(args[2])?, args[3]);
    let is_held = holds(draft, key, Kind::Bloom)?;
    if is_held
        && iterator.cast_signed() == LATER_HEADER
        && let Some(layers) = parse_header(bytes)
    {
        for layer in layers {
            layer.write(key, 0, draft);
        }
    } else if is_held {
        let offset = iterator.checked_sub(1 + bytes.len() as u64);
        let found = offset.and_then(|offset| locate(&Filter::read(draft, key, 0), offset));
        let (layer, start) = found.ok_or(Refusal::Message("invalid offset - no link found"))?;
        if bytes.len() as u64 > layer.plan.bytes - start {
            return Err(Refusal::Message(
                "invalid chunk - Too big for current filter",
            ));
        }
        layer::set_bytes(key, (layer.number, start), bytes, draft);
    } else if iterator == 1 {
        for layer in parse_header(bytes).ok_or(Refusal::Message("received bad data"))? {
            layer.write(key, 0, draft);
        }
    } else {
        return Err(Refusal::Message("not found"));
    }
    reply.ok();
    Ok(())
}

/// Appends the commands that create a filter at a follower.
pub(crate) fn create(draft: &Draft<'_>, key: &[u8], out: &mut Commands) {
    let (filter, mut iterator) = (Filter::read(draft, key, 0), 0);
    if !out.admit(filter.sum(|layer| layer.plan.bytes) as usize) {
        return;
    }
    while let Some((next, bytes)) = chunk_after(&filter, draft, iterator) {
        out.push(&[b"BF.LOADCHUNK", key, &word(next), &bytes]);
        iterator = next;
    }
}

/// Appends the commands for the blocks with these names. Returns false if the filter has to be created again, which is
/// the only way to change its header in Redis. The count of items there may lag by a thirty-second of the last layer.
pub(crate) fn describe(
    before: &Draft<'_>,
    after: &Draft<'_>,
    key: &[u8],
    names: &BTreeSet<&[u8]>,
    out: &mut Commands,
) -> bool {
    let (old, new) = (Filter::read(before, key, 0), Filter::read(after, key, 0));
    let outline = |layer: &Layer| {
        let Plan {
            capacity, bytes, ..
        } = layer.plan;
        let step = if bytes <= 1024 {
            1
        } else {
            capacity.div_ceil(32)
        };
        // A filter that is larger than a chunk would hold up the follower for too long.
        (
            layer.number,
            layer.plan,
            (bytes <= CHUNK_BYTES).then_some(layer.items / step),
        )
    };
    let is_extended = old.layers.len() <= new.layers.len()
        && old
            .layers
            .iter()
            .zip(&new.layers)
            .all(|(was, is)| was.plan == is.plan);
    // After a merge, layers can share a number and so their bits, which the loaded filter keeps apart.
    let has_new_twin = new
        .layers
        .iter()
        .skip(old.layers.len())
        .any(|it| it.number <= old.last().number);
    if out.is_for_tandem && is_extended && !has_new_twin {
        out.push(&[
            b"BF.LOADCHUNK",
            key,
            &word(LATER_HEADER),
            &header(&new.layers),
        ]);
    } else if !old
        .layers
        .iter()
        .map(outline)
        .eq(new.layers.iter().map(outline))
    {
        return false;
    }
    for (number, block) in names.iter().filter_map(|name| layer::block_of(name)) {
        let start = block * BLOCK_BYTES as u64;
        for (offset, layer) in
            with_offsets(&new.layers).filter(|(_, it)| it.number == number && start < it.plan.bytes)
        {
            let end = layer.plan.bytes.min(start + BLOCK_BYTES as u64);
            out.push(&[
                b"BF.LOADCHUNK",
                key,
                &word(1 + offset + end),
                &new.bytes(after, number, start..end),
            ]);
        }
    }
    true
}
