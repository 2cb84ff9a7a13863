//! A log that remembers all appended records, for comparison after recovery.

use std::io;
use std::path::Path;
use std::sync::Arc;
use tandem_lock::{Mutex, order};
use tandem_merge::record::{encode_plain, peek};
use tandem_merge::{Origin, OriginIndex, Origins, VersionVector};
use tandem_proto::{Epoch, ServerId};
use tandem_sim::disk::SimDisk;
use tandem_store::Lsn;
use tandem_store::disk::Disk;
use tandem_store::log::{
    Class, Corruption, Frame, Known, Log, LogError, LogOptions, Recovered, SegmentHead, Tail, scan,
};

pub(crate) const DIRECTORY: &str = "log";

/// A minimal [`Tail`]: a frame, with the origins and version vector for its segment heads.
pub(crate) struct MinimalTail {
    frame: Frame,
    pub(crate) origins: Origins,
    pub(crate) vv: VersionVector,
}

impl Tail for MinimalTail {
    fn frame(&mut self) -> &mut Frame {
        &mut self.frame
    }
}

/// An appended record and its end LSN.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Appended {
    pub(crate) bytes: Vec<u8>,
    pub(crate) end: Lsn,
}

impl Appended {
    pub(crate) fn origin(&self) -> OriginIndex {
        peek(&self.bytes).unwrap().0
    }
}

/// Damage found when opening a subject.
pub(crate) struct FoundDamage {
    pub(crate) corruptions: Vec<Corruption>,
    pub(crate) torn_bytes: u64,
}

pub(crate) struct RememberingLog {
    pub(crate) disk: SimDisk,
    pub(crate) log: Arc<Log>,
    pub(crate) tail: Mutex<MinimalTail, order::Commit>,
    pub(crate) appended: Vec<Appended>,
    pub(crate) recovered: FoundDamage,
    sequences: Vec<u64>,
}

pub(crate) fn origin(number: u32) -> Origin {
    Origin {
        server_id: ServerId(number + 1),
        epoch: Epoch::FIRST,
        incarnation: u64::from(number) * 77 + 5,
    }
}

/// The path of a segment.
pub(crate) fn segment(number: u64) -> std::path::PathBuf {
    Path::new(DIRECTORY).join(format!("log.{number:010}"))
}

/// Returns the entries and the result of a scan that starts at `from`.
pub(crate) fn read_back(disk: &SimDisk, from: Lsn) -> io::Result<(Vec<Appended>, Recovered)> {
    let known = Known {
        from,
        ..Known::default()
    };
    read_through(&(Arc::new(disk.clone()) as Arc<dyn Disk>), known)
}

/// Like [`read_back`], for any disk.
pub(crate) fn read_through(
    disk: &Arc<dyn Disk>,
    known: Known,
) -> io::Result<(Vec<Appended>, Recovered)> {
    let first = SegmentHead {
        number: 1,
        base: Lsn::ZERO,
        origins: Origins::default(),
        vv: VersionVector::new(),
    };
    let mut found = Vec::new();
    let recovered = scan(
        disk,
        Path::new(DIRECTORY),
        known,
        &first,
        &first,
        |entry, origins| {
            if entry.class == Class::Head {
                return Ok(());
            }
            let (index, _) = peek(entry.payload).unwrap();
            assert_eq!(
                origins.origin(index),
                Some(origin(index.0)),
                "an origin keeps its number"
            );
            found.push(Appended {
                bytes: entry.payload.to_vec(),
                end: entry.end,
            });
            Ok(())
        },
    )?;
    Ok((found, recovered))
}

impl RememberingLog {
    /// Opens or creates the log on this disk.
    pub(crate) fn open(disk: &SimDisk, segment_bytes: u64) -> Self {
        Self::open_from(disk, segment_bytes, Lsn::ZERO)
    }

    /// Like [`open`](Self::open), with a checkpoint at LSN `from`.
    pub(crate) fn open_from(disk: &SimDisk, segment_bytes: u64, from: Lsn) -> Self {
        let (appended, recovered) = read_back(disk, from).unwrap();
        let options = LogOptions { segment_bytes };
        let frame = Frame::resume(&recovered, options);
        let found = FoundDamage {
            corruptions: recovered.corruptions.clone(),
            torn_bytes: recovered.torn_bytes,
        };
        let origins = recovered.announced.clone();
        let log = Log::new(Arc::new(disk.clone()), DIRECTORY.into(), recovered);
        let (mut vv, mut sequences) = (VersionVector::new(), vec![0; 8]);
        for one in &appended {
            let (index, sequence) = peek(&one.bytes).unwrap();
            vv.raise(index, sequence);
            sequences[index.at()] = sequence;
        }
        Self {
            disk: disk.clone(),
            log: Arc::new(log),
            tail: Mutex::new(MinimalTail { frame, origins, vv }),
            appended,
            recovered: found,
            sequences,
        }
    }

    /// Appends a record of this origin with `length` bytes after its header.
    pub(crate) fn append(&mut self, number: u32, length: usize) {
        let mut tail = self.tail.lock();
        let tail = &mut *tail;
        while tail.origins.len() <= number as usize {
            tail.origins.intern(origin(tail.origins.len() as u32));
        }
        let index = OriginIndex(number);
        let sequence = self.sequences[index.at()] + 1;
        self.sequences[index.at()] = sequence;
        let mut header = Vec::new();
        encode_plain(index, sequence, sequence << 16, &mut header);
        let body: Vec<u8> = (0..length)
            .map(|at| (at as u64 * 31 + sequence * 7 + 1) as u8)
            .collect();
        let end = tail.frame.append([&header, &body], &tail.origins, &tail.vv);
        tail.vv.raise(index, sequence);
        self.appended.push(Appended {
            bytes: [header, body].concat(),
            end,
        });
    }

    pub(crate) fn head(&self) -> Lsn {
        self.tail.lock().frame.head()
    }

    pub(crate) fn flush(&self) -> Result<(), LogError> {
        let head = self.head();
        self.log.flush(head, &self.tail)
    }

    pub(crate) fn sync(&self) -> Lsn {
        self.flush().unwrap();
        self.log.sync().unwrap()
    }

    /// Asserts that a recovery finds exactly the appended records, and neither damage nor a torn tail.
    #[track_caller]
    pub(crate) fn assert_intact(&self, case: &str) {
        let (found, recovered) = read_back(&self.disk, Lsn::ZERO).unwrap();
        assert_eq!(found, self.appended, "{case}");
        assert_eq!(recovered.corruptions, [], "{case}");
        assert_eq!(recovered.torn_bytes, 0, "{case}");
    }

    /// Returns the bytes of each appended record.
    pub(crate) fn records(&self) -> Vec<Vec<u8>> {
        self.appended.iter().map(|one| one.bytes.clone()).collect()
    }

    /// Counts the records that end at or before this LSN.
    pub(crate) fn count_upto(&self, lsn: Lsn) -> usize {
        self.appended.iter().filter(|one| one.end <= lsn).count()
    }
}
