//! Reads `aclfile`, and decides whether that file may define the default user.

use crate::{BootRole, Config, text};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tandem_acl::{DEFAULT_USER, FileError, User, parse_file};

/// Reason why the default user cannot be changed.
pub const DEFAULT_USER_IS_RESERVED: &str = "the 'default' user keeps all permissions while `requirepass` is set or an \
                        operator manages this instance; change its password with `requirepass`, and \
                        give applications other users";

/// Reason why `aclfile` was not loaded.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to read aclfile `{0}`: {1}")]
    Read(PathBuf, std::io::Error),
    #[error("aclfile `{0}` is invalid: {errors}", errors = listed(.1))]
    Parse(PathBuf, Vec<FileError>),
    #[error("remove the line `user default` from aclfile `{0}`: {DEFAULT_USER_IS_RESERVED}")]
    DefaultUser(PathBuf),
}

fn listed(errors: &[FileError]) -> String {
    let texts: Vec<String> = errors.iter().map(ToString::to_string).collect();
    texts.join("; ")
}

/// Returns the text of an ACL file.
pub fn read(path: &Path) -> Result<Vec<u8>, Error> {
    text::read(path).map_err(|error| Error::Read(path.into(), error))
}

/// Like [`read`], for the bytes of a file.
pub fn decode(path: &Path, bytes: &[u8]) -> Result<Vec<u8>, Error> {
    text::normalize(bytes).map_err(|error| Error::Read(path.into(), error))
}

/// Returns the users in the text of an ACL file, without the default user if the configuration defines it.
pub fn parse(path: &Path, text: &[u8], config: &Config) -> Result<BTreeMap<String, User>, Error> {
    let mut users = parse_file(text, config.acl_pubsub_default)
        .map_err(|errors| Error::Parse(path.into(), errors))?;
    if config.reserves_default_user()
        && let Some(user) = users.remove(DEFAULT_USER)
        && !config.implies_default_user(&user)
    {
        return Err(Error::DefaultUser(path.into()));
    }
    Ok(users)
}

impl Config {
    /// Whether other programs rely on the default user to manage the instance.
    pub fn reserves_default_user(&self) -> bool {
        self.requirepass.is_some() || self.boot_role != BootRole::Auto || self.hub
    }

    /// Whether a definition of the default user adds nothing to this configuration. Redis writes
    /// one into every file that it saves.
    pub(crate) fn implies_default_user(&self, user: &User) -> bool {
        let accepted = self.passwords().map(|one| one.expose().as_bytes());
        let accepted = accepted.filter(|password| user.accepts(password)).count();
        // The operator changes the password, after which a stale definition would prevent the next start.
        let has_same_passwords =
            self.boot_role == BootRole::Auto && accepted > 0 && accepted >= user.hashes().len();
        user.is_unrestricted() && (user.is_open() || has_same_passwords)
    }
}
