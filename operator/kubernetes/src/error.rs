//! Errors of the Kubernetes runtime and its controllers.

use std::io;

use tandem_operator_core::error::{api_message, chain};
use tandem_operator_core::instance_client::IdentityError;
use tandem_plan::fleet::InvalidSpec;

/// A failure to manage a resource on Kubernetes.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to encode {what}")]
    Encode {
        what: &'static str,
        #[source]
        source: serde_json::Error,
    },
    #[error("invalid specification")]
    Spec(#[from] InvalidSpec),
    /// A request to the API server failed.
    #[error("failed to {verb} `{name}`")]
    Api {
        verb: &'static str,
        name: String,
        #[source]
        source: Box<kube::Error>,
    },
    #[error(
        "failed to connect to Kubernetes; give a kubeconfig, or run in a pod with a service account"
    )]
    Connect {
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error("the object has no uid: it is not from an API server")]
    NotStored,
    /// An object that the resource needs belongs to something else.
    #[error("{kind} `{name}` {whose}")]
    NameTaken {
        kind: String,
        name: String,
        /// Description of the owner.
        whose: String,
    },
    /// The name of an object is unavailable until its deletion completes.
    #[error("{kind} `{name}` is being deleted; another one is made when it is gone")]
    Terminating { kind: &'static str, name: String },
    /// Two pods must not use one volume.
    #[error("volume `{name}` is still used by a successor")]
    VolumeInUse { name: String },
    /// An object of a deleted resource with the same name awaits garbage collection.
    #[error("{kind} `{name}` of the former resource of this name is being deleted")]
    FormerObject { kind: String, name: String },
    /// The stored object differs from the one that was written.
    #[error(
        "{kind} `{name}` differs from what was written: an admission webhook or another program changes it"
    )]
    Reverted { kind: &'static str, name: String },
    /// The operator has not created the object yet.
    #[error("{kind} `{name}` does not exist yet")]
    NotCreated { kind: &'static str, name: String },
    #[error("the API server did not answer in time about {kind} `{name}`")]
    Timeout { kind: &'static str, name: String },
    #[error("the resource has been deleted, so no objects are created for it")]
    ResourceGone,
    /// The configuration is invalid, and there is no earlier valid one.
    #[error("spec.config or spec.extras is invalid; the condition ConfigApplied says why")]
    NoConfig,
    #[error(
        "the node of `{name}` does not report, so its pod cannot be terminated; add the taint node.kubernetes.io/out-of-service to release it"
    )]
    NodeSilent { name: String },
    /// A new pod could not start, because its password is missing.
    #[error("secret `{secret}` has no text under the key `{key}`, so no pod is replaced; add it")]
    NoPassword { key: String, secret: String },
    #[error("a new pod would lack the users of Secret `{secret}`; put a valid file into it")]
    NoUsers { secret: String },
    #[error(
        "secret `{secret}` of spec.tls does not exist; create it, for example with cert-manager"
    )]
    NoCertificate { secret: String },
    #[error("secret `{secret}` of spec.tls cannot be used")]
    Certificate {
        secret: String,
        #[source]
        source: IdentityError,
    },
    /// A Secret that the shards need is unusable.
    #[error("{0}")]
    Secret(String),
    #[error(
        "ConfigMap `{0}` holds no valid map; delete it, and the operator restores it from the shards"
    )]
    InvalidMap(String),
    #[error("SingleMaster `{0}` of spec.growFrom cannot be read; correct its specification")]
    InvalidSource(String),
    #[error("failed to generate a password")]
    Random {
        #[source]
        source: io::Error,
    },
    #[error("failed to listen on {address}; give another {option}")]
    Serve {
        option: &'static str,
        address: std::net::SocketAddr,
        #[source]
        source: io::Error,
    },
}

impl Error {
    /// Returns a function that wraps the error of a request to the API server.
    pub fn api(verb: &'static str, name: &str) -> impl FnOnce(kube::Error) -> Self {
        let name = name.to_string();
        move |source| Self::Api {
            verb,
            name,
            source: Box::new(source),
        }
    }
}

/// Formats an error and its causes as a sentence. A rejected request is reduced to the message of the API server.
pub fn sentence(error: &Error) -> String {
    let message = match error {
        Error::Api { source, .. } => api_message(source),
        _ => None,
    };
    as_sentence(message.map_or_else(|| chain(error), String::from))
}

/// Adds a full stop, unless the text ends with a question mark.
pub(crate) fn as_sentence(text: String) -> String {
    let end = if text.ends_with('?') { "" } else { "." };
    text + end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejected_request_is_reported_with_the_message_of_the_api_server() {
        let status = kube::core::Status::failure("the pod is invalid", "Invalid");
        let error = Error::api("create", "dm-a-0")(kube::Error::Api(status.into()));
        assert_eq!(sentence(&error), "the pod is invalid.");
        assert_eq!(
            chain(&error),
            "failed to create `dm-a-0`: the pod is invalid"
        );
    }
}
