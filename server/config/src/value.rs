//! Parsers of single values. Each error completes a sentence that begins with "give".

use crate::address::{Address, BindAddress};
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

/// Offset from the client port to the port for links, as in Pika 4.
pub const LINK_PORT_OFFSET: u16 = 2000;
/// Highest client port, because the port for links must be valid, too.
pub const PORT_MAX: u16 = u16::MAX - LINK_PORT_OFFSET;

pub(crate) const KIB: u64 = 1 << 10;
pub(crate) const MIB: u64 = 1 << 20;
pub(crate) const GIB: u64 = 1 << 30;

/// Longest duration: a year.
pub(crate) const SECONDS_MAX: u64 = 366 * 86_400;

/// Description of valid values.
pub(crate) type Expected = String;

/// Parses a decimal number.
pub(crate) fn number<T>(text: &str, range: RangeInclusive<T>) -> Result<T, Expected>
where
    T: FromStr + PartialOrd + Display,
{
    // `FromStr` accepts a plus sign, which configuration files do not use.
    let parsed = if text.starts_with('+') {
        None
    } else {
        text.parse().ok()
    };
    parsed
        .filter(|value| range.contains(value))
        .ok_or_else(|| format!("a whole number from {} to {}", range.start(), range.end()))
}

/// Parses a client port.
pub(crate) fn port(text: &str) -> Result<u16, Expected> {
    number(text, 1..=PORT_MAX).map_err(|expected| format!("{expected} (links use the port + 2000)"))
}

/// Parses a client port, or 0 for none.
pub(crate) fn port_or_none(text: &str) -> Result<u16, Expected> {
    if text == "0" { Ok(0) } else { port(text) }
}

/// Parses a size with the units of Redis: `k` is 1000, `kb` is 1024, and so on.
pub(crate) fn size(text: &str, range: RangeInclusive<u64>) -> Result<u64, Expected> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (count, unit) = text.split_at(digits);
    let unit = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => Some(1),
        "k" => Some(1000),
        "kb" => Some(KIB),
        "m" => Some(1_000_000),
        "mb" => Some(MIB),
        "g" => Some(1_000_000_000),
        "gb" => Some(GIB),
        _ => None,
    };
    let bytes = unit
        .zip(count.parse::<u64>().ok())
        .and_then(|(unit, n)| n.checked_mul(unit));
    bytes.filter(|bytes| range.contains(bytes)).ok_or_else(|| {
        let (start, end) = (in_units(*range.start()), in_units(*range.end()));
        if *range.end() == u64::MAX {
            format!("a size of {start} or more, such as 512mb or 1gb")
        } else {
            format!("a size from {start} to {end}, such as 64mb")
        }
    })
}

fn in_units(bytes: u64) -> String {
    for (unit, name) in [(GIB, "gb"), (MIB, "mb"), (KIB, "kb")] {
        if bytes >= unit && bytes.is_multiple_of(unit) {
            return format!("{}{name}", bytes / unit);
        }
    }
    bytes.to_string()
}

/// Parses a number of seconds.
pub(crate) fn seconds(text: &str, range: RangeInclusive<u64>) -> Result<Duration, Expected> {
    number(text, range)
        .map(Duration::from_secs)
        .map_err(|expected| format!("{expected}, in seconds"))
}

/// Parses a number of seconds, with 0 for never.
pub(crate) fn seconds_or_never(text: &str, seconds_max: u64) -> Result<Option<Duration>, Expected> {
    let duration = seconds(text, 0..=seconds_max)?;
    Ok((!duration.is_zero()).then_some(duration))
}

/// Parses a number of seconds, or `forever`.
pub(crate) fn seconds_or_forever(
    text: &str,
    seconds_max: u64,
) -> Result<Option<Duration>, Expected> {
    if text.eq_ignore_ascii_case("forever") {
        return Ok(None);
    }
    let duration = seconds(text, 0..=seconds_max);
    duration
        .map(Some)
        .map_err(|expected| format!("{expected}, or `forever`"))
}

/// Parses `yes` or `no`. The other spellings are those of Pika.
pub(crate) fn flag(text: &str) -> Result<bool, Expected> {
    match text.to_ascii_lowercase().as_str() {
        "yes" | "true" | "1" => Ok(true),
        "no" | "false" | "0" => Ok(false),
        _ => Err("yes or no".to_owned()),
    }
}

/// Parses a keyword in any case. If a value has several keywords, the first one is shown.
pub(crate) fn choice<T: Copy>(text: &str, words: &[(&'static str, T)]) -> Result<T, Expected> {
    let found = words
        .iter()
        .find(|(word, _)| word.eq_ignore_ascii_case(text));
    found.map(|(_, value)| *value).ok_or_else(|| {
        let words: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
        format!("one of {}", words.join(", "))
    })
}

/// Parses a host name or an IP address.
pub(crate) fn host(text: &str) -> Result<String, Expected> {
    tandem_proto::parse_host(text)
        .map(str::to_owned)
        .ok_or_else(|| "a host name or IP address".to_owned())
}

/// Parses `HOST PORT`, Pika's `HOST:PORT`, or `no one`.
pub(crate) fn address(words: &[&str]) -> Result<Option<Address>, Expected> {
    let expected = || format!("HOST PORT, with a port from 1 to {PORT_MAX}, or `no one`");
    let (host_text, port_text) = match words {
        [""] => return Ok(None),
        [no, one] if no.eq_ignore_ascii_case("no") && one.eq_ignore_ascii_case("one") => {
            return Ok(None);
        }
        [host, port] => (*host, *port),
        [joined] => joined.rsplit_once(':').ok_or_else(expected)?,
        _ => return Err(expected()),
    };
    let host = host(host_text).map_err(|_| expected())?;
    let port = port(port_text).map_err(|_| expected())?;
    Ok(Some(Address { host, port }))
}

/// Parses addresses to listen on.
pub(crate) fn bind(words: &[&str]) -> Result<Vec<BindAddress>, Expected> {
    let expected = || "IP addresses, such as `127.0.0.1 -::1`, or `*` for all".to_owned();
    let addresses: Option<Vec<_>> = words.iter().map(|word| BindAddress::parse(word)).collect();
    addresses
        .filter(|addresses| !addresses.is_empty())
        .ok_or_else(expected)
}

/// Parses the id of a data set.
pub(crate) fn cluster_id(text: &str) -> Result<Option<String>, Expected> {
    if text.is_empty() {
        return Ok(None);
    }
    let is_id = text.len() == 40 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id
        .then(|| Some(text.to_ascii_lowercase()))
        .ok_or_else(|| {
            "40 hexadecimal digits, or `\"\"` for the one in the data directory".to_owned()
        })
}
