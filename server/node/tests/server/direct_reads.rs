//! Keys that are only on the disk, read past the page cache or through it.

use std::fs::File;
use std::path::Path;

use rustix::fs::{Advice, fadvise};

use crate::support::{Site, bulk, until};

const KEYS: usize = 4_000;
const PIPELINE: usize = 40;

fn value_of(key: usize) -> String {
    let mut random = fastrand::Rng::with_seed(key as u64);
    (0..1000).map(|_| random.alphanumeric()).collect()
}

fn empty_page_cache(path: &Path) {
    if let Ok(entries) = std::fs::read_dir(path) {
        entries
            .flatten()
            .for_each(|it| empty_page_cache(&it.path()));
    } else if let Ok(file) = File::open(path) {
        fadvise(&file, 0, None, Advice::DontNeed).expect("an open file");
    }
}

/// Reads all keys after a restart, each pipeline with an empty page cache. Returns the numbers of direct and of threaded
/// lookups.
fn read_cold_keys(setting: &str, method: &str) -> [u64; 2] {
    // The usual temporary directory may be in memory.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let mut site = Site::prepare(&["--direct-reads", setting, "--scrub-rate", "0"]);
    site.configure(&["--dir", directory.path().to_str().expect("a plain path")]);
    site.begin();
    let mut client = site.client();
    for key in 0..KEYS {
        client.ok(&["SET", &key.to_string(), &value_of(key)]);
    }
    client.ok(&["SAVE"]);
    site.restart();
    let mut client = site.client();
    until("the setting is applied", || {
        client.info("persistence", "disk_read_method").as_deref() == Some(method)
    });
    for first in (0..KEYS).step_by(PIPELINE) {
        empty_page_cache(directory.path());
        for key in first..first + PIPELINE {
            client.ask(&["GET", &key.to_string()]);
        }
        for key in first..first + PIPELINE {
            assert_eq!(client.reply(), bulk(&value_of(key)));
        }
    }
    ["disk_lookups_direct", "disk_lookups_threaded"].map(|name| site.number("persistence", name))
}

#[test]
#[ignore = "long"]
fn the_io_thread_reads_cold_keys_itself_if_the_page_cache_is_bypassed() {
    let [direct, _] = read_cold_keys("yes", "direct");
    assert!(direct > 100, "{direct} lookups");
}

#[test]
#[ignore = "long"]
fn other_threads_read_data_that_fits_into_the_page_cache() {
    let [direct, threaded] = read_cold_keys("auto", "threads");
    assert!(threaded > 100, "{threaded} lookups");
    assert_eq!(direct, 0);
}
