//! Replication between sites.

use tandem_model::Site;

/// Replicates from one site to another, by log or by full resync.
pub(crate) fn take(sites: &mut [Site], to: usize, from: usize, by_state: bool) {
    let source = sites[from].clone();
    let target = &mut sites[to];
    match source.serve(&target.data.held()) {
        Some(records) if !by_state => {
            for record in records {
                target.apply(&record).unwrap();
            }
        }
        _ => {
            let side = target.side_tree(&source);
            target.switch(side).unwrap();
        }
    }
}
