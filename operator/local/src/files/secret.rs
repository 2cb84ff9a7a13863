//! Passwords in files that only their owner can read.

use tandem_operator_core::system::random::random_password;

use super::atomic::{create_directory, write_private};
use super::layout::Layout;
use crate::error::Error;

/// Reads a secret, or creates it with a random password. An empty file, which a crash can leave behind, counts as
/// missing.
pub(crate) fn read_or_create(layout: &Layout, name: &str) -> Result<String, Error> {
    if let Some(password) = read_password(layout, name)?.filter(|text| !text.trim().is_empty()) {
        return Ok(password);
    }
    let path = layout.secret(name);
    if let Some(directory) = path.parent() {
        create_directory(directory)?;
    }
    let password = random_password().map_err(Error::write(&path))?;
    write_private(&path, format!("{password}\n").as_bytes())?;
    Ok(password)
}

/// Reads a secret. Returns `None` if it does not exist.
pub fn read_password(layout: &Layout, name: &str) -> Result<Option<String>, Error> {
    let path = layout.secret(name);
    match std::fs::read_to_string(&path) {
        Ok(text) => Ok(Some(text.trim_end_matches(['\n', '\r']).to_string())),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::read(&path)(error)),
    }
}

#[cfg(test)]
mod tests {
    use tandem_operator_core::system::random::PASSWORD_BYTES;

    use super::*;

    #[test]
    fn an_empty_file_does_not_switch_the_password_off() {
        let directory = tempfile::tempdir().unwrap();
        let layout = Layout::new(directory.path());
        read_or_create(&layout, "dm-auth").unwrap();
        std::fs::write(layout.secret("dm-auth"), "").unwrap();
        let password = read_or_create(&layout, "dm-auth").unwrap();
        assert_eq!(password.len(), 2 * PASSWORD_BYTES);
        assert_eq!(read_password(&layout, "dm-auth").unwrap(), Some(password));
    }
}
