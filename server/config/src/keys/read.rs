//! Parsers that only one key needs.

use tandem_proto::Contact;

use crate::value::{self, Expected};
use crate::{OutputBufferLimit, OutputBufferLimits};
use std::path::PathBuf;

pub(super) fn path(text: &str) -> Option<PathBuf> {
    (!text.is_empty()).then(|| PathBuf::from(text))
}

/// Parses groups of `CLASS HARD SOFT SECONDS`. Classes that are not named keep their limits.
pub(super) fn output_limits(
    limits: &mut OutputBufferLimits,
    words: &[&str],
) -> Result<(), Expected> {
    let expected = "CLASS HARD SOFT SECONDS, such as `replica 256mb 64mb 60`, \
                    where CLASS is normal, replica or pubsub";
    let mut read = *limits;
    let (groups, []) = words.as_chunks::<4>() else {
        return Err(expected.to_owned());
    };
    for [class, hard, soft, seconds] in groups {
        let limit = OutputBufferLimit {
            hard_bytes: value::size(hard, 0..=u64::MAX).map_err(|_| expected)?,
            soft_bytes: value::size(soft, 0..=u64::MAX).map_err(|_| expected)?,
            soft_duration: value::seconds(seconds, 0..=value::SECONDS_MAX).map_err(|_| expected)?,
        };
        match class.to_ascii_lowercase().as_str() {
            "normal" => read.normal = limit,
            "replica" | "slave" => read.replica = limit,
            "pubsub" => read.pubsub = limit,
            _ => return Err(expected.to_owned()),
        }
    }
    if groups.is_empty() {
        return Err(expected.to_owned());
    }
    *limits = read;
    Ok(())
}

/// Parses a port, `0` for none, or `auto` for one that the system chooses.
pub(super) fn rw_port(text: &str) -> Result<Option<u16>, Expected> {
    if text.eq_ignore_ascii_case("auto") {
        return Ok(Some(0));
    }
    let port: u16 = value::number(text, 0..=65_535).map_err(|_| "a port, 0 for none, or `auto`")?;
    Ok((port != 0).then_some(port))
}

/// Parses a host and three ports, or nothing.
pub(super) fn contact(words: &[&str]) -> Result<Option<Contact>, Expected> {
    let number = |text| value::number(text, 0..=65_535);
    match *words {
        [] | [""] => Ok(None),
        [host, port, rw_port, sentinel_port] => Ok(Some(Contact {
            host: value::host(host)?,
            port: value::number(port, 1..=65_535)?,
            rw_port: number(rw_port)?,
            sentinel_port: number(sentinel_port)?,
        })),
        _ => Err(
            "a host, followed by its ports for `port`, `rw-port` and `sentinel-port`, or \"\""
                .into(),
        ),
    }
}

/// Parses the name of a Sentinel master. Events separate it from addresses by spaces, and `INFO` by commas.
pub(super) fn master_name(text: &str) -> Result<String, Expected> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let is_valid = (1..=128).contains(&text.len()) && text.bytes().all(is_allowed);
    is_valid
        .then(|| text.to_owned())
        .ok_or_else(|| "1 to 128 letters, digits, `.`, `_` or `-`".to_owned())
}

/// Parses a host; `None` if the value is empty.
pub(super) fn host(text: &str) -> Result<Option<String>, Expected> {
    (!text.is_empty()).then(|| value::host(text)).transpose()
}

/// Parses file permissions.
pub(super) fn mode(text: &str) -> Result<u32, Expected> {
    let mode = u32::from_str_radix(text, 8).ok();
    mode.filter(|mode| *mode <= 0o777)
        .ok_or_else(|| "octal permissions, such as 770".to_owned())
}
