//! A group that is cut off for longer than any TTL, while both sides write and sweep.

use super::{Failure, World, covers, fail};
use tandem_merge::{Object, Stamp};

/// Number of rounds of an absence, and of steps in each.
const ROUNDS: usize = 4;
const ROUND_STEPS: u32 = 12;

/// Which keys the other groups remove without the absent one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Patience {
    /// Those created after the cut-off (rule 11).
    OfTheRule,
    /// All, as after a timeout.
    None,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Absence {
    group: usize,
    /// No record that the group holds from the others is later.
    cut_off: Stamp,
    patience: Patience,
}

impl World {
    /// Runs the world with an absence in the middle. Returns the number of keys that were removed without the absent
    /// group.
    pub(crate) fn run_with_absence(&mut self, patience: Patience) -> Result<usize, Failure> {
        for _ in 0..self.steps {
            self.step()?;
        }
        self.exchange_among_present()?;
        self.cut_off_a_group(patience);
        let mut removed = 0;
        for _ in 0..ROUNDS {
            for _ in 0..ROUND_STEPS {
                self.step()?;
            }
            self.time += self.random.pick(&[5, 30, 1_000]);
            removed += self.sweep_without_the_absent()?;
        }
        self.absence = None;
        self.log(|_| "the absence ends".into());
        self.run()?;
        Ok(removed)
    }

    /// Whether an absence separates two instances.
    pub(super) fn is_cut(&self, a: usize, b: usize) -> bool {
        self.is_absent(a) != self.is_absent(b)
    }

    fn is_absent(&self, at: usize) -> bool {
        self.absence.is_some_and(|it| it.group == self.group(at))
    }

    fn cut_off_a_group(&mut self, patience: Patience) {
        let group = self.random.below(self.groups.len());
        self.absence = Some(Absence {
            group,
            cut_off: self.late() as Stamp,
            patience,
        });
        self.sessions.clear();
        self.trees.clear();
        self.log(|_| format!("group {} is cut off", group + 1));
    }

    /// Returns the primaries that run, except that of the absent group.
    fn present_writers(&self) -> Vec<usize> {
        let is_present = |at: &usize| !self.is_absent(*at) && !self.down.contains(at);
        self.writer.iter().copied().filter(is_present).collect()
    }

    fn exchange_among_present(&mut self) -> Result<(), Failure> {
        let present = self.present_writers();
        for dst in &present {
            for src in &present {
                self.pull(*dst, *src)?;
            }
        }
        Ok(())
    }

    /// Lets the present groups confirm expiries to each other, and sweep.
    fn sweep_without_the_absent(&mut self) -> Result<usize, Failure> {
        let mut present = self.present_writers();
        present.retain(|at| !self.has_holes(*at));
        for _ in 0..2 {
            for at in &present {
                self.write_heartbeat(*at)?;
            }
            self.exchange_among_present()?;
        }
        let mut removed = 0;
        for at in present {
            let keys = self.due_without_the_absent(at);
            for key in &keys {
                self.check_that_the_absent_lack(at, key)?;
            }
            if !keys.is_empty() {
                removed += keys.len();
                self.write(at, &[super::Command::Sweep(keys)], false, &[])?;
            }
        }
        Ok(removed)
    }

    /// Returns the keys that are due only because the absent group is not asked.
    fn due_without_the_absent(&self, at: usize) -> Vec<Vec<u8>> {
        let absence = self.absence.expect("a group is absent");
        let absent = self.sites[self.writer[absence.group]].server_id;
        let confirmed = self.sites[at].due(self.wall(at));
        let mut site = self.sites[at].clone();
        site.members.retain(|it| *it != absent);
        let is_missed = |object: &Object| object.created_at() > absence.cut_off;
        let mut keys = site.due(self.wall(at));
        keys.retain(|key| !confirmed.contains(key));
        keys.retain(|key| absence.patience == Patience::None || is_missed(&site.data.objects[key]));
        keys
    }

    /// Checks that the absent group has no write that a sweep of the key removes, and so cannot have renewed it.
    fn check_that_the_absent_lack(&self, at: usize, key: &[u8]) -> Result<(), Failure> {
        let data = &self.sites[at].data;
        for absent in (0..self.sites.len()).filter(|it| self.is_absent(*it)) {
            let held = self.held(absent);
            for (cell, dot) in data.objects[key].dots() {
                let origin = data.history.origins.origin(dot.origin);
                if covers(&held, &origin.expect("a known origin"), dot.sequence) {
                    let (name, other) = (&self.names[at], &self.names[absent]);
                    let text = format!("{name} sweeps {cell:?} of {key:?}, which {other} has");
                    return fail("swept in an absence", text);
                }
            }
        }
        Ok(())
    }
}
