//! The configuration of the journal of conflicts.

use tandem_config::Config;
use tandem_store::conflicts::Settings;

/// Returns the settings of the journal.
pub fn settings(config: &Config) -> Settings {
    Settings {
        entries_max: config.conflict_journal_entries,
        keeps_values: config.conflict_journal_values,
    }
}
