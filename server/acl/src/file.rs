//! The format of `aclfile`: a line `user NAME RULE...` for each user.

use crate::error::FileError;
use crate::selector::{DefaultChannels, words};
use crate::user::User;
use std::collections::BTreeMap;

/// Returns the users in a file, by name. Empty lines and lines that begin with `#` are skipped.
pub fn parse_file(
    text: &[u8],
    channels: DefaultChannels,
) -> Result<BTreeMap<String, User>, FileError> {
    let mut users = BTreeMap::new();
    for (text, line) in text.split(|byte| *byte == b'\n').zip(1..) {
        let mut words = words(text);
        let name = match (words.next(), words.next().map(str::from_utf8)) {
            (None | Some([b'#', ..]), _) => continue,
            (Some(b"user"), Some(Ok(name))) => name.to_owned(),
            _ => return Err(FileError::NoUser { line }),
        };
        let user = User::new(channels).with_rules(words, channels);
        let user = user.map_err(|error| FileError::Rule {
            line,
            position: error.position,
            reason: error.reason,
        })?;
        if users.insert(name.clone(), user).is_some() {
            return Err(FileError::Duplicate { line, name });
        }
    }
    Ok(users)
}
