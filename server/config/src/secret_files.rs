//! Reads passwords from the files that `requirepass-file` and similar keys name.

use crate::Config;
use crate::error::ConfigError;
use crate::secret::Secret;
use std::path::Path;

/// Reads the files that contain passwords, and returns the errors.
pub(crate) fn read_all(config: &mut Config) -> Vec<ConfigError> {
    let files = [
        (
            "requirepass-file",
            &config.requirepass_file,
            &mut config.requirepass,
            Some(&mut config.requirepass_previous),
        ),
        (
            "masterauth-file",
            &config.masterauth_file,
            &mut config.masterauth,
            None,
        ),
        (
            "link-secret-file",
            &config.link_secret_file,
            &mut config.link_secret,
            Some(&mut config.link_secret_previous),
        ),
    ];
    let mut errors = Vec::new();
    for (key, path, current, previous) in files {
        match path.as_deref().map(|path| read(key, path)) {
            Some(Ok(text)) => {
                let mut lines = text.lines();
                *current = lines.next().and_then(Secret::new);
                if let (Some(previous), Some(line)) = (previous, lines.next()) {
                    *previous = Secret::new(line);
                }
            }
            Some(Err(error)) => errors.push(error),
            None => {}
        }
    }
    errors
}

/// Reads a file that has a password on its first line.
fn read(key: &'static str, path: &Path) -> Result<String, ConfigError> {
    let text = crate::text::read(path)
        .and_then(|bytes| String::from_utf8(bytes).map_err(std::io::Error::other))
        .map_err(|source| ConfigError::ReadSecret {
            key,
            path: path.to_owned(),
            source,
        })?;
    if text.lines().next().is_none_or(str::is_empty) {
        return Err(ConfigError::EmptySecret {
            key,
            path: path.to_owned(),
        });
    }
    Ok(text)
}
