//! The logs of other servers: append-only files, and the write batches of Kvrocks.

use tandem_execute::aof::{Commands, Logged};
use tandem_execute::write_batch::changed_keys;
use tandem_proto::value::encode_command;

/// Commands must lie in order inside the file, and survive a round trip.
pub(super) fn check_aof(input: &[u8]) -> bool {
    let (mut commands, mut next) = (Commands::new(input, 0), 0);
    loop {
        let Logged { at, words } = match commands.next_command() {
            Ok(Some(command)) => command,
            end => return end.is_ok(),
        };
        assert!(at >= next && input[at as usize] == b'*');
        next = at + 1;
        let again = Commands::new(&encode_command(&words)[..], 0).next_command();
        assert_eq!(again.unwrap(), Some(Logged { at: 0, words }));
    }
}

pub(super) fn aof_seeds() -> Vec<Vec<u8>> {
    let [select, set] = [&["SELECT", "0"][..], &["SET", "k", "a\r\nb"]].map(encode_command);
    vec![[&select[..], b"#TS:1700000000\r\n", &set].concat(), set]
}

/// The input is a batch before its conversion to digits. Every key must be a part of it.
pub(super) fn check_write_batch(input: &[u8]) -> bool {
    drop(changed_keys(input));
    let digit = |value: u8| b"0123456789ABCDEF"[usize::from(value)];
    let digits: Vec<u8> = input
        .iter()
        .flat_map(|byte| [digit(byte >> 4), digit(byte & 15)])
        .collect();
    let keys = changed_keys(&digits);
    for key in keys.iter().flatten().filter(|key| !key.is_empty()) {
        assert!(input.windows(key.len()).any(|part| part == key));
    }
    keys.is_some()
}

pub(super) fn write_batch_seeds() -> Vec<Vec<u8>> {
    // An annotation, a field of a hash, and the deletion of a key.
    let records: [&[u8]; 3] = [
        b"\x03\x012",
        b"\x01\x09\x01n\0\0\0\x01kxy\x01v",
        b"\x04\x01\x03\x01nk",
    ];
    vec![[&[0; 12][..], &records.concat()].concat()]
}
