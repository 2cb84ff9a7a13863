//! Finds the users and functions of a moment.
//!
//! A backup and each chunk have them as of their own time. The edits of the last chunk before the moment, and of the
//! later ones, lead from there to the moment. Repeating an edit that the chunk includes changes nothing.

use tandem_link::backup::{Change, Edit, SavedUsers};
use tandem_merge::Stamp;
use tandem_merge::stamp::ms_of;

use super::archive::Base;
use super::chunks::Header;
use super::time::time_at;
use crate::libraries::Libraries;

/// Returns the edits of both, unless some are unknown.
pub(super) fn concatenated(
    first: Option<Vec<Edit>>,
    second: Option<Vec<Edit>>,
) -> Option<Vec<Edit>> {
    first.zip(second).map(|(mut all, more)| {
        all.extend(more);
        all
    })
}

/// The knowledge of a restore about the definitions before its moment.
pub(super) struct Definitions {
    base: Base,
    until: Stamp,
    /// The users of the last chunk that has changed them between the backup and the moment.
    users: SavedUsers,
    /// The checksum of the functions in the backup, or in the last chunk between it and the moment.
    pub(super) functions: Option<String>,
    /// The end of that backup or chunk.
    known_ms: u64,
    /// The edits before the moment, from that chunk on.
    edits: Vec<Edit>,
    /// The end of a later chunk whose edits are unknown, and that has other definitions.
    changed_ms: Option<u64>,
    /// The time of the last change of an import's state, and whether data was missing from then on.
    import: (Stamp, bool),
}

impl Definitions {
    /// Begins with the users and the checksum of the functions in a backup.
    pub(super) fn new(
        base: &Base,
        until: Stamp,
        users: SavedUsers,
        functions: Option<String>,
    ) -> Self {
        Self {
            base: base.clone(),
            until,
            users,
            functions,
            known_ms: base.ended_ms,
            edits: Vec::new(),
            changed_ms: None,
            import: (0, false),
        }
    }

    /// Takes the next chunk, up to the one that completes the moment.
    pub(super) fn advance(&mut self, header: &Header) {
        // A backup has the users of its beginning, and the functions of its end.
        let is_after = |ms| (ms..ms_of(self.until)).contains(&header.read_ms);
        let is_before_moment = header.read_ms < ms_of(self.until);
        if let Some(changed) = header
            .changed_users
            .as_ref()
            .filter(|_| is_after(self.base.begun_ms))
        {
            self.users.clone_from(changed);
        }
        let is_known = is_after(self.base.ended_ms);
        if is_known {
            self.functions.clone_from(&header.functions);
            self.known_ms = header.read_ms;
        }
        if is_known || (is_before_moment && header.edits.is_none()) {
            self.edits.clear();
        }
        if !is_before_moment && header.edits.is_none() && self.differ_from(header) {
            self.changed_ms = Some(header.read_ms);
        }
        self.add_edits(header);
    }

    /// Whether a function has changed, or a user that may have lost access. Leaving out a new user grants nothing.
    fn differ_from(&self, header: &Header) -> bool {
        let users = header.changed_users.as_ref();
        header.functions != self.functions || users.is_some_and(|it| !self.users.remain_in(it))
    }

    /// Takes the edits of a chunk. Those of another master can arrive after the moment.
    pub(super) fn add_edits(&mut self, header: &Header) {
        for edit in header.edits.iter().flatten() {
            match edit.change {
                _ if edit.time >= self.until => {}
                Change::Partial(is_partial) if edit.time >= self.import.0 => {
                    self.import = (edit.time, is_partial);
                }
                _ => self.edits.push(edit.clone()),
            }
        }
    }

    /// Whether an import from Redis had only a part of its data at the moment.
    pub(super) fn is_partial(&self) -> bool {
        self.import.1
    }

    /// Returns the reason why the definitions of the moment are unknown, and the remedy.
    pub(super) fn doubt(&self) -> Option<(String, String)> {
        let (from, to) = (time_at(self.known_ms + 1), time_at(self.changed_ms? + 1));
        Some((
            format!("users or functions were changed at an unknown time between {from} and {to}"),
            "choose the later of these times".to_owned(),
        ))
    }

    /// Returns the users of the moment, and changes the libraries of [`Self::functions`] into those of the moment.
    pub(super) fn finish(mut self, libraries: &mut Libraries) -> SavedUsers {
        self.edits.sort_by_key(|edit| edit.time);
        for edit in self.edits {
            match edit.change {
                Change::User(name, rules) => self.users.set(&name, rules.as_deref()),
                Change::Library(name, Some(code)) => {
                    libraries.insert(name.into(), code.as_bytes().to_vec());
                }
                Change::Library(name, None) => drop(libraries.remove(name.as_bytes())),
                Change::NoUsers => self.users = SavedUsers::default(),
                Change::NoLibraries => libraries.clear(),
                Change::Partial(_) => {}
            }
        }
        self.users
    }
}

#[test]
fn a_change_that_an_earlier_release_has_not_timed_is_a_doubt() -> anyhow::Result<()> {
    use serde_json::{from_value, json};
    use tandem_merge::stamp::stamp_of_ms;

    let position = json!({"databases": {}});
    let base = from_value(json!({"position": position, "begun_ms": 0, "ended_ms": 1}))?;
    for (moment_ms, has_doubt) in [(5, false), (15, true), (21, false)] {
        let until = stamp_of_ms(moment_ms);
        let mut definitions = Definitions::new(&base, until, SavedUsers::default(), None);
        for (read_ms, functions) in [(10, None), (20, Some("new")), (30, Some("new"))] {
            definitions.advance(&from_value(json!({
                "since": position, "from": position, "to": position,
                "read_ms": read_ms, "complete_ms": read_ms, "functions": functions,
            }))?);
            if read_ms >= moment_ms {
                break;
            }
        }
        assert_eq!(definitions.doubt().is_some(), has_doubt, "{moment_ms}");
    }
    Ok(())
}
