//! The stages in which TLS is turned on for running instances. Pure.
//!
//! | Stage       | Accepts   | Dials with |
//! |-------------|-----------|------------|
//! | `Off`       | plaintext | plaintext  |
//! | `Accepting` | both      | plaintext  |
//! | `Dialling`  | both      | TLS        |
//! | `Required`  | TLS       | TLS        |
//!
//! Instances of adjacent stages reach each other, so each stage is an ordinary rolling update, and no connection ever
//! falls back to plaintext. The progress is read from the arguments of the pods, which cannot be edited or lost.

use k8s_openapi::api::core::v1::Pod;
use tandem_api::instances::Tls;

/// The arguments of a server that show its stage. None of them is ever given with the value that disables it.
pub(crate) const ARGUMENTS: [&str; 3] =
    ["--tls-port", "--tls-replication", "--tls-allow-plaintext"];

/// How far a pod has moved to TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsStage {
    Off,
    Accepting,
    Dialling,
    Required,
}

impl TlsStage {
    /// Returns the stage that a specification asks for.
    pub(crate) fn wanted(tls: Option<&Tls>) -> Self {
        match tls {
            None => Self::Off,
            Some(tls) if tls.allow_plaintext => Self::Dialling,
            Some(_) => Self::Required,
        }
    }

    /// Returns the stage of a cached pod.
    pub fn of(pod: &Pod) -> Self {
        let containers = || pod.spec.iter().flat_map(|spec| &spec.containers);
        let has = |name: &str| {
            containers()
                .flat_map(|it| it.args.iter().flatten())
                .any(|it| it == name)
        };
        match ARGUMENTS.map(has) {
            [false, _, _] => Self::Off,
            [true, false, _] => Self::Accepting,
            [true, true, true] => Self::Dialling,
            [true, true, false] => Self::Required,
        }
    }

    /// Returns the furthest stage up to `self` that one of the pods has.
    ///
    /// Without pods, a resource that allows plaintext can start without a certificate, and any other has to wait for it.
    pub(crate) fn reached(self, pods: &[Self]) -> Self {
        match pods.iter().max() {
            Some(highest) => self.min(*highest),
            None if self == Self::Required => self,
            None => Self::Off,
        }
    }

    /// Returns the furthest stage up to `self` that a new pod can have beside these.
    pub(crate) fn reachable(self, pods: &[Self]) -> Self {
        let limit = match pods.iter().min() {
            Some(Self::Off) => Self::Accepting,
            Some(Self::Accepting) => Self::Dialling,
            _ => Self::Required,
        };
        self.min(limit).max(self.reached(pods))
    }

    /// Returns the name of the stage in the revision of a pod. Earlier releases have the other two, without a name.
    pub(crate) fn revision_name(self) -> Option<&'static str> {
        match self {
            Self::Accepting => Some("accepting"),
            Self::Dialling => Some("dialling"),
            Self::Off | Self::Required => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::TlsStage::{Accepting, Dialling, Off, Required};

    #[test]
    fn no_stage_is_skipped_or_undone() {
        assert_eq!(Required.reachable(&[]), Required);
        assert_eq!(Required.reachable(&[Off, Accepting]), Accepting);
        assert_eq!(Required.reachable(&[Accepting, Dialling]), Dialling);
        assert_eq!(Required.reachable(&[Dialling]), Required);
        assert_eq!(Required.reachable(&[Off, Required]), Required);
        assert_eq!(Dialling.reachable(&[Required]), Dialling);
        assert_eq!(Required.reached(&[]), Required);
        assert_eq!(Dialling.reached(&[]), Off);
    }
}
