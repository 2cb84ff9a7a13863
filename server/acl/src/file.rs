//! The format of `aclfile`: a line `user NAME RULE...` for each user.

use crate::error::FileError;
use crate::selector::{DefaultChannels, words};
use crate::user::User;
use std::collections::BTreeMap;

/// Number of errors at which the search for more ends.
const ERRORS_MAX: usize = 20;

/// Returns the users in a file by name, or the errors of the first invalid lines. Empty lines and lines
/// that begin with `#` are skipped.
pub fn parse_file(
    text: &[u8],
    channels: DefaultChannels,
) -> Result<BTreeMap<String, User>, Vec<FileError>> {
    let (mut users, mut errors) = (BTreeMap::new(), Vec::new());
    for (text, line) in text.split(|byte| *byte == b'\n').zip(1..) {
        if errors.len() == ERRORS_MAX {
            break;
        }
        let mut words = words(text);
        match (words.next(), words.next().map(str::from_utf8)) {
            (None | Some([b'#', ..]), _) => {}
            (Some(keyword), Some(Ok(name))) if keyword.eq_ignore_ascii_case(b"user") => {
                match User::from_file(words, channels) {
                    Ok(_) if users.contains_key(name) => {
                        let name = name.to_owned();
                        errors.push(FileError::Duplicate { line, name });
                    }
                    Ok(user) => drop(users.insert(name.to_owned(), user)),
                    Err(error) => errors.push(FileError::Rule {
                        line,
                        position: error.position,
                        reason: error.reason,
                    }),
                }
            }
            _ => errors.push(FileError::NoUser { line }),
        }
    }
    if errors.is_empty() {
        Ok(users)
    } else {
        Err(errors)
    }
}
