//! Errors of the Kubernetes runtime and its controllers.

use std::io;

use tandem_operator_core::error::{api_message, chain};
use tandem_operator_core::instance_client::IdentityError;
use tandem_plan::fleet::InvalidSpec;

/// A failure to manage a resource on Kubernetes.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A value could not be written as JSON.
    #[error("failed to encode {what}")]
    Encode {
        what: &'static str,
        #[source]
        source: serde_json::Error,
    },
    /// A specification cannot be planned for.
    #[error("invalid specification")]
    Spec(#[from] InvalidSpec),
    /// The API server did not do it.
    #[error("failed to {verb} `{name}`")]
    Api {
        verb: &'static str,
        name: String,
        #[source]
        source: Box<kube::Error>,
    },
    /// There is no API server to talk to.
    #[error(
        "failed to connect to Kubernetes; give a kubeconfig, or run in a pod with a service account"
    )]
    Connect {
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// An object that was never stored.
    #[error("the object has no uid: it is not from an API server")]
    NotStored,
    /// An object that a resource needs is not the resource's own.
    #[error("{kind} `{name}` {whose}")]
    NameTaken {
        /// Kind of the object.
        kind: String,
        name: String,
        /// Description of the owner.
        whose: String,
    },
    /// An object is about to go, and nothing can take its name until then.
    #[error("{kind} `{name}` is being deleted; another one is made when it is gone")]
    Goes {
        /// Kind of the object.
        kind: &'static str,
        name: String,
    },
    /// An object of a deleted resource of the same name is about to go.
    #[error("{kind} `{name}` of the former resource of this name is being deleted")]
    FormerObject {
        /// Kind of the object.
        kind: String,
        name: String,
    },
    /// The API server stored something else than was written.
    #[error(
        "{kind} `{name}` was written and is not as it was written: an admission webhook or another program changes it"
    )]
    ChangedBack {
        /// Kind of the object.
        kind: &'static str,
        name: String,
    },
    /// An object that the operator makes is not there yet.
    #[error("{kind} `{name}` is not there yet")]
    NotYet {
        /// Kind of the object.
        kind: &'static str,
        name: String,
    },
    /// The API server took too long.
    #[error("the API server did not answer in time about {kind} `{name}`")]
    NoAnswer {
        /// Kind of the object.
        kind: &'static str,
        name: String,
    },
    /// The resource was deleted meanwhile.
    #[error("the resource is gone: nothing is made for it any more")]
    ResourceGone,
    /// The specification's configuration was refused before there was any other.
    #[error("spec.config or spec.extras is invalid; the condition ConfigApplied says why")]
    NoConfig,
    /// The node of a pod does not report.
    #[error(
        "the node of `{name}` does not report, so its pod cannot be ended; the taint node.kubernetes.io/out-of-service gives it up"
    )]
    NodeSilent { name: String },
    /// A new pod could not start, because its password is missing.
    #[error("secret `{secret}` has no text under the key `{key}`, so no pod is replaced; add it")]
    NoPassword { key: String, secret: String },
    /// There is no Secret with the certificate of the instances.
    #[error(
        "secret `{secret}` of spec.tls does not exist; create it, for example with cert-manager"
    )]
    NoCertificate { secret: String },
    /// A Secret holds no certificate that can be used.
    #[error("secret `{secret}` of spec.tls cannot be used")]
    Certificate {
        secret: String,
        #[source]
        source: IdentityError,
    },
    /// The system gives no random bytes.
    #[error("failed to draw a random password")]
    Random {
        #[source]
        source: io::Error,
    },
    /// A port of the operator is taken.
    #[error("failed to listen on {address}; give another {option}")]
    Serve {
        option: &'static str,
        address: std::net::SocketAddr,
        #[source]
        source: io::Error,
    },
}

impl Error {
    /// A failed call of the API server.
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
    fn a_refusal_of_the_api_server_is_told_in_its_own_words() {
        let status = kube::core::Status::failure("the pod is invalid", "Invalid");
        let error = Error::api("create", "dm-a-0")(kube::Error::Api(status.into()));
        assert_eq!(sentence(&error), "the pod is invalid.");
        assert_eq!(
            chain(&error),
            "failed to create `dm-a-0`: the pod is invalid"
        );
    }
}
