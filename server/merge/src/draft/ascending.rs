//! Pending writes in ascending order of their names, without an allocation for each.
//!
//! Loading a Bloom filter writes one element for every 16 bytes. In a map, each would take twenty times its size.

/// Capacity of a segment, which a lookup searches from its start.
const SEGMENT_BYTES: usize = 4096;
/// Largest size of an encoded element.
const ELEMENT_BYTES_MAX: usize = 64;

/// Small elements, each encoded as: length of the name, length of the value, name, value.
#[derive(Debug, Clone, Default)]
pub(super) struct Ascending {
    /// None is empty.
    segments: Vec<Vec<u8>>,
    last_name: Vec<u8>,
}

fn elements_of(mut segment: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    std::iter::from_fn(move || {
        let lengths = segment.split_off(..2)?;
        let name = segment.split_off(..usize::from(lengths[0]))?;
        let value = segment.split_off(..usize::from(lengths[1]))?;
        Some((name, value))
    })
}

impl Ascending {
    /// Appends an element if it is small, and follows all others. Returns whether it did.
    pub(super) fn push(&mut self, name: &[u8], value: &[u8]) -> bool {
        let bytes = 2 + name.len() + value.len();
        if bytes > ELEMENT_BYTES_MAX || name <= self.last_name.as_slice() {
            return false;
        }
        let open = self.segments.pop_if(|it| it.len() + bytes <= SEGMENT_BYTES);
        let mut segment = open.unwrap_or_else(|| Vec::with_capacity(SEGMENT_BYTES));
        segment.extend_from_slice(&[name.len() as u8, value.len() as u8]);
        segment.extend_from_slice(name);
        segment.extend_from_slice(value);
        self.segments.push(segment);
        name.clone_into(&mut self.last_name);
        true
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<&[u8]> {
        if name > self.last_name.as_slice() {
            return None;
        }
        let count = self.segments.partition_point(|segment| {
            let first = elements_of(segment).next();
            first.is_some_and(|(first, _)| first <= name)
        });
        let mut elements = elements_of(self.segments[..count].last()?);
        elements.find_map(|(known, value)| (known == name).then_some(value))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.segments
            .iter()
            .flat_map(|segment| elements_of(segment))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_finds_each_element_and_declines_those_out_of_order() {
        let mut all = Ascending::default();
        for number in (2..4000u16).step_by(2) {
            assert!(all.push(&number.to_be_bytes(), &number.to_le_bytes()));
        }
        assert!(!all.push(&3998u16.to_be_bytes(), b"again"));
        assert!(!all.push(b"large", &[0; ELEMENT_BYTES_MAX]));
        for number in 1..4000u16 {
            let value = number.to_le_bytes();
            let expected = number.is_multiple_of(2).then_some(&value[..]);
            assert_eq!(all.get(&number.to_be_bytes()), expected);
        }
        assert_eq!(all.iter().count(), 1999);
    }
}
