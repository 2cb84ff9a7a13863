//! The quorum state that survives a crash: the file `quorum.json` in the data directory.
//!
//! A voter that forgets a promise could help two leaders, so there are two copies. A change counts once both have it.

use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tandem_proto::InstanceId;
use tandem_proto::status::quorum::{Charter, CharterStamp, ELECTORS_MIN, Term, Voters};
use tandem_store::checked_json;
use tandem_store::disk::Disk;

/// The promises of an instance, and the records that it can vouch for.
///
/// # Invariants
///
/// `synced ≤ promised`, and neither decreases until the instance leaves quorum mode.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct VoterState {
    /// Latest term that the instance has promised.
    pub promised: Term,
    /// Instance id of the candidate or leader of `promised`.
    pub promised_to: InstanceId,
    /// Latest term that the instance has led, or in which it has caught up with the leader.
    pub synced: Term,
    /// Whether the instance has led or followed a term. From then on, its uncommitted records may be discarded.
    pub is_member: bool,
    /// Whether the instance entered quorum mode as the leader, and no majority has voted for it yet. All its records
    /// are then from Async mode: a later leader may lack them, and has to merge them.
    #[serde(default)]
    pub(super) is_founding: bool,
    /// Whether a restart of the machine, damage, or a return to a copy of the files may have lost records that the
    /// instance has acknowledged.
    pub is_doubtful: bool,
    /// Boot id of the machine, while acknowledged records may be only in its page cache.
    pub(super) unsynced_boot: Option<String>,
    /// Identifies the files in which this was stored. A copy of them has another identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) files: Option<String>,
    /// Whether this process has started from such a copy.
    #[serde(skip)]
    pub(crate) is_copy: bool,
    /// On the leader: its voters, with which it resumes after a restart.
    pub(super) voters: Option<Voters>,
    /// The latest charter that the instance knows. Earlier releases drop it when they write the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub charter: Option<Charter>,
}

impl VoterState {
    pub(super) fn stamp(&self) -> CharterStamp {
        CharterStamp::of(self.charter.as_ref())
    }

    /// Whether the instance would store this charter of its group.
    ///
    /// An instance without a charter refuses one from before its synced term. It may have dropped a later one during a
    /// rollback, and a voter that was absent then must not bring the old voters back.
    pub(super) fn accepts(&self, charter: &Charter) -> bool {
        let is_current = self.charter.is_some() || charter.stamp.term >= self.synced;
        let has_voters = charter.voters.sets().all(|it| it.len() >= ELECTORS_MIN);
        let may_bind = self.is_member && is_current && has_voters;
        charter.stamp > self.stamp() && (may_bind || !charter.is_in_force())
    }

    /// Takes a charter if it [accepts](Self::accepts) it. Returns whether it did.
    pub(super) fn adopt(&mut self, charter: &Charter) -> bool {
        let is_accepted = self.accepts(charter);
        if is_accepted {
            self.charter = Some(charter.clone());
        }
        is_accepted
    }

    /// Takes a charter of its own, unless it knows a later one. Returns whether it did.
    pub(super) fn issue(&mut self, charter: &Charter) -> bool {
        if charter.stamp < self.stamp() {
            return false;
        }
        if charter.is_binding() {
            self.voters = Some(charter.voters.clone());
        }
        self.charter = Some(charter.clone());
        true
    }

    /// Returns the standing outside of quorum mode. Only a charter that has ended the elections remains.
    pub(super) fn after_leaving(&self) -> Self {
        Self {
            charter: self.charter.clone().filter(|it| !it.is_in_force()),
            ..Self::default()
        }
    }

    /// Asserts that this standing may replace `before`.
    pub(super) fn assert_follows(&self, before: &Self) {
        let has_left_quorum_mode = *self == self.after_leaving();
        if has_left_quorum_mode {
            return;
        }
        assert!(self.synced <= self.promised, "a term is promised first");
        assert!(
            self.promised >= before.promised,
            "a promise is never withdrawn"
        );
        assert!(self.synced >= before.synced, "the synced term only grows");
        if before.is_member {
            assert!(self.is_member, "a member leaves only with all its promises");
        }
    }

    /// Asserts that this is the standing of the leader of `term`. That is certain only under the fence.
    pub(super) fn assert_leads(&self, term: Term, own_id: &InstanceId) {
        assert_eq!(
            self.promised, term,
            "a later promise ends the leader's term"
        );
        assert_eq!(self.promised_to, *own_id, "a leader has its own promise");
        assert_eq!(self.synced, term, "a leader is synced in its term");
        assert!(self.is_member, "a leader is in quorum mode");
    }
}

/// Location of the file.
pub struct StandingFile {
    disk: Arc<dyn Disk>,
    paths: [PathBuf; 2],
    /// See [`VoterState::files`].
    files: Option<String>,
}

impl std::fmt::Debug for StandingFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.paths.fmt(f)
    }
}

impl StandingFile {
    /// Locates the file of a data directory. It is created by the first promise.
    pub fn new(disk: Arc<dyn Disk>, directory: &Path) -> Self {
        let paths = ["quorum.json", "quorum-copy.json"].map(|name| directory.join(name));
        let files = None;
        Self { disk, paths, files }
    }

    /// Sets the identity of the files of the data directory, which must differ in a copy of them.
    #[must_use]
    pub fn among(self, files: Option<String>) -> Self {
        Self { files, ..self }
    }

    /// Reads the first intact copy. Returns `None` if neither exists, and `InvalidData` if none is intact.
    fn read(&self) -> io::Result<Option<VoterState>> {
        let [first, second] = self
            .paths
            .each_ref()
            .map(|path| checked_json::load(&*self.disk, path));
        match (first, second) {
            (Ok(Some(standing)), _) | (_, Ok(Some(standing))) => Ok(Some(standing)),
            (Err(error), _) | (_, Err(error)) => Err(error),
            (Ok(None), Ok(None)) => Ok(None),
        }
    }

    /// Whether both copies are unusable. `is_expected` says that the instance is known to have made a promise.
    pub fn is_lost(&self, is_expected: bool) -> io::Result<bool> {
        match self.read() {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(true),
            read => Ok(read?.is_none() && is_expected),
        }
    }

    /// Replaces lost files with those of an instance that has never voted. The instance must have a new id by then.
    pub fn reset(&self) -> io::Result<()> {
        self.store(&VoterState::default())
    }

    pub(super) fn load(&self) -> io::Result<VoterState> {
        let mut standing = self.read()?.unwrap_or_default();
        // A copy may be older than the last acknowledgement of this voter, and only the others could tell.
        let stored = standing.files.take();
        standing.is_copy = stored.is_some() && self.files.is_some() && stored != self.files;
        standing.is_doubtful |= standing.is_copy && standing.is_member;
        Ok(standing)
    }

    pub(super) fn store(&self, standing: &VoterState) -> io::Result<()> {
        let paths = self.paths.each_ref().map(PathBuf::as_path);
        checked_json::store(&*self.disk, &paths, &self.stamped(standing))
    }

    /// Rewrites each copy that is missing, damaged or different from `standing`.
    pub(super) fn mend(&self, standing: &VoterState) -> io::Result<()> {
        let standing = &self.stamped(standing);
        let mend = |path: &PathBuf| checked_json::mend(&*self.disk, path, standing).map(drop);
        self.paths.iter().try_for_each(mend)
    }

    fn stamped(&self, standing: &VoterState) -> VoterState {
        VoterState {
            files: self.files.clone(),
            is_copy: false,
            ..standing.clone()
        }
    }
}
