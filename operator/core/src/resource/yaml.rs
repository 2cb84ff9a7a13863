//! YAML with the options that all commands share.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_saphyr::DuplicateKeyPolicy;

/// Serializes a value without folding long lines, so that the output suits `grep` and `diff`.
pub fn to_string(value: &impl Serialize) -> Result<String, serde_saphyr::ser::Error> {
    let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
    serde_saphyr::to_string_with_options(value, options)
}

/// Parses all documents that are not empty, as kubectl does, except that `yes` and `no` stay strings, as in the
/// configuration of a server.
pub fn documents<T: DeserializeOwned>(text: &str) -> Result<Vec<T>, Box<serde_saphyr::Error>> {
    let options = serde_saphyr::options! {
        strict_booleans: true,
        legacy_octal_numbers: true,
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        with_snippet: false,
    };
    serde_saphyr::from_multiple_with_options(text, options).map_err(Box::new)
}
