//! The objects and Secrets that a runtime has found for one resource.

use std::collections::BTreeMap;

use tandem_api::Duplication;
use tandem_api::duplication::{Direction, DuplicationSpec, State};

use super::invitation::Invitation;

/// The duplications that users have declared for one resource.
#[derive(Debug, Clone, Default)]
pub struct Declared {
    /// The objects with their latest status, oldest first.
    pub objects: Vec<Duplication>,
    /// Whether these are known to be all objects. Otherwise no remote is removed.
    pub is_complete: bool,
    /// Contents of Secrets by name, or why they are invalid. Secrets that do not exist are absent.
    pub invitations: BTreeMap<String, Result<Invitation, String>>,
}

impl Declared {
    /// Whether any of the duplications [`fills`] its resource.
    pub fn fills(&self) -> bool {
        self.objects.iter().any(|it| fills(&it.spec))
    }
}

/// Whether a duplication brings the data of the other cluster to an empty resource.
pub fn fills(spec: &DuplicationSpec) -> bool {
    spec.direction != Direction::Out && spec.state == State::Log
}
