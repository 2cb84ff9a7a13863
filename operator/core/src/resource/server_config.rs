//! Validates `spec.config` with the server's own parser, and turns it into arguments.

use std::collections::BTreeMap;

use tandem_config::{Config, ConfigError, is_key, primary_name, why_ignored};
use tandem_plan::fleet::{InvalidSpec, check_config};
use tandem_plan::{Obstacle, ObstacleKind};
use tandem_proto::words;

/// Stands for the `rw-port` that every runtime gives its servers, unless a later argument removes it.
pub(super) const RW_PORT_ARGUMENT: &str = "--rw-port=auto";

/// A map cannot repeat this directive, so its value has the words of all its lines.
const RENAME_COMMAND: &str = "rename-command";
/// Commands that the operator, its Jobs and other instances send.
const NEEDED_COMMANDS: [&str; 14] = [
    "ACL", "AUTH", "CLIENT", "CLUSTER", "CONFIG", "DUP", "FAILOVER", "FUNCTION", "HELLO", "INFO",
    "PING", "SELECT", "SLAVEOF", "TANDEM",
];

/// The reason why an entry of `spec.config` is rejected.
#[derive(Debug, thiserror::Error)]
pub enum SettingError {
    /// The key is reserved or malformed.
    #[error("invalid specification")]
    Spec(#[from] InvalidSpec),
    /// A server would not start with this setting. Holds its error message, including the remedy.
    #[error("spec.config: {0}")]
    Rejected(String),
}

/// Splits the settings into those that a server accepts, individually and together, and errors for the others.
pub fn separate(
    config: &BTreeMap<String, String>,
) -> (BTreeMap<String, String>, Vec<SettingError>) {
    let mut accepted: BTreeMap<String, String> = BTreeMap::new();
    let mut checked = vec![RW_PORT_ARGUMENT.to_owned()];
    let mut refused = Vec::new();
    for (key, value) in config {
        let one = BTreeMap::from([(key.clone(), value.clone())]);
        if let Err(error) = check_config(&one) {
            refused.push(error.into());
            continue;
        }
        // A map is unordered, so neither of two aliases can override the other.
        let name = primary_name(key);
        let differs = |(other, set): &(&String, &String)| {
            name.is_some() && primary_name(other) == name && *set != value
        };
        if let Some((other, _)) = accepted.iter().find(differs) {
            let message =
                format!("`{key}` was set to another value as `{other}`; keep one of the two");
            refused.push(SettingError::Rejected(message));
            continue;
        }
        let extended = arguments_of(key, value).and_then(|added| {
            let all = [checked.clone(), added].concat();
            Config::parse(None, &all).map_err(|error| rejection(key, &error))?;
            Ok(all)
        });
        match extended {
            Ok(all) => {
                checked = all;
                accepted.extend(one);
            }
            Err(error) => refused.push(error),
        }
    }
    (accepted, refused)
}

/// Returns the server's arguments for settings that [`separate`] has accepted.
pub fn arguments(config: &BTreeMap<String, String>) -> Vec<String> {
    let all = config.iter();
    all.flat_map(|(key, value)| arguments_of(key, value).unwrap_or_default())
        .collect()
}

/// Reports the accepted settings that have no effect.
pub fn ignored(config: &BTreeMap<String, String>) -> Vec<Obstacle> {
    let foreign = config.iter().filter(|(key, _)| !is_key(key));
    let reports = foreign.filter_map(|(key, value)| {
        let reason = why_ignored(key, value)?;
        Some(Obstacle {
            kind: ObstacleKind::ConfigIgnored,
            message: format!("`{key}` has no effect: {reason}. Remove it from spec.config."),
            cuts_off: false,
        })
    });
    reports.collect()
}

fn arguments_of(key: &str, value: &str) -> Result<Vec<String>, SettingError> {
    if key == RENAME_COMMAND {
        return renames(value);
    }
    // As an argument of its own, such a value would be taken for the next key.
    if value.starts_with("--") {
        return Ok(vec![format!("--{key}={value}")]);
    }
    Ok(vec![format!("--{key}"), value.to_owned()])
}

/// Returns the arguments for the value of `rename-command`. Errors show no new name, which serves as a password.
fn renames(value: &str) -> Result<Vec<String>, SettingError> {
    let mut names: Vec<String> = Vec::new();
    let split = words::split(value.as_bytes(), |word| {
        names.push(String::from_utf8_lossy(word).into_owned());
    });
    let is_unusable = |name: &String| name.starts_with("--") || name.contains(char::is_control);
    let (pairs, rest) = names.as_chunks::<2>();
    if split.is_err() || !rest.is_empty() || names.iter().any(is_unusable) {
        return Err(SettingError::Rejected(format!(
            "`{RENAME_COMMAND}` is invalid; give each command with its new name, as in `FLUSHDB \"\" KEYS list-keys`"
        )));
    }
    let mut all = Vec::new();
    for [old, new] in pairs {
        let command = old.to_ascii_uppercase();
        if NEEDED_COMMANDS.contains(&command.as_str()) {
            return Err(SettingError::Rejected(format!(
                "`{RENAME_COMMAND}` names {command}, which the operator needs; remove it, and give applications a \
                 user without that command"
            )));
        }
        all.extend([format!("--{RENAME_COMMAND}"), old.clone(), new.clone()]);
    }
    Ok(all)
}

/// Returns the server's error in a form that names the key.
fn rejection(key: &str, error: &ConfigError) -> SettingError {
    let text = error.to_string();
    // Drop the prefix that names the command line, which the user never wrote.
    let message = text
        .split_once(": ")
        .map_or(text.as_str(), |(_, rest)| rest);
    if message.contains(&format!("`{key}`")) {
        return SettingError::Rejected(message.into());
    }
    SettingError::Rejected(format!("`{key}` is invalid: {message}"))
}

#[cfg(test)]
mod tests;
