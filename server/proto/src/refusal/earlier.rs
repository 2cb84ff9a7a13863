//! The wordings of earlier releases.

/// Words in the refusals of backups and restores to which earlier releases give the code `ERR` instead of `TRYAGAIN`.
const TRANSIENT_WORDS: [&str; 3] = ["repeat", "not a master", "has not received all data"];

/// Whether an earlier release uses this text for an obstacle that ends without help.
pub(super) fn is_transient(text: &str) -> bool {
    TRANSIENT_WORDS.iter().any(|words| text.contains(words))
}
