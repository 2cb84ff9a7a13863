//! The edits that led to a version of a user, in bounded space. Pure.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tandem_acl::{DefaultChannels, User, replayable};
use tandem_merge::Stamp;

/// Number of edits whose rules are kept. A version that has missed an earlier one loses its own grants in a merge.
const EDITS_MAX: usize = 16;
/// Number of writers that are kept. Edits from before the last edits of all of them count as observed.
const WRITERS_MAX: usize = 64;

/// The incarnation of the origin that made an edit.
type Writer = u64;

/// One `ACL SETUSER`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Edit {
    time: Stamp,
    writer: Writer,
    /// With hashes in place of passwords, and one character for each byte.
    rules: Vec<String>,
    /// Whether `acl-pubsub-default` was `allchannels`.
    has_all_channels: bool,
    /// The hashes of the passwords that the user had before the edit, but not after it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    removed: Vec<String>,
}

impl Edit {
    pub(super) fn new(
        writer: Writer,
        time: Stamp,
        rules: &[&[u8]],
        channels: DefaultChannels,
    ) -> Self {
        let text = |rule: Vec<u8>| rule.into_iter().map(char::from).collect::<String>();
        Self {
            time,
            writer,
            rules: replayable(rules).into_iter().map(text).collect(),
            has_all_channels: channels == DefaultChannels::All,
            removed: Vec::new(),
        }
    }

    /// Records the passwords that the edit has removed, which a rule such as `resetpass` does not name.
    pub(super) fn note_removed(&mut self, before: &User, after: &User) {
        self.removed = before.hashes().to_vec();
        self.removed.retain(|hash| !after.hashes().contains(hash));
    }

    fn adds(&self, hash: &str) -> bool {
        self.rules.contains(&format!("#{hash}"))
    }

    fn removes(&self, hash: &str) -> bool {
        self.removed.iter().any(|one| one == hash) || self.rules.contains(&format!("!{hash}"))
    }

    fn replay(&self, user: &mut User) {
        let channels = if self.has_all_channels {
            DefaultChannels::All
        } else {
            DefaultChannels::None
        };
        for rule in &self.rules {
            let bytes: Vec<u8> = rule.chars().map(|one| one as u8).collect();
            user.replay(&bytes, channels);
        }
    }
}

/// Times of one writer's edits: `forgotten` ≤ `last`.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Progress {
    /// The last edit whose rules were dropped, or 0.
    forgotten: Stamp,
    last: Stamp,
}

/// A version vector, and the rules of the latest edits that it covers.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct History {
    writers: BTreeMap<Writer, Progress>,
    edits: BTreeSet<Edit>,
}

impl History {
    /// Adds an edit after all others, whatever its writer's clock says.
    pub(super) fn push(&mut self, mut edit: Edit) {
        let latest = self.writers.values().map(|one| one.last).max();
        edit.time = edit.time.max(latest.unwrap_or(0).saturating_add(1));
        self.writers.entry(edit.writer).or_default().last = edit.time;
        self.edits.insert(edit);
        self.trim();
    }

    /// Adds the edits of another history.
    pub(super) fn join(&mut self, other: &Self) {
        for (writer, theirs) in &other.writers {
            let own = self.writers.entry(*writer).or_default();
            own.forgotten = own.forgotten.max(theirs.forgotten);
            own.last = own.last.max(theirs.last);
        }
        self.edits.extend(other.edits.iter().cloned());
        self.trim();
    }

    fn trim(&mut self) {
        while self.edits.len() > EDITS_MAX
            && let Some(edit) = self.edits.pop_first()
        {
            let progress = self.writers.entry(edit.writer).or_default();
            progress.forgotten = progress.forgotten.max(edit.time);
        }
        while self.writers.len() > WRITERS_MAX
            && let Some((_, writer)) = self.oldest()
        {
            self.writers.remove(&writer);
        }
    }

    fn oldest(&self) -> Option<(Stamp, Writer)> {
        self.writers
            .iter()
            .map(|(writer, one)| (one.last, *writer))
            .min()
    }

    fn has_observed(&self, writer: Writer, time: Stamp) -> bool {
        match self.writers.get(&writer) {
            Some(progress) => time <= progress.last,
            None if self.writers.len() < WRITERS_MAX => time == 0,
            None => Some((time, writer)) < self.oldest(),
        }
    }

    /// Whether it has observed all edits of the other.
    pub(super) fn covers(&self, other: &Self) -> bool {
        let mut writers = other.writers.iter();
        writers.all(|(writer, one)| self.has_observed(*writer, one.last))
    }

    /// Returns the time of the last edit that has added one of these passwords, unless it is forgotten.
    pub(super) fn last_addition(&self, hashes: &[String]) -> Option<Stamp> {
        let adds_one = |edit: &&Edit| hashes.iter().any(|hash| edit.adds(hash));
        self.edits.iter().rfind(adds_one).map(|edit| edit.time)
    }

    /// Whether an edit that `theirs` has missed knew a password and has removed it. Any forgotten edit may have.
    pub(super) fn may_have_removed(&self, hash: &str, theirs: &Self) -> bool {
        let mut writers = self.writers.iter();
        let mut removals = self.edits.iter().filter(|edit| edit.removes(hash));
        writers.any(|(writer, one)| !theirs.has_observed(*writer, one.forgotten))
            || removals.any(|edit| !theirs.has_observed(edit.writer, edit.time))
    }

    /// Returns a user with the history `theirs`, less all that the edits which it has missed take away. Returns `None` if
    /// some of those are forgotten.
    pub(super) fn restrict(&self, user: &User, theirs: &Self) -> Option<User> {
        let mut kept = user.clone();
        // Each writer separately, because a grant undoes only a revocation that it has observed.
        for (writer, progress) in &self.writers {
            if !theirs.has_observed(*writer, progress.forgotten) {
                return None;
            }
            let mut edited = user.clone();
            for edit in &self.edits {
                if edit.writer == *writer && !theirs.has_observed(*writer, edit.time) {
                    edit.replay(&mut edited);
                }
            }
            if edited != *user {
                kept = kept.intersection(&user.limited_to(&edited));
            }
        }
        Some(kept)
    }
}
