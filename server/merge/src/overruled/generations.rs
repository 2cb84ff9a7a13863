//! The replacements and removals of a key that lose against a later one, and the changes that lose with their value
//! (merge-model.md, rule 24). The merged object tells the outcome.

use super::contest::{AreRivals, Contest, Party};
use super::patches::describe;
use crate::effect::Kind;
use crate::generation::Role;
use crate::object::{Object, TypeDot};
use crate::origin::Origins;
use crate::patch::Patch;
use tandem_proto::conflict::Rule;

impl Contest<'_> {
    /// Compares the generations of a merged key. Must follow the comparison of its values and types.
    pub(super) fn generations(&mut self, object: &Object, are_rivals: AreRivals<'_>) {
        let lives = object.lives().filter(|_| object.is_named());
        let Some((lives, winner)) = lives.as_ref().and_then(|it| Some((it, it.winner()?))) else {
            return;
        };
        let kept = party(object, winner, self.origins);
        // Equal values do not conflict, but equal types say nothing about the elements.
        let is_same = |lost: Party<'_>| winner.kind == Kind::String && lost.1 == kept.1;
        let mut note = |rule, lost: Party<'_>| {
            let ((dot, _), _) = lost;
            if are_rivals(dot, winner.dot) && !self.has_lost_key(dot) && !is_same(lost) {
                self.note(rule, None, lost, kept);
            }
        };
        for removal in object.absences() {
            if removal.naming.span.is_none() && removal.stamp < winner.stamp {
                note(Rule::WriteOverRemoval, ((removal.dot, removal.stamp), None));
            }
        }
        for loser in lives.losers() {
            if loser.kind != Kind::String {
                // Two saves of a document are compared by their roots.
                let are_saves = loser.kind == Kind::Json && winner.kind == Kind::Json;
                if loser.naming.role == Role::Whole && !are_saves {
                    let name = loser.kind.name().as_bytes();
                    note(Rule::LaterValue, ((loser.dot, loser.stamp), Some(name)));
                }
                continue;
            }
            for (name, cell) in object.cells(Kind::String) {
                for write in cell.dots.iter().filter(|it| it.stamp == loser.stamp) {
                    let patch = Patch::decode(write.value).filter(|_| !name.is_empty());
                    if patch.is_some_and(Patch::is_void) {
                        continue;
                    }
                    let text = patch.map(describe);
                    let value = text.as_deref().unwrap_or(write.value);
                    note(Rule::LaterValue, ((write.dot, write.stamp), Some(value)));
                }
            }
        }
    }
}

/// Returns a replacement with its value or the name of its type, or a removal.
fn party<'o>(object: &'o Object, write: TypeDot, origins: &Origins) -> Party<'o> {
    let mut values = object.cell(Kind::String, &[], origins).dots.into_iter();
    let value = values.find(|one| one.stamp == write.stamp);
    let value = value.map_or(write.kind.name().as_bytes(), |one| one.value);
    (
        (write.dot, write.stamp),
        (!write.is_absence()).then_some(value),
    )
}
