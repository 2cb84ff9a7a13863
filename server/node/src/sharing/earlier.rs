//! The definitions of earlier releases, which have only libraries and users, and no stamps by which to merge them.

use super::definitions::Definitions;
use crate::state::server::Server;
use tandem_merge::Stamp;
use tandem_proto::StoredDatabase;

/// Whether the stored definitions were left by an earlier release on a volume that is now used again.
///
/// Stamping them would make them the newest in the cluster, and could bring back a deleted user.
pub(super) fn are_left_over(server: &Server, stored: &Definitions) -> bool {
    if stored.are_stamped() {
        return false;
    }
    let Some(layout) = server.instance.shards.layout() else {
        return false;
    };
    let mut owned = layout.assignment.map.owned_by(layout.assignment.shard);
    owned.next().is_none() && server.parts_of(StoredDatabase(0)).next().is_none()
}

/// Returns the time before which stored settings are void. Shards have applied theirs in release 0.2.0 too.
pub(super) fn settings_begin(server: &Server) -> Stamp {
    if server.instance.shards.is_enabled() {
        return 0;
    }
    server.instance.meta().settings_begin.unwrap_or(0)
}
