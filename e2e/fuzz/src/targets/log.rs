//! Recovery of log segments. Records must come in order, a second recovery must find the same ones, and the reader that
//! serves replicas must agree with recovery about an undamaged log.
//!
//! An input is a list of instructions that write segment files, so that a short input can span several blocks:
//!
//! ```text
//! input       = LSN known to be durable u16 | instruction ...
//! instruction = operation u8 | fragment kind u8 | length u8 | payload
//! ```

use crate::keyspace::{Keyspace, encoded};
use std::io;
use std::path::Path;
use std::sync::Arc;
use tandem_merge::record::encode_plain;
use tandem_merge::{Origin, OriginIndex, Origins, VersionVector};
use tandem_proto::{Epoch, ServerId};
use tandem_sim::disk::SimDisk;
use tandem_store::Lsn;
use tandem_store::disk::Disk;
use tandem_store::log::{BLOCK_BYTES, Class, Known, Log, LogReader, Recovered, SegmentHead, scan};

const DIRECTORY: &str = "log";
const FRAGMENT_HEADER_BYTES: usize = 7;
/// Size of all segments from which on further instructions are ignored.
const LOG_BYTES_MAX: usize = 4 * BLOCK_BYTES;

/// Appends a fragment with a valid checksum. Unassigned operations do the same.
const FRAGMENT: u8 = 0;
/// Starts the next segment with a fragment.
const NEXT_SEGMENT: u8 = 1;
/// Appends the payload without a header.
const RAW: u8 = 2;
/// Appends a fragment that is padded to the end of its block. The high nibble is the number of bytes to leave free.
const FILL_BLOCK: u8 = 3;

/// The start, end and payload of a record.
type Record = (Lsn, Lsn, Vec<u8>);

pub(super) fn check(input: &[u8]) -> bool {
    let Some((durable, instructions)) = input.split_first_chunk() else {
        return false;
    };
    let known = Known {
        durable: Lsn(u16::from_le_bytes(*durable).into()),
        ..Known::default()
    };
    let disk = SimDisk::default();
    let segments = segments(instructions);
    for (segment, number) in segments.iter().zip(1..) {
        let path = Path::new(DIRECTORY).join(format!("log.{number:010}"));
        disk.put(&path, segment.clone());
    }
    let disk: Arc<dyn Disk> = Arc::new(disk);
    let Ok((records, recovered)) = recover(&disk, known) else {
        return false;
    };
    let is_ordered = records.is_sorted_by(|(_, end, _), (start, ..)| end <= start);
    assert!(is_ordered, "records overlap");
    let (again, repaired) = recover(&disk, known).unwrap();
    assert_eq!(again, records);
    assert_eq!(repaired.torn_bytes, 0, "the tail is cut a second time");
    assert_eq!(repaired.position, recovered.position);

    let is_undamaged = recovered.corruptions.is_empty();
    let end = recovered.base + recovered.position.offset;
    let log = Arc::new(Log::new(disk, DIRECTORY.into(), recovered));
    let mut shipped = Vec::new();
    if let Ok(mut reader) = LogReader::open(log, Lsn::ZERO) {
        while let Ok(Some(entry)) = reader.next(end) {
            if entry.class == Class::Record {
                shipped.push((entry.start, entry.end, entry.payload.to_vec()));
            }
        }
    }
    if is_undamaged {
        assert_eq!(shipped, records);
    }
    !records.is_empty()
}

fn recover(disk: &Arc<dyn Disk>, known: Known) -> io::Result<(Vec<Record>, Recovered)> {
    let (directory, first) = (Path::new(DIRECTORY), head(1, 0, Origins::default()));
    let mut records = Vec::new();
    let recovered = scan(disk, directory, known, &first, &first, |entry, _| {
        if entry.class == Class::Record {
            records.push((entry.start, entry.end, entry.payload.to_vec()));
        }
        Ok(())
    })?;
    Ok((records, recovered))
}

fn head(number: u64, base: u64, origins: Origins) -> SegmentHead {
    SegmentHead {
        number,
        base: Lsn(base),
        origins,
        vv: VersionVector::new(),
    }
}

/// Executes the instructions, and returns the contents of the segments.
fn segments(mut instructions: &[u8]) -> Vec<Vec<u8>> {
    let (mut closed, mut segment) = (Vec::<Vec<u8>>::new(), Vec::new());
    while let Some((&[operation, kind, length], rest)) = instructions.split_first_chunk()
        && closed.iter().map(Vec::len).sum::<usize>() + segment.len() < LOG_BYTES_MAX
    {
        let payload;
        (payload, instructions) = rest.split_at(rest.len().min(length.into()));
        let mut payload = payload.to_vec();
        match operation & 0x0f {
            NEXT_SEGMENT => closed.push(std::mem::take(&mut segment)),
            RAW => {
                segment.append(&mut payload);
                continue;
            }
            FILL_BLOCK => {
                let room = BLOCK_BYTES - segment.len() % BLOCK_BYTES;
                let reserved = FRAGMENT_HEADER_BYTES + usize::from(operation >> 4);
                payload.resize(room.saturating_sub(reserved), b'x');
            }
            _ => {}
        }
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&[kind]), &payload);
        segment.extend(checksum.to_le_bytes());
        segment.extend((payload.len() as u16).to_le_bytes());
        segment.push(kind);
        segment.append(&mut payload);
    }
    closed.push(segment);
    closed
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let step = |operation, kind, payload: &[u8]| {
        [&[operation, kind, payload.len() as u8], payload].concat()
    };
    let origins = Keyspace::new().origins;
    let origin = Origin {
        server_id: ServerId(3),
        epoch: Epoch(1),
        incarnation: 1,
    };
    let record = encoded(|out| encode_plain(OriginIndex(2), 1, 1 << 40, out));
    // The kinds of fragments are described in `server/store/src/log/format.rs`.
    let start = [
        step(FRAGMENT, 0x21, &head(1, 0, origins.clone()).encode()),
        step(FRAGMENT, 0x31, &encoded(|out| origin.encode(out))),
        step(FRAGMENT, 0x11, &record),
    ]
    .concat();
    let end = segments(&start)[0].len() as u64;
    let (whole, garbage) = (step(FRAGMENT, 0x11, &record), step(RAW, 0, b"garbage"));
    let sync_point = step(FRAGMENT, 0x41, &(end + 7).to_le_bytes());
    let next = step(NEXT_SEGMENT, 0x21, &head(2, end, origins).encode());
    let (first, last) = (step(FILL_BLOCK, 0x12, &record), step(FRAGMENT, 0x14, b"z"));
    let endings: [&[&[u8]]; 5] = [
        &[],
        &[&garbage],
        &[&garbage, &whole, &sync_point],
        &[&next, &whole, &sync_point],
        &[&first, &last, &whole],
    ];
    let seed = |ending: &[&[u8]]| [&[0, 0], &start[..], &ending.concat()].concat();
    endings.map(seed).into()
}
