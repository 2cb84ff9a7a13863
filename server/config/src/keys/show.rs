//! Formatters of values for `CONFIG GET`. Their results can be parsed again.

use crate::{Address, OutputBufferLimits, Secret};
use std::path::PathBuf;
use std::time::Duration;

/// Formats the limits with the class names that tools expect.
pub(super) fn output_limits(limits: &OutputBufferLimits) -> String {
    let classes = [
        ("normal", limits.normal),
        ("slave", limits.replica),
        ("pubsub", limits.pubsub),
    ];
    join(&classes.map(|(class, limit)| {
        let (hard, soft) = (limit.hard_bytes, limit.soft_bytes);
        format!("{class} {hard} {soft} {}", seconds(limit.soft_duration))
    }))
}

pub(super) fn address(address: Option<&Address>) -> String {
    address.map_or_default(|Address { host, port }| format!("{host} {port}"))
}

pub(super) fn join(values: &[impl ToString]) -> String {
    values
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(" ")
}

pub(super) fn exposed(secret: Option<&Secret>) -> String {
    secret.map_or_default(|secret| secret.expose().to_owned())
}

pub(super) fn path(path: Option<&PathBuf>) -> String {
    path.map_or_default(|path| path.display().to_string())
}

pub(super) fn seconds(duration: Duration) -> String {
    duration.as_secs().to_string()
}

pub(super) fn seconds_or_never(duration: Option<Duration>) -> String {
    seconds(duration.unwrap_or_default())
}

pub(super) fn seconds_or_forever(duration: Option<Duration>) -> String {
    duration.map_or_else(|| "forever".to_owned(), seconds)
}

pub(super) fn yes_no(value: bool) -> String {
    if value { "yes" } else { "no" }.to_owned()
}

pub(super) fn word<T: Copy + PartialEq>(words: &[(&'static str, T)], value: T) -> String {
    let word = words
        .iter()
        .find(|(_, listed)| *listed == value)
        .map(|(word, _)| *word);
    word.unwrap_or_default().to_owned()
}

pub(super) fn rw_port(port: Option<u16>) -> String {
    match port {
        Some(0) => "auto".to_owned(),
        port => port.unwrap_or(0).to_string(),
    }
}
