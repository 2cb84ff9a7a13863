//! The list of targets, and the check that applies to all of them.

mod archive;
mod captures;
mod config;
mod foreign;
mod link;
mod log;
mod lua;
mod modules;
mod pages;
mod rdb;
mod record;
mod resp;
mod shards;

use crate::allocator::with_peak_bytes;
use std::fs;
use std::path::{Path, PathBuf};

/// Most heap memory that a target may use for an input of a few KiB.
const HEAP_BYTES_MAX: usize = 32 << 20;

/// A parser with its checks and seeds.
#[derive(Debug)]
pub struct Target {
    /// Name on the command line, and of its directory in `corpus/`.
    pub name: &'static str,
    /// Returns valid inputs from which a fuzzer can start.
    pub seeds: fn() -> Vec<Vec<u8>>,
    check: fn(&[u8]) -> bool,
}

/// All targets.
pub const TARGETS: &[Target] = &[
    Target::new("resp", resp::check, resp::seeds),
    Target::new("config", config::check, config::seeds),
    Target::new("rdb", rdb::check, rdb::seeds),
    Target::new("link", link::check, link::seeds),
    Target::new("log", log::check, log::seeds),
    Target::new("record", record::check, record::seeds),
    Target::new("pages", pages::check, pages::seeds),
    Target::new("archive", archive::check, archive::seeds),
    Target::new("map", shards::check, shards::seeds),
    Target::new("aof", foreign::check_aof, foreign::aof_seeds),
    Target::new(
        "kvrocks",
        foreign::check_write_batch,
        foreign::write_batch_seeds,
    ),
    Target::new("jsonpath", modules::check_path, modules::path_seeds),
    Target::new(
        "bloom",
        modules::check_filter_header,
        modules::filter_header_seeds,
    ),
    Target::new("cjson", lua::check_cjson, lua::cjson_seeds),
    Target::new("cmsgpack", lua::check_cmsgpack, lua::cmsgpack_seeds),
    Target::new("captures", captures::check, captures::seeds),
];

impl Target {
    const fn new(
        name: &'static str,
        check: fn(&[u8]) -> bool,
        seeds: fn() -> Vec<Vec<u8>>,
    ) -> Self {
        Self { name, seeds, check }
    }

    /// Parses an input and checks the result. Returns whether the parser accepted the input.
    ///
    /// # Panics
    /// If the input reveals a fault.
    pub fn run(&self, input: &[u8]) -> bool {
        let (is_accepted, peak_bytes) = with_peak_bytes(|| (self.check)(input));
        assert!(
            peak_bytes <= HEAP_BYTES_MAX,
            "an input of {} bytes took {peak_bytes} bytes of memory",
            input.len()
        );
        is_accepted
    }

    /// Reads the inputs in `corpus/`, each of which once revealed a fault.
    pub fn regressions(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus");
        let directory = corpus.join(self.name);
        if !directory.exists() {
            return Vec::new();
        }
        let entries = fs::read_dir(directory).unwrap();
        let paths = entries.map(|entry| entry.unwrap().path());
        let read = |path: PathBuf| (path.clone(), fs::read(path).unwrap());
        paths.map(read).collect()
    }
}
