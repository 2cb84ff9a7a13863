//! Converts between an invitation and the Secret that holds it.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use kube::api::ObjectMeta;
use tandem_plan::duplication::Invitation;

/// Reads a Secret from the API server or from a manifest.
pub fn from_secret(secret: Secret) -> Result<Invitation, String> {
    let data = secret.data.into_iter().flatten();
    let mut entries: BTreeMap<String, String> = data
        .map(|(name, bytes)| (name, String::from_utf8_lossy(&bytes.0).into_owned()))
        .collect();
    entries.extend(secret.string_data.into_iter().flatten());
    Invitation::parse(&entries)
}

/// Returns the Secret with this name for an invitation.
pub fn to_secret(name: &str, invitation: &Invitation) -> Secret {
    Secret {
        metadata: ObjectMeta {
            name: Some(name.into()),
            ..ObjectMeta::default()
        },
        string_data: Some(invitation.entries()),
        ..Secret::default()
    }
}
