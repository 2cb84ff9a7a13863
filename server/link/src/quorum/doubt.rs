//! The standing of a voter whose volume has gone back in time.

use super::state::{Quorum, QuorumError};
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::Term;

impl Quorum {
    /// Becomes doubtful until its next vote, and renews a promise that the volume may have forgotten. This has no effect
    /// on a leader, whose ballots are counted already, or in Async mode.
    pub(crate) fn doubt(&self, promised: Term, to: &InstanceId) -> Result<(), QuorumError> {
        let _fence = self.fence.write();
        if self.leading().is_some() || !self.has_promised() {
            return Ok(());
        }
        self.change(|standing| {
            standing.is_doubtful = true;
            if promised > standing.promised {
                standing.promised = promised;
                standing.promised_to.clone_from(to);
                standing.voters = None;
            }
            Ok(())
        })
    }
}
