//! Keys of quorum mode.

use super::Change::{AtRunTime, AtStart};
use super::{Key, Read, key};
use crate::Address;
use crate::value::{self, Expected};
use std::collections::BTreeSet;
use std::time::Duration;

pub(super) static KEYS: &[Key] = &[
    key!(
        "sync-voters",
        AtStart,
        Words,
        |c, v| c.sync_voters = voters(v)?,
        |c| show(&c.sync_voters)
    ),
    key!(
        "quorum-timeout",
        AtRunTime,
        One,
        |c, v| c.quorum_timeout = timeout(v, 500)?,
        |c| c.quorum_timeout.unwrap_or_default().as_millis().to_string()
    ),
    key!(
        "election-timeout",
        AtRunTime,
        One,
        |c, v| c.election_timeout = timeout(v, 300)?,
        |c| c
            .election_timeout
            .unwrap_or_default()
            .as_millis()
            .to_string()
    ),
];

fn timeout(word: &str, ms_min: u64) -> Result<Option<Duration>, Expected> {
    if word == "0" {
        return Ok(None);
    }
    let ms =
        value::number(word, ms_min..=600_000).map_err(|expected| format!("{expected}, or 0"))?;
    Ok(Some(Duration::from_millis(ms)))
}

fn show(voters: &[Address]) -> String {
    let words: Vec<String> = voters.iter().map(|it| format!("{it:#}")).collect();
    words.join(" ")
}

fn voters(words: &[&str]) -> Result<Vec<Address>, Expected> {
    let words = words.iter().flat_map(|word| word.split_whitespace());
    let voters: Option<Vec<Address>> = words.map(|word| value::address(&[word]).ok()?).collect();
    let is_valid = |all: &Vec<Address>| {
        all.len() != 1 && all.iter().collect::<BTreeSet<_>>().len() == all.len()
    };
    let expected =
        "HOST:PORT of each instance of the group, including this one: two or more, and each once";
    voters.filter(is_valid).ok_or_else(|| expected.to_owned())
}
