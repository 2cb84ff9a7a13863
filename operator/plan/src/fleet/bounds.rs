//! Checks of ranges and formats. They repeat the rules of the CRD, because a manifest of `tandem local` does not pass
//! through an API server.

use std::collections::BTreeMap;

use tandem_api::instances::OPERATOR_KEYS;

use super::invalid::InvalidSpec;
use super::specification::RW_PORT_KEY;
use crate::timing::Timing;

/// Checks the intervals against the ranges in the CRD.
pub(super) fn check_intervals(timing: &Timing) -> Result<(), InvalidSpec> {
    let intervals = [
        ("probeIntervalMs", timing.probe_interval_ms, 20, 60_000),
        ("hangTimeoutMs", timing.hang_ms, 100, 600_000),
        ("linkTimeoutMs", timing.link_ms, 100, 600_000),
        ("diskTimeoutMs", timing.disk_ms, 1000, 3_600_000),
        (
            "failoverCooldownMs",
            timing.failover_cooldown_ms,
            0,
            3_600_000,
        ),
        ("collectMs", timing.collect_ms, 0, 600_000),
        ("startupGraceMs", timing.startup_grace_ms, 0, 3_600_000),
        ("restartHungMs", timing.restart_hung_ms, 1000, 86_400_000),
        (
            "promotionTimeoutMs",
            timing.promotion_timeout_ms,
            1000,
            7_200_000,
        ),
        ("spreadDelayMs", timing.spread_delay_ms, 0, 86_400_000),
    ];
    for (field, found, least, most) in intervals {
        if !(least..=most).contains(&found) {
            return Err(InvalidSpec::Interval {
                field,
                found,
                least,
                most,
            });
        }
    }
    if timing.hang_ms < 2 * timing.probe_interval_ms {
        return Err(InvalidSpec::HangTimeout {
            hang_ms: timing.hang_ms,
            probe_ms: timing.probe_interval_ms,
        });
    }
    if timing.promotion_timeout_ms < timing.collect_ms + timing.hang_ms {
        return Err(InvalidSpec::PromotionTimeout {
            promotion_timeout_ms: timing.promotion_timeout_ms,
            collect_ms: timing.collect_ms,
            hang_ms: timing.hang_ms,
        });
    }
    Ok(())
}

/// Whether a text is a Kubernetes quantity of bytes: a number and an optional unit.
fn is_size(text: &str) -> bool {
    let number = text.trim_end_matches('i');
    let number = number
        .strip_suffix(['k', 'K', 'M', 'G', 'T', 'P', 'E'])
        .unwrap_or(number);
    let mut parts = number.splitn(2, '.');
    text.len() <= 32
        && !text.ends_with("ii")
        && (!text.ends_with('i') || number.len() + 2 == text.len())
        && parts.all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Whether a text is a valid name of a Secret. `tandem local` uses it as a file name, so it must not be a path.
fn is_secret_name(text: &str) -> bool {
    let is_word = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    text.len() <= 253
        && text.bytes().next().is_some_and(is_word)
        && text.bytes().last().is_some_and(is_word)
        && text
            .bytes()
            .all(|byte| is_word(byte) || byte == b'-' || byte == b'.')
}

/// Checks that a size is a Kubernetes quantity.
pub(crate) fn check_size(field: &'static str, size: &str) -> Result<(), InvalidSpec> {
    if is_size(size) {
        return Ok(());
    }
    let found = size.into();
    Err(InvalidSpec::Size { field, found })
}

/// Checks the name of a Secret, if there is one.
pub(super) fn check_secret(
    field: &'static str,
    secret_name: Option<&String>,
) -> Result<(), InvalidSpec> {
    match secret_name.filter(|name| !is_secret_name(name)) {
        Some(found) => Err(InvalidSpec::SecretName {
            field,
            found: found.clone(),
        }),
        None => Ok(()),
    }
}

/// Checks the name under which Sentinel clients ask for the master.
pub(super) fn check_master_name(name: &str) -> Result<(), InvalidSpec> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if (1..=128).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(InvalidSpec::MasterName(name.into()))
}

/// Checks the server configuration, as far as that is possible without a server.
///
/// # Errors
/// Fails for reserved keys, malformed keys and multi-line values.
pub fn check_config(config: &BTreeMap<String, String>) -> Result<(), InvalidSpec> {
    for (key, value) in config {
        // The port can only be switched off, because policies and Services depend on its number.
        if OPERATOR_KEYS.contains(&key.as_str()) || (key == RW_PORT_KEY && value != "0") {
            return Err(InvalidSpec::OperatorKey { key: key.clone() });
        }
        let is_word = !key.is_empty()
            && key
                .chars()
                .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_.".contains(c));
        if !is_word || key.starts_with('-') || value.chars().any(char::is_control) {
            return Err(InvalidSpec::MalformedKey { key: key.clone() });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_quantities() {
        for size in ["1", "10Gi", "1.5T", "200M", "20k"] {
            assert!(is_size(size), "{size}");
        }
        for size in [
            "", "Gi", "10GB", "1i", "1Gii", "1.", ".5G", "-1G", "1 G", "1.2.3",
        ] {
            assert!(!is_size(size), "{size}");
        }
    }
}
