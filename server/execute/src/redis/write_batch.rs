//! Finds the names of the keys in a write batch of `RocksDB`, as Kvrocks' `POLLUPDATES` returns it.
//!
//! The format `RESP` of that command would need no decoding, but it can crash Kvrocks 2.14.
//!
//! ```text
//! batch          sequence: 8 bytes | count: 4 bytes | record...
//! record         tag | [column family: varint] | key | [value]         strings begin with a varint length
//! metadata key   namespace length: 1 byte | namespace | name
//! element key    namespace length: 1 byte | namespace | name length: 4 bytes | name | ...
//! ```

const HEADER_BYTES: usize = 12;

// Column families of Kvrocks.
const ELEMENTS: usize = 0;
const METADATA: usize = 1;
const SCORES: usize = 2;
const MESSAGES: usize = 3;
const SCRIPTS: usize = 4;
const STREAMS: usize = 5;
const SEARCH: usize = 6;

/// Returns the keys that a batch in hexadecimal digits changes, in any namespace. Returns `None` if it may change
/// others too: for a flush, and for a record that is not understood.
pub fn changed_keys(digits: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut input = Digits(digits);
    input.take(HEADER_BYTES)?;
    let mut keys = Vec::new();
    while !input.0.is_empty() {
        let (family, has_value) = match input.byte()? {
            // Delete and single delete, put and merge; then the same with a column family.
            0 | 7 => (ELEMENTS, false),
            1 | 2 => (ELEMENTS, true),
            4 | 8 => (input.varint()?, false),
            5 | 6 => (input.varint()?, true),
            // An annotation.
            3 => {
                input.string()?;
                continue;
            }
            _ => return None,
        };
        let mut key = input.string()?;
        if has_value {
            input.string()?;
        }
        match family {
            MESSAGES | SCRIPTS | SEARCH => continue,
            ELEMENTS | METADATA | SCORES | STREAMS => {}
            _ => return None,
        }
        let namespace_length = key.byte()?;
        key.take(namespace_length.into())?;
        if family != METADATA {
            let length = u32::from_be_bytes(key.take(4)?.bytes()?.try_into().ok()?);
            key = key.take(length as usize)?;
        }
        keys.push(key.bytes()?);
    }
    Some(keys)
}

/// Bytes of two digits each. Values are skipped without being decoded.
struct Digits<'d>(&'d [u8]);

impl Digits<'_> {
    fn take(&mut self, bytes: usize) -> Option<Self> {
        self.0.split_off(..bytes.checked_mul(2)?).map(Self)
    }

    fn byte(&mut self) -> Option<u8> {
        u8::from_str_radix(str::from_utf8(self.take(1)?.0).ok()?, 16).ok()
    }

    fn bytes(mut self) -> Option<Vec<u8>> {
        (0..self.0.len() / 2).map(|_| self.byte()).collect()
    }

    fn varint(&mut self) -> Option<usize> {
        let mut number = 0;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.byte()?;
            number |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    fn string(&mut self) -> Option<Self> {
        let length = self.varint()?;
        self.take(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `SETBIT b 100 1` on Kvrocks 2.14.
    const SETBIT: &[u8] = b"020000000000000002000000030736203920313030011A0B5F5F6E616D6573706163650000000162\
        331DE49C0520193C300D0000000000000000000000001005010D0B5F5F6E616D6573706163656219860000000000000000\
        331DE49C0520193C000000000000000D";

    #[test]
    fn elements_and_metadata_name_their_key() {
        assert_eq!(changed_keys(SETBIT), Some(vec![b"b".to_vec(); 2]));
    }

    #[test]
    fn a_flush_or_a_cut_record_may_change_any_key() {
        let flush =
            b"1600000000000000010000000E010C0B5F5F6E616D6573706163650C0B5F5F6E616D657370616366";
        assert_eq!(changed_keys(flush), None);
        assert_eq!(changed_keys(&SETBIT[..SETBIT.len() - 1]), None);
    }
}
