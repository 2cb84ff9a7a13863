//! Client password and names of the Secrets of a resource.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::labels::SECURED;

/// Client authentication.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Auth {
    /// Whether clients need a password. If false, everyone who can reach the Services can read and write.
    #[serde(default = "yes")]
    pub enabled: bool,
    /// Your own Secret with the password. The operator waits for it, and never creates it. By default, the
    /// operator generates a password in `<resource>-auth`. `tandem local` uses a file of this name under
    /// `secrets/`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$")
    )]
    pub secret_name: Option<String>,
    /// Key of the password in its Secret. Defaults to `password`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[-._a-zA-Z0-9]+$"))]
    pub secret_key: Option<String>,
    /// Secret with ACL users under the key `users.acl`, one line `user NAME RULE...` for each. Changes of
    /// the Secret apply without a restart. `tandem local` uses a file of this name under `secrets/`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$")
    )]
    pub users_secret_name: Option<String>,
}

impl Default for Auth {
    fn default() -> Self {
        Self {
            enabled: true,
            secret_name: None,
            secret_key: None,
            users_secret_name: None,
        }
    }
}

impl Auth {
    /// Default key of the password in its Secret.
    pub const DEFAULT_KEY: &str = "password";

    /// Returns the key of the password in its Secret.
    pub fn key(&self) -> &str {
        self.secret_key.as_deref().unwrap_or(Self::DEFAULT_KEY)
    }

    /// Returns the name of the Secret with the password.
    pub fn secret_of(&self, resource: &str) -> String {
        let stated = self.secret_name.clone();
        stated.unwrap_or_else(|| format!("{resource}-auth"))
    }
}

fn yes() -> bool {
    true
}

/// Whether links use a secret of their own and clients need a password by default. The operator decides
/// this when it first reconciles the resource and records it as an annotation, so that resources created
/// by releases without secrets keep working. `None` if the annotation does not exist.
pub fn is_secured(meta: &ObjectMeta) -> Option<bool> {
    meta.annotations.as_ref()?.get(SECURED)?.parse().ok()
}

/// Returns the name of the Secret with the client password, or `None` if there is no password.
pub fn secret_name(meta: &ObjectMeta, auth: Option<&Auth>) -> Option<String> {
    let has_password = match auth {
        Some(auth) => auth.enabled,
        None => is_secured(meta) == Some(true),
    };
    let name = meta.name.as_deref().unwrap_or_default();
    let auth = auth.cloned().unwrap_or_default();
    has_password.then(|| auth.secret_of(name))
}

/// Returns the name of the Secret with the link secret, or `None` if links use the client password.
pub fn link_secret_name(meta: &ObjectMeta) -> Option<String> {
    let name = meta.name.as_deref().unwrap_or_default();
    (is_secured(meta) == Some(true)).then(|| format!("{name}-link"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_needed_unless_it_is_disabled_or_the_resource_predates_secrets() {
        let cases = [
            ("{}", None, None, None),
            ("{}", Some("false"), None, None),
            ("{}", Some("true"), Some("dm-auth"), Some("dm-link")),
            (
                r#"{"auth": {"enabled": false}}"#,
                Some("true"),
                None,
                Some("dm-link"),
            ),
            (r#"{"auth": {}}"#, Some("false"), Some("dm-auth"), None),
            (
                r#"{"auth": {"secretName": "x"}}"#,
                Some("true"),
                Some("x"),
                Some("dm-link"),
            ),
        ];
        for (spec, secured, password, link) in cases {
            let meta = ObjectMeta {
                name: Some("dm".into()),
                annotations: secured.map(|value| [(SECURED.to_string(), value.to_string())].into()),
                ..ObjectMeta::default()
            };
            let spec: serde_json::Value = serde_json::from_str(spec).unwrap();
            let auth = spec.get("auth").cloned();
            let auth: Option<Auth> = auth.map(|auth| serde_json::from_value(auth).unwrap());
            let found = secret_name(&meta, auth.as_ref());
            assert_eq!(found.as_deref(), password, "{spec} {secured:?}");
            let found = link_secret_name(&meta);
            assert_eq!(found.as_deref(), link, "{spec} {secured:?}");
        }
    }
}
