//! The removals in a received state that local writes survive. A removal leaves no trace, so it shows only where the
//! local state proves that the other side once had the element. Local removals are compared where their records arrive.

use super::contest::{Contest, only_element};
use super::text;
use crate::cell::{Cell, rank};
use crate::effect::{Kind, ROSTER};
use crate::hidden::NOTHING;
use crate::object::Object;
use crate::origin::Origins;
use crate::roster::is_on_roster;
use crate::stamp::NEVER;
use crate::vv::VersionVector;
use tandem_proto::ServerId;

/// Two states of a key, or the same parts of them.
pub(super) struct Removals<'a> {
    pub(super) mine: &'a Object,
    pub(super) my_vv: &'a VersionVector,
    pub(super) theirs: Option<&'a Object>,
    pub(super) their_vv: &'a VersionVector,
}

impl Removals<'_> {
    /// Notes the removals that the two states prove.
    pub(super) fn infer(&self, contest: &mut Contest<'_>) {
        let mine = self.mine;
        let origins = contest.origins;
        let was_known = mine.type_writes().any(|one| self.their_vv.covers(one.dot));
        let is_gone = self
            .theirs
            .is_none_or(|it| it.type_writes().next().is_none() && !it.has_content());
        let may_have_expired = is_gone && !matches!(mine.deadline(), 0 | NEVER);
        if !was_known || may_have_expired {
            return;
        }
        if is_gone {
            let (kind, name) = only_element(mine).unwrap_or((Kind::String, &[][..]));
            // An absence is compared with the values of a string.
            let is_known = kind == Kind::String && self.theirs.is_some_and(Object::has_absence);
            if is_known || self.note(contest, kind, name, &mine.cell(kind, name, origins)) {
                return;
            }
        }
        // A hash that was replaced, or whose fields expire, loses fields without a command that names them.
        if self.theirs.is_some_and(|it| it.has_other_than(Kind::Hash)) || mine.has_field_expiry() {
            return;
        }
        // Adding a field writes the roster. So if the other side has seen it, local writes have only overwritten fields.
        let rosters = mine.cell(Kind::FieldExpiry, ROSTER, origins).dots;
        if rosters.is_empty() || rosters.iter().any(|one| !self.their_vv.covers(one.dot)) {
            return;
        }
        for (field, cell) in mine.cells(Kind::Hash) {
            let has_field = |it: &Object| it.cell(Kind::Hash, field, origins).is_visible(&NOTHING);
            if cell.dots.iter().any(|one| !self.their_vv.covers(one.dot))
                && !self.theirs.is_some_and(has_field)
                && rosters.iter().any(|one| is_on_roster(one.value, field))
            {
                self.note(contest, Kind::Hash, field, &cell);
            }
        }
    }

    /// Notes the removal of an element if a write survives it. Returns whether one does.
    fn note(&self, contest: &mut Contest<'_>, kind: Kind, name: &[u8], cell: &Cell<'_>) -> bool {
        let origins = contest.origins;
        let survivors = cell
            .dots
            .iter()
            .filter(|one| one.dot.sequence > self.their_vv.high(one.dot.origin));
        let Some(winner) = survivors.max_by_key(|one| rank(one.dot, one.stamp, origins)) else {
            return false;
        };
        let Some(server_id) = self.remover(origins) else {
            return false;
        };
        let value = text::value(kind, winner.value);
        let field = text::field(kind, name);
        contest.survived_unknown(
            field.as_deref(),
            server_id,
            (winner.dot, winner.stamp),
            &value,
        );
        true
    }

    /// Returns the server id of the records that only the received state has: 0 if they have several, and `None` if
    /// there are no such records.
    fn remover(&self, origins: &Origins) -> Option<ServerId> {
        let all = self.their_vv.rows().map(|(origin, _)| origin);
        all.filter(|origin| self.their_vv.high(*origin) > self.my_vv.high(*origin))
            .map(|origin| origins.named(origin).server_id)
            .reduce(|one, other| if one == other { one } else { ServerId::NONE })
    }
}
