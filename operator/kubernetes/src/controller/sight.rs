//! Tracks whether this operator reaches any instance of any resource.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tandem_plan::Reach;

use crate::cache::store::Key;

/// The latest [`Reach`] of each resource, by name and kind.
#[derive(Debug, Clone, Default)]
pub(super) struct Sight(Arc<Mutex<BTreeMap<(Key, &'static str), Reach>>>);

impl Sight {
    pub(super) fn note(&self, key: &Key, kind: &'static str, reach: &Reach) {
        self.0.lock().insert((key.clone(), kind), reach.clone());
    }

    pub(super) fn forget(&self, key: &Key, kind: &'static str) {
        self.0.lock().remove(&(key.clone(), kind));
    }

    /// Whether working instances exist, and none answers. An operator that reaches some resources keeps leading,
    /// because a standby might reach fewer.
    pub(super) fn is_blind(&self) -> bool {
        let all = self.0.lock();
        all.values().any(|it| matches!(it, Reach::Blind { .. }))
            && all.values().all(|it| *it != Reach::Answered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operator_is_blind_only_while_no_resource_answers() {
        let sight = Sight::default();
        let key = Key::new("ns".to_string(), "shop".to_string());
        sight.note(&key, "HubCluster", &Reach::Undecided);
        assert!(!sight.is_blind(), "its instances may all be down");
        let message = String::new();
        sight.note(&key, "SingleMaster", &Reach::Blind { message });
        assert!(sight.is_blind());
        sight.note(&key, "DoubleMaster", &Reach::Answered);
        assert!(!sight.is_blind());
        sight.forget(&key, "DoubleMaster");
        assert!(sight.is_blind());
    }
}
