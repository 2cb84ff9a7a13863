//! Errors of the plugin, with remedies and exit codes.
//!
//! | code | meaning                                                        |
//! |------|----------------------------------------------------------------|
//! | 0    | success                                                        |
//! | 1    | failed, or refused by the operator                             |
//! | 2    | invalid arguments                                              |
//! | 3    | `digest`: the instances hold different data                    |
//! | 4    | timed out; the operator continues                              |

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tandem_operator_core::error::chain;
use tandem_operator_core::instance_client::IdentityError;
use tandem_operator_core::resource::kinds;
use tandem_operator_core::tools::compare::EXIT_DIFFERENT;
use tandem_operator_core::view;

/// Failure of a plugin command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The async runtime or the random generator is unavailable.
    #[error("failed to start")]
    Runtime(#[source] io::Error),
    #[error("failed to read the kubeconfig")]
    Kubeconfig(#[source] kube::config::KubeconfigError),
    #[error("failed to connect to the API server")]
    Connect(#[source] kube::Error),
    #[error("there is no {} `{name}` in namespace `{namespace}`", kind_names())]
    Missing { name: String, namespace: String },
    #[error("`{0}` is a ShardedCluster, and this command applies to one shard")]
    Sharded(String),
    /// The definitions are not installed.
    #[error("the API server does not know the kind {}", kind_names())]
    NotInstalled,
    #[error("you are not allowed to {what}")]
    Forbidden {
        what: String,
        #[source]
        source: kube::Error,
    },
    /// Another failure of the API server.
    #[error("failed to {what}")]
    Api {
        what: String,
        #[source]
        source: kube::Error,
    },
    #[error("the operator has not reported a status for `{0}` yet")]
    NoStatus(String),
    #[error("no operator has been running since {0}, so the request was not made")]
    NoOperator(String),
    /// The request is invalid.
    #[error("{problem}")]
    InvalidRequest { problem: String, remedy: String },
    #[error("the operator refused: {0}")]
    Refused(String),
    /// The request timed out.
    #[error("not finished after {} s: {state}", waited.as_secs())]
    Deadline {
        waited: Duration,
        /// Progress at the timeout.
        state: String,
    },
    /// A command to an instance failed.
    #[error("failed to ask {instance}")]
    Ask {
        instance: String,
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error("Secret `{secret}` has no key `{key}`")]
    NoPassword { secret: String, key: String },
    #[error("failed to use the certificate in Secret `{secret}`")]
    Certificate {
        secret: String,
        #[source]
        source: IdentityError,
    },
    #[error("failed to compare the clusters")]
    Compare(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("the clusters hold different data")]
    KeysDiffer,
    #[error("not all journals could be read, so the list may be incomplete")]
    JournalsUnread,
    #[error("these Duplications cannot be applied: {0}")]
    Duplications(String),
    #[error("job/{0} has failed")]
    JobFailed(String),
    #[error("job/{0} has not finished yet, and continues")]
    JobRuns(String),
    /// These pairs of instances have the same writes, but different data.
    #[error("the instances hold different data: {0}")]
    Different(String),
    #[error("failed to encode the answer")]
    Json(#[source] serde_json::Error),
    #[error("failed to encode the answer")]
    Yaml(#[source] serde_saphyr::ser::Error),
    #[error("failed to write `{}`", path.display())]
    Write {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("failed to listen on {address}; give another --port")]
    Listen {
        address: SocketAddr,
        #[source]
        source: io::Error,
    },
    /// The manifest of `invite --local` is unusable.
    #[error(transparent)]
    Manifest(#[from] tandem_local::error::Error),
}

impl Error {
    pub(crate) fn write(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        move |source| Self::Write { path, source }
    }

    pub(crate) fn invalid(problem: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::InvalidRequest {
            problem: problem.into(),
            remedy: remedy.into(),
        }
    }

    /// Prints the error and its causes to stderr.
    pub(crate) fn complain(&self) {
        view::complain(&format!("kubectl tandem: {}\n", chain(self)));
    }

    /// Classifies a failed request by the response of the API server.
    pub(crate) fn api(what: impl Into<String>) -> impl FnOnce(kube::Error) -> Self {
        let what = what.into();
        move |source| match &source {
            kube::Error::Api(status) if status.is_forbidden() => Self::Forbidden { what, source },
            _ => Self::Api { what, source },
        }
    }

    /// Returns the remedy, if there is one.
    pub(crate) fn remedy(&self) -> Option<String> {
        let text = match self {
            Self::Kubeconfig(_) => {
                "use --kubeconfig or --context, or set KUBECONFIG; `kubectl config get-contexts` lists contexts"
            }
            Self::Connect(_) | Self::Api { .. } => {
                "check that `kubectl get tandem` works with the same options"
            }
            Self::Missing { .. } => {
                "use -n to set its namespace; `kubectl get tandem -A` lists them"
            }
            Self::Sharded(name) => {
                return Some(format!(
                    "use the name of a shard, such as {name}-0; `kubectl tandem status {name}` lists them"
                ));
            }
            Self::NotInstalled => "install the chart tandem-crds, then the chart tandem",
            Self::Forbidden { .. } => {
                "docs/kubernetes/security.md has a Role for all commands of the plugin"
            }
            Self::NoOperator(_) => {
                "start the operator: `kubectl get pods -A -l app.kubernetes.io/name=tandem`"
            }
            Self::NoStatus(_) => {
                "check that the operator is running and watches this namespace, and read its log"
            }
            Self::InvalidRequest { remedy, .. } => remedy,
            Self::Deadline { .. } => {
                "the operator continues by itself; `kubectl tandem explain` shows what it is waiting for"
            }
            Self::Ask { .. } => "`kubectl tandem status` shows the state of the instance",
            Self::JournalsUnread => "`kubectl tandem status` shows the state of the instances",
            Self::NoPassword { .. } => "add the key with the client password",
            Self::Certificate { .. } => "correct the Secret that spec.tls.secretName names",
            Self::Different(_) => {
                "keep the output and the logs of these instances; then `kubectl tandem resync` makes one \
                 of them take the state of its source"
            }
            Self::Compare(_) => "`kubectl tandem dups` shows the state of the duplication",
            Self::Duplications(_) => "docs/reference/duplication.md explains the reasons",
            Self::KeysDiffer => {
                "keep the logs of both; write the correct value of each key again, which replaces it in both"
            }
            Self::JobFailed(_) | Self::JobRuns(_) => {
                "`kubectl describe pods -l app.kubernetes.io/name=tandem-backup` shows its state"
            }
            Self::Refused(_) => "`kubectl tandem explain` shows why",
            Self::Runtime(_)
            | Self::Write { .. }
            | Self::Listen { .. }
            | Self::Manifest(_)
            | Self::Json(_)
            | Self::Yaml(_) => return None,
        };
        Some(text.into())
    }

    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::Different(_) | Self::KeysDiffer => EXIT_DIFFERENT,
            Self::Deadline { .. } | Self::JobRuns(_) => 4,
            _ => 1,
        }
    }
}

/// Returns the names of the supported kinds.
fn kind_names() -> String {
    let names: Vec<String> = kinds::resources().map(|kind| kind.kind).collect();
    names.join(" or ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_data_timeouts_and_failures_have_distinct_exit_codes() {
        let deadline = Error::Deadline {
            waited: Duration::from_mins(1),
            state: "claimed".into(),
        };
        assert_eq!(Error::Different(String::new()).exit_code(), 3);
        assert_eq!(deadline.exit_code(), 4);
        assert_eq!(Error::Refused(String::new()).exit_code(), 1);
        assert_eq!(deadline.to_string(), "not finished after 60 s: claimed");
    }

    #[test]
    fn an_error_that_the_user_can_fix_has_a_remedy() {
        let missing = Error::Missing {
            name: "demo".into(),
            namespace: "prod".into(),
        };
        assert_eq!(
            missing.to_string(),
            "there is no DoubleMaster or HubCluster or SingleMaster `demo` in namespace `prod`"
        );
        assert!(missing.remedy().unwrap().contains("-n"));
        assert!(
            Error::NotInstalled
                .remedy()
                .unwrap()
                .contains("tandem-crds")
        );
    }
}
