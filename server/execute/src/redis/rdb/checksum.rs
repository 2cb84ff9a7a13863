//! The CRC-64 of Redis' dumps.

use crc::{CRC_64_REDIS, Crc, Table};

static CRC: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// Continues a checksum over more bytes.
pub(crate) fn crc64(sum: u64, bytes: &[u8]) -> u64 {
    // The algorithm reflects its result, but not its initial value.
    let mut digest = CRC.digest_with_initial(sum.reverse_bits());
    digest.update(bytes);
    digest.finalize()
}

#[test]
fn the_checksum_is_that_of_redis() {
    assert_eq!(crc64(0, b"123456789"), 0xe9c6_d914_c4b8_d9ca);
    assert_eq!(crc64(crc64(0, b"1234"), b"56789"), crc64(0, b"123456789"));
    assert_eq!(crc64(0, b""), 0);
}
