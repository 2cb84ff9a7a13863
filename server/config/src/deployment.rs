//! The contract between a server and the operator that starts it: environment variables and the identity file.

/// File in the data directory with the ids and the role of the instance.
pub const IDENTITY_FILE: &str = "instance.json";

/// Environment variable with the name of the deployment.
pub const VARIABLE: &str = "TANDEM_DEPLOYMENT";
/// Environment variable with a host name that leads to the instance, wherever it runs.
pub const HOST_VARIABLE: &str = "TANDEM_HOST";
/// Environment variable that a server takes its password from.
pub const PASSWORD_VARIABLE: &str = "TANDEM_PASSWORD";
/// Environment variable that a server takes the secret of its links from.
pub const LINK_SECRET_VARIABLE: &str = "TANDEM_LINK_SECRET";
/// Environment variable that is set for a server that only hands over the last writes of a replaced volume.
pub const SALVAGE_VARIABLE: &str = "TANDEM_SALVAGE";

/// Whether [`SALVAGE_VARIABLE`] is set.
pub fn is_salvage() -> bool {
    std::env::var_os(SALVAGE_VARIABLE).is_some()
}

/// Returns the name of the deployment; `None` for a server without an operator.
pub fn name() -> Option<String> {
    std::env::var(VARIABLE).ok().filter(|name| !name.is_empty())
}

/// Returns the host name in [`HOST_VARIABLE`], if that is set.
pub fn host() -> Option<String> {
    std::env::var(HOST_VARIABLE)
        .ok()
        .filter(|name| crate::is_host(name))
}

/// Returns the password in the value of a Secret or a variable. A line end is not part of it, because `echo` and
/// editors add one.
pub fn password_in(value: &str) -> &str {
    value.trim_end_matches(['\r', '\n'])
}

/// Returns the password in [`PASSWORD_VARIABLE`], if that is set.
pub fn password() -> Option<String> {
    let value = std::env::var(PASSWORD_VARIABLE).ok()?;
    Some(password_in(&value).to_string())
}

/// Environment variable for `tandem copy --redirect-to`.
pub const REDIRECT_VARIABLE: &str = "TANDEM_REDIRECT_TO";
/// Environment variable for `tandem copy --keep-settings`.
pub const KEPT_SETTINGS_VARIABLE: &str = "TANDEM_KEEP_SETTINGS";
