//! Faults that the buttons of the live page can inject.

use std::fmt;
use std::time::Duration;

use futures::future::BoxFuture;
use tandem_api::InstanceName;

use crate::error::BoxError;

/// A runtime that can inject faults into its instances.
pub trait FaultInjector: Send + Sync {
    /// Injects a fault without notifying the controller, which has to detect it.
    fn inject<'a>(
        &'a self,
        fault: Fault,
        instance: &'a InstanceName,
    ) -> BoxFuture<'a, Result<(), BoxError>>;
}

#[derive(Debug, Clone, Copy)]
pub enum Fault {
    Kill,
    Hang,
    Cut,
}

impl Fault {
    /// Duration of a hang or a cut.
    pub const DURATION: Duration = Duration::from_secs(10);

    pub(super) fn parse(word: &str) -> Option<Self> {
        match word {
            "kill" => Some(Self::Kill),
            "hang" => Some(Self::Hang),
            "cut" => Some(Self::Cut),
            _ => None,
        }
    }
}

/// Describes the effect as a predicate that follows the name of the instance.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = Self::DURATION.as_secs();
        match self {
            Self::Kill => write!(f, "was killed with SIGKILL"),
            Self::Hang => write!(f, "was frozen for {seconds} s"),
            Self::Cut => write!(
                f,
                "was cut off from the other instances for {seconds} s, but not from its clients"
            ),
        }
    }
}
