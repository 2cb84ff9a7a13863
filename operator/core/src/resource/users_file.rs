//! Validates the file of `spec.auth.usersSecretName` with the server's own parser.
//!
//! A server does not start with an invalid file, so instances read a *copy*, which only a valid file replaces. The copy
//! is empty until the first one, and never empty afterwards.

use std::path::Path;

use tandem_api::ResourceName;
use tandem_config::{BootRole, Config, acl_file};
use tandem_plan::fleet::Fleet;
use tandem_plan::{Obstacle, ObstacleKind};

use super::server_config;

/// Key of the file in its Secret, and in that of the copy.
pub const KEY: &str = "users.acl";

/// Returns the name of the Secret with the copy.
pub fn copy_name(resource: &ResourceName) -> String {
    format!("{resource}-applied-users")
}

/// Returns the copy of the file in a Secret, or the reason why the previous copy stays. The reason has no password.
pub fn copy_of(fleet: &Fleet, secret: &str, file: Option<&[u8]>) -> Result<Vec<u8>, Obstacle> {
    let refused = |problem: &str| Obstacle {
        kind: ObstacleKind::UsersRefused,
        message: format!(
            "The users of Secret `{secret}` are not applied: {problem}. Instances use the last valid file, if there \
             was one. Correct the Secret."
        ),
        cuts_off: false,
    };
    let file = file.ok_or_else(|| refused(&format!("it is missing, or has no key `{KEY}`")))?;
    let text = validate(fleet, file).map_err(|error| refused(&error.to_string()))?;
    let heading = format!("# A copy of Secret {secret}. Edit that one.\n");
    Ok([heading.into_bytes(), text].concat())
}

/// Returns the text of a file that the instances accept.
fn validate(fleet: &Fleet, file: &[u8]) -> Result<Vec<u8>, acl_file::Error> {
    // The rules depend on `acl-pubsub-default`, and a managed instance reserves the default user.
    let mut arguments = vec![server_config::RW_PORT_ARGUMENT.to_owned()];
    arguments.extend(server_config::arguments(&fleet.config));
    let mut config = Config::parse(None, &arguments).unwrap_or_default();
    config.boot_role = BootRole::Resume;
    let text = acl_file::decode(Path::new(KEY), file)?;
    acl_file::parse(Path::new(KEY), &text, &config)?;
    Ok(text)
}
