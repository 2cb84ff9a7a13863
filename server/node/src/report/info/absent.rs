//! Fields about mechanisms of Redis that Tandem does not have: forks, defragmentation and deferred work. Monitoring
//! tools expect them, so they have the values of a Redis that has never used these mechanisms.

use super::text::field;

/// Writes those of a section.
pub(super) fn about(section: &str, out: &mut String) {
    let fields: &[(&str, &str)] = match section {
        // Redis reports these when it is built without Git and GCC.
        "server" => &[
            ("redis_git_sha1", "00000000"),
            ("redis_git_dirty", "0"),
            ("gcc_version", "0.0.0"),
        ],
        "memory" => &[
            ("active_defrag_running", "0"),
            ("lazyfree_pending_objects", "0"),
            ("lazyfreed_objects", "0"),
        ],
        "persistence" => &[
            ("current_cow_size", "0"),
            ("rdb_last_cow_size", "0"),
            ("aof_last_cow_size", "0"),
            ("aof_rewrite_scheduled", "0"),
            ("aof_pending_rewrite", "0"),
            ("module_fork_in_progress", "0"),
        ],
        "stats" => &[
            ("latest_fork_usec", "0"),
            ("total_forks", "0"),
            ("migrate_cached_sockets", "0"),
            ("slave_expires_tracked_keys", "0"),
            ("active_defrag_hits", "0"),
            ("active_defrag_misses", "0"),
            ("active_defrag_key_hits", "0"),
            ("active_defrag_key_misses", "0"),
        ],
        "cpu" => &[
            ("used_cpu_sys_children", "0.000000"),
            ("used_cpu_user_children", "0.000000"),
        ],
        _ => &[],
    };
    for (name, value) in fields {
        field(out, name, value);
    }
}
