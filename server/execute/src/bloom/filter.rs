//! A stored filter: its layers, and the lookup and addition of items.

use super::layer::{self, BLOCK_BYTES, Hash, LAYERS_MAX, Layer, Plan, bits_of, block_name};
use crate::env::Env;
use crate::refusal::Refusal;
use smallvec::SmallVec;
use std::ops::Range;
use tandem_merge::{Draft, Kind};

/// Error for a new item in a filter that is full and does not scale.
pub const FILTER_FULL: &str = "non scaling filter is full";

/// The layers of the filter at a key.
#[derive(Debug)]
pub(super) struct Filter<'k> {
    pub(super) key: &'k [u8],
    /// Never empty. Each has the items of all writers, and new ones go to the last.
    pub(super) layers: SmallVec<Layer, 4>,
    /// Items that the local writer has added to each layer.
    own_items: SmallVec<u64, 4>,
}

impl<'k> Filter<'k> {
    /// Returns a filter that is not stored yet.
    pub(super) fn new(key: &'k [u8], plan: Plan) -> Self {
        Self {
            key,
            layers: SmallVec::from([Layer {
                number: 0,
                plan,
                items: 0,
            }]),
            own_items: SmallVec::from([0]),
        }
    }

    /// Reads the layers of a key that is a filter. `writer` is the local one.
    pub(super) fn read(draft: &Draft<'_>, key: &'k [u8], writer: u32) -> Self {
        let elements = draft.by_name(key, Kind::Bloom);
        let mut found = SmallVec::<(Layer, u64), 4>::new();
        for (part, by) in elements
            .range(0..usize::MAX)
            .map_while(|(name, value)| Layer::read(name, value))
        {
            let own = if by == writer { part.items } else { 0 };
            match found
                .iter_mut()
                .rev()
                .find(|(it, _)| (it.number, it.plan) == (part.number, part.plan))
            {
                Some((layer, own_items)) => {
                    layer.items = layer.items.saturating_add(part.items);
                    *own_items += own;
                }
                None => found.push((part, own)),
            }
        }
        found.sort_by_key(|(layer, _)| (layer.number, layer.plan.capacity));
        // An import writes the bits first.
        if found.is_empty() {
            return Self::new(key, Plan::DEFAULT);
        }
        Self {
            key,
            layers: found.iter().map(|(layer, _)| *layer).collect(),
            own_items: found.iter().map(|(_, items)| *items).collect(),
        }
    }

    pub(super) fn last(&self) -> Layer {
        self.layers[self.layers.len() - 1]
    }

    /// Returns the sum of a figure over all layers.
    pub(super) fn sum(&self, figure: fn(&Layer) -> u64) -> u64 {
        self.layers.iter().map(figure).fold(0, u64::saturating_add)
    }

    /// Whether a layer has all bits of an item.
    pub(super) fn contains(&self, draft: &Draft<'_>, hash: Hash) -> bool {
        self.find(draft, hash).is_some()
    }

    /// Returns the index of the last layer that has all bits of an item.
    fn find(&self, draft: &Draft<'_>, hash: Hash) -> Option<usize> {
        self.layers.iter().rposition(|layer| {
            layer.plan.bits(hash).all(|(block, bit)| {
                let value = draft.element(self.key, Kind::Bloom, &block_name(layer.number, block));
                value.is_some_and(|value| bits_of(&value) & bit != 0)
            })
        })
    }

    /// Adds an item, and returns whether it is new.
    pub(super) fn add(
        &mut self,
        draft: &mut Draft<'_>,
        hash: Hash,
        env: &Env<'_>,
    ) -> Result<bool, Refusal> {
        if let Some(index) = self.find(draft, hash) {
            draft.repeat(|draft| self.write_item(draft, index, hash, env));
            return Ok(false);
        }
        let last = self.last();
        // Two masters that cannot reach each other must not overfill a layer.
        let has_used_share = !env.concurrency.allows_full_layers()
            && last.plan.expansion > 0
            && self.own_items[self.layers.len() - 1] >= last.plan.capacity.div_ceil(2);
        if last.items >= last.plan.capacity || has_used_share {
            if last.plan.expansion == 0 {
                return Err(Refusal::Message(FILTER_FULL));
            }
            let plan = last.plan.next().filter(|_| last.number + 1 < LAYERS_MAX);
            let plan = plan.ok_or(Refusal::Message(
                "the filter cannot grow any further; add the item to another one",
            ))?;
            self.layers.push(Layer {
                number: last.number + 1,
                plan,
                items: 0,
            });
            self.own_items.push(0);
        }
        let index = self.layers.len() - 1;
        self.layers[index].items += 1;
        self.own_items[index] += 1;
        self.write_item(draft, index, hash, env);
        Ok(true)
    }

    /// Writes all that a lookup of an item needs: its bits in the layer at `index`, and that layer's description.
    fn write_item(&self, draft: &mut Draft<'_>, index: usize, hash: Hash, env: &Env<'_>) {
        let own = Layer {
            items: self.own_items[index],
            ..self.layers[index]
        };
        for (block, bit) in own.plan.bits(hash) {
            layer::set_bits(self.key, (own.number, block), bit, draft);
        }
        own.write(self.key, env.distinct_writer(draft), draft);
    }

    /// Returns a range of the bytes of a layer, without keeping its pages in memory.
    pub(super) fn bytes(&self, draft: &Draft<'_>, layer: u32, range: Range<u64>) -> Vec<u8> {
        let (elements, width) = (draft.by_name(self.key, Kind::Bloom), BLOCK_BYTES as u64);
        let blocks = range.start / width..range.end.div_ceil(width);
        let index = |block| elements.count_before(&block_name(layer, block));
        let mut bytes = vec![0; ((blocks.end - blocks.start) * width) as usize];
        elements.visit_range(index(blocks.start)..index(blocks.end), |name, value| {
            let block = layer::block_of(name).map(|(_, block)| block.wrapping_sub(blocks.start));
            if let Some(target) =
                block.and_then(|block| bytes.as_chunks_mut().0.get_mut(block as usize))
            {
                *target = bits_of(value).to_le_bytes();
            }
        });
        bytes.drain(..(range.start % width) as usize);
        bytes.truncate((range.end - range.start) as usize);
        bytes
    }
}
