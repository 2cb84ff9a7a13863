//! Validates `spec.config` with the server's own parser.

use std::collections::BTreeMap;

use tandem_config::{Config, primary_name};
use tandem_plan::fleet::{InvalidSpec, check_config};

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
    let mut words = Vec::new();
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
        let before = words.len();
        words.extend([format!("--{key}"), value.clone()]);
        match Config::parse(None, &words) {
            Ok(_) => accepted.extend(one),
            Err(source) => {
                words.truncate(before);
                let message = source.to_string();
                // Drop the prefix that names the command line, which the user never wrote.
                let message = message
                    .split_once(": ")
                    .map_or(message.as_str(), |(_, message)| message);
                refused.push(SettingError::Rejected(message.into()));
            }
        }
    }
    (accepted, refused)
}

#[cfg(test)]
mod tests;
