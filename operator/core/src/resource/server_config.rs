//! Whether servers start with the configuration of a specification: asked of the server's own parser.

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

/// Separates the settings that servers take, alone and together, from those that they refuse.
pub fn separate(
    config: &BTreeMap<String, String>,
) -> (BTreeMap<String, String>, Vec<SettingError>) {
    let mut taken: BTreeMap<String, String> = BTreeMap::new();
    let mut words = Vec::new();
    let mut refused = Vec::new();
    for (key, value) in config {
        let one = BTreeMap::from([(key.clone(), value.clone())]);
        if let Err(error) = check_config(&one) {
            refused.push(error.into());
            continue;
        }
        // A map has no order in which the later name of a key could win.
        let name = primary_name(key);
        let differs = |(other, set): &(&String, &String)| {
            name.is_some() && primary_name(other) == name && *set != value
        };
        if let Some((other, _)) = taken.iter().find(differs) {
            let said =
                format!("`{key}` was set to another value as `{other}`; keep one of the two");
            refused.push(SettingError::Rejected(said));
            continue;
        }
        let before = words.len();
        words.extend([format!("--{key}"), value.clone()]);
        match Config::parse(None, &words) {
            Ok(_) => taken.extend(one),
            Err(source) => {
                words.truncate(before);
                let said = source.to_string();
                // That it was asked by way of a command line is nothing to the reader.
                let said = said
                    .split_once(": ")
                    .map_or(said.as_str(), |(_, said)| said);
                refused.push(SettingError::Rejected(said.into()));
            }
        }
    }
    (taken, refused)
}

#[cfg(test)]
mod tests;
