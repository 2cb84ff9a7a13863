//! Keeps the file from which instances read their users: the last valid one of `spec.auth.usersSecretName`.

use std::fs;
use std::path::PathBuf;

use tandem_operator_core::resource::users_file::{copy_name, copy_of};
use tandem_plan::Obstacle;
use tandem_plan::fleet::Fleet;

use super::atomic::{create_directory, write_private};
use super::layout::Layout;
use crate::error::Error;

/// Returns the path of the copy.
pub(crate) fn copy_path(layout: &Layout, valid: &Fleet) -> PathBuf {
    layout.secret(&copy_name(&valid.name))
}

/// Updates the copy. Returns the reason if the user's file is not applied. Calls must not overlap.
pub(crate) fn update(layout: &Layout, valid: &Fleet) -> Result<Option<Obstacle>, Error> {
    let Some(name) = &valid.users_secret else {
        return Ok(None);
    };
    let file = fs::read(layout.secret(name)).ok();
    let wanted = copy_of(valid, name, file.as_deref());
    let path = copy_path(layout, valid);
    let is_current = match &wanted {
        Ok(content) => fs::read(&path).is_ok_and(|stored| stored == *content),
        Err(_) => path.try_exists().map_err(Error::read(&path))?,
    };
    if !is_current {
        create_directory(&layout.secrets())?;
        write_private(&path, wanted.as_deref().unwrap_or_default())?;
    }
    Ok(wanted.err())
}

#[cfg(test)]
mod tests {
    use tandem_api::DoubleMaster;
    use tandem_plan::Kind as _;

    use super::*;

    #[test]
    fn only_a_valid_file_replaces_the_copy() {
        let directory = tempfile::tempdir().unwrap();
        let layout = Layout::new(directory.path());
        let spec = serde_json::from_str(r#"{"auth": {"usersSecretName": "people"}}"#).unwrap();
        let valid = DoubleMaster::new("dm", spec).validate().unwrap();
        let copy = || fs::read_to_string(copy_path(&layout, &valid)).unwrap();
        assert!(update(&layout, &valid).unwrap().is_some());
        assert_eq!(copy(), "");
        for (file, is_valid) in [
            ("user app on", true),
            ("user app oon", false),
            ("user default off", false),
        ] {
            fs::write(layout.secret("people"), file).unwrap();
            assert_eq!(update(&layout, &valid).unwrap().is_none(), is_valid);
            assert!(copy().ends_with("\nuser app on"), "{file}");
        }
    }
}
