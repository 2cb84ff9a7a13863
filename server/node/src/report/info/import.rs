//! The fields of `INFO replication` during an import from Redis.

use super::text::field;
use crate::import::usage::SEARCH_INDEXES;
use tandem_instance::Instance;
use tandem_instance::import_state::{Marker, Phase};

/// Writes the role of a master. The one that imports appears as a replica of Redis.
pub(super) fn about_master(instance: &Instance, out: &mut String) {
    let Some(Marker {
        source, server_id, ..
    }) = instance.import.marker()
    else {
        return field(out, "role", "master");
    };
    if server_id != instance.meta().server_id {
        field(out, "role", "master");
        field(out, "import_state", "elsewhere");
        return field(out, "import_server_id", server_id);
    }
    let progress = instance.import.progress.lock().clone();
    let is_up = progress.phase == Phase::Streaming;
    let idle = progress
        .last_received
        .map_or(-1, |at| at.elapsed().as_secs() as i64);
    field(out, "role", "slave");
    field(out, "master_host", source.host);
    field(out, "master_port", source.port);
    field(out, "master_link_status", if is_up { "up" } else { "down" });
    field(out, "master_last_io_seconds_ago", idle);
    field(
        out,
        "master_sync_in_progress",
        u8::from(progress.phase == Phase::Loading),
    );
    field(out, "slave_repl_offset", progress.offset);
    // Sentinel must not promote it: Redis cannot replicate from Tandem.
    field(out, "slave_priority", 0);
    field(out, "slave_read_only", 1);
    field(out, "import_state", progress.phase.name());
    if let Some(error) = progress.error {
        field(out, "import_error", error);
    }
    let mut warnings = Vec::from_iter(progress.has_search_indexes.then_some(SEARCH_INDEXES));
    warnings.extend(progress.command_warning.as_deref());
    if !warnings.is_empty() {
        field(out, "import_warning", warnings.join("; "));
    }
    field(out, "import_loaded_keys", progress.keys);
    field(out, "import_full_syncs", progress.full_syncs);
    field(out, "import_partial_syncs", progress.partial_syncs);
}
