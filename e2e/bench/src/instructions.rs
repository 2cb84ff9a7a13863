//! Instructions per operation, counted by callgrind. Unlike times, they hardly depend on the load of the machine.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::commands::{HSET, LPUSH, RPUSH, SADD, SET, XADD, ZADD};
use super::request::Order;
use super::server::Server;
use super::settings::{InstructionSettings, Settings};
use super::table::{Better, Row, Table};
use super::work::{APPLICATIONS, Work};

/// Base number of operations that are counted. As many run before, uncounted.
const OPERATIONS: u64 = 5_000;

const COMMANDS: [(&str, Work); 7] = [
    ("SET", Work::Commands(SET, 16)),
    ("HSET", Work::Commands(HSET, 16)),
    ("SADD", Work::Commands(SADD, 16)),
    ("ZADD", Work::Commands(ZADD, 16)),
    ("LPUSH", Work::Commands(LPUSH, 16)),
    ("RPUSH of 10", Work::Commands(RPUSH, 16)),
    ("XADD", Work::Commands(XADD, 16)),
];

/// Counts each operation, and compares it with the file.
pub fn run(settings: &Settings, options: &InstructionSettings, table: &mut Table) -> Result<()> {
    let file = &options.file;
    let text = std::fs::read_to_string(file)
        .with_context(|| format!("failed to read `{}`", file.display()))?;
    let mut known = parse(&text)?;
    let all = APPLICATIONS.into_iter().chain(COMMANDS);
    for (name, work) in all.filter(|(name, _)| settings.wants_row(name)) {
        let counted = count(settings, work)?;
        let measure = format!("{name}, instructions");
        match known.insert(name, counted) {
            Some(before) => table.add(&Row {
                pairs: vec![(before as f64, counted as f64)],
                ..Row::new(measure, Better::Lower)
            }),
            None => table.add_own(&[measure], &[Ok(vec![counted as f64])]),
        }
    }
    if options.save {
        let mut text = String::new();
        for (name, count) in known {
            writeln!(text, "{count:>7} {name}")?;
        }
        std::fs::write(file, text)
            .with_context(|| format!("failed to write `{}`", file.display()))?;
    }
    Ok(())
}

fn parse(text: &str) -> Result<BTreeMap<&str, u64>> {
    let lines = text.lines().map(|line| {
        let parts = line.trim().split_once(' ');
        let entry = parts.and_then(|(count, name)| Some((name, count.parse().ok()?)));
        entry.with_context(|| format!("`{line}` is not a count followed by a name"))
    });
    lines.collect()
}

fn count(settings: &Settings, work: Work) -> Result<u64> {
    let wrapper = [
        "valgrind",
        "--tool=callgrind",
        "--instr-atstart=no",
        "--callgrind-out-file=counts",
    ];
    let server = Server::start_under(settings, &wrapper)?;
    let tell = |words: &[&str]| {
        let mut vgdb = Command::new("vgdb");
        let output = vgdb
            .arg(format!("--pid={}", server.id()))
            .args(words)
            .output();
        let output = output.context("failed to run vgdb, which is a part of valgrind")?;
        ensure!(
            output.status.success(),
            "vgdb failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    };
    let count = work.scaled(OPERATIONS);
    // The second load finds some of the keys and elements of the first.
    work.run(settings, &server, Order::random(count, 1), count)?;
    tell(&["instrumentation", "on"])?;
    work.run(settings, &server, Order::random(count, 2), count)?;
    tell(&["dump"])?;
    let counts = std::fs::read_to_string(server.directory().join("counts.1"))?;
    let total = counts
        .lines()
        .find_map(|line| line.strip_prefix("totals: ")?.parse::<u64>().ok());
    Ok(total.context("callgrind wrote no total")? / count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_a_count_for_each_operation() {
        let known = parse(include_str!("../instructions.txt")).unwrap();
        let mut names: Vec<_> = APPLICATIONS
            .iter()
            .chain(&COMMANDS)
            .map(|(name, _)| *name)
            .collect();
        names.sort_unstable();
        assert_eq!(known.into_keys().collect::<Vec<_>>(), names);
    }
}
