//! The cost of single elements in hashes and sorted sets that are only on the disk.

use std::fs::read_to_string;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use tandem_e2e::story::{Server, Story};

use crate::stage::noise;

const ELEMENT_BYTES: usize = 110;
/// Number of elements in each command of a load.
const BATCH: usize = 300;
const CHANGES: usize = 200;

/// Returns a server with `count` collections of `len` elements each, none of which is in memory. The scores of a sorted
/// set are its ranks.
pub(super) fn cold_server(command: &str, count: usize, len: usize) -> Result<Server> {
    let mut server = Server::start(&[
        ("scrub-rate", "0"),
        ("io-threads", "1"),
        // The ring would add a block for each write.
        ("appendfsync", "everysec"),
    ])?;
    let mut connection = server.instance().connect()?;
    for key in 0..count {
        for first in (0..len).step_by(BATCH) {
            let mut write = redis::cmd(command);
            write.arg(key);
            for number in first..first + BATCH {
                write.arg(number).arg(noise(ELEMENT_BYTES));
            }
            write.exec(&mut connection)?;
        }
    }
    server.instance().ask::<()>(&["SAVE"])?;
    server.restart()?;
    Ok(server)
}

/// Runs a command for each of some numbers, and a checkpoint. Returns the bytes that one has read and written.
fn cost(server: &Server, words: impl Fn(usize) -> Vec<String>) -> Result<(u64, u64)> {
    let before = transferred(server)?;
    let mut connection = server.instance().connect()?;
    for number in 0..CHANGES {
        let words = words(number);
        redis::cmd(&words[0])
            .arg(&words[1..])
            .exec(&mut connection)?;
    }
    server.instance().ask::<()>(&["SAVE"])?;
    let after = transferred(server)?;
    let each = |now: u64, before: u64| now.saturating_sub(before) / CHANGES as u64;
    Ok((each(after.0, before.0), each(after.1, before.1)))
}

/// Returns the bytes that a server has read and written. It leaves out the samples that compaction reads after a start.
fn transferred(server: &Server) -> Result<(u64, u64)> {
    let count = |task: &Path, name| -> Result<u64> {
        let text = read_to_string(task.join("io"))?;
        let number = text.lines().find_map(|line| line.strip_prefix(name));
        Ok(number.unwrap_or_default().parse()?)
    };
    let process = PathBuf::from(format!("/proc/{}", server.id()));
    let mut read = count(&process, "rchar: ")?;
    for task in std::fs::read_dir(process.join("task"))? {
        let task = task?.path();
        if read_to_string(task.join("comm")).is_ok_and(|it| it.starts_with("tandem-compact")) {
            read = read.saturating_sub(count(&task, "rchar: ")?);
        }
    }
    Ok((read, count(&process, "wchar: ")?))
}

fn words(text: &str) -> Vec<String> {
    text.split(' ').map(str::to_owned).collect()
}

#[test]
fn a_field_costs_the_same_in_a_hash_of_any_size() -> Result<()> {
    let _story = Story::begin();
    for (count, len) in [(CHANGES, BATCH), (1, CHANGES * BATCH)] {
        let server = cold_server("HSET", count, len)?;
        let field = |number: usize| format!("{} {}", number % count, number * 293 % len);
        let (read, _) = cost(&server, |number| words(&format!("HGET {}", field(number))))?;
        ensure!(read < 10_000, "HGET reads {read} bytes of {len} fields");
        let set = |number| words(&format!("HSET {} {}", field(number), noise(ELEMENT_BYTES)));
        let (_, written) = cost(&server, set)?;
        ensure!(
            written < 4_096,
            "HSET writes {written} bytes of {len} fields"
        );
    }
    Ok(())
}

#[test]
fn a_sorted_set_is_searched_and_changed_along_single_paths() -> Result<()> {
    let _story = Story::begin();
    let server = cold_server("ZADD", CHANGES, BATCH)?;
    let (read, _) = cost(&server, |key| {
        words(&format!("ZRANGEBYSCORE {key} {key} {key}"))
    })?;
    ensure!(read < 12_000, "ZRANGEBYSCORE reads {read} bytes");
    let (_, written) = cost(&server, |key| {
        words(&format!("ZADD {key} 150.5 {}", noise(ELEMENT_BYTES)))
    })?;
    ensure!(written < 4_096, "ZADD writes {written} bytes");
    Ok(())
}
