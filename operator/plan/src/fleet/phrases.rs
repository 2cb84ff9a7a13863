//! Phrases that depend on the number of groups, such as "the other group".

use super::specification::{Fleet, GroupSpec};

/// Returns how a message about one group refers to this other group.
pub(super) fn other(fleet: &Fleet, group: &GroupSpec) -> String {
    if is_pair(fleet) {
        "the other group".into()
    } else {
        format!("group {}", group.name)
    }
}

/// Returns how a message refers to any other group.
pub(super) fn another(fleet: &Fleet) -> &'static str {
    if is_pair(fleet) {
        "the other group"
    } else {
        "another group"
    }
}

/// Returns the first phrase for two groups and the second one for any other number.
pub(super) fn pair_or_more(fleet: &Fleet, pair: &'static str, more: &'static str) -> &'static str {
    if is_pair(fleet) { pair } else { more }
}

fn is_pair(fleet: &Fleet) -> bool {
    fleet.groups.len() == 2 && fleet.hub().is_none()
}
