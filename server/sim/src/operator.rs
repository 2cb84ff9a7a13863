//! The simulated operator: starts what is down, gives roles, repairs what is not whole, and says who pulls from
//! whom.

use crate::checker::elements;
use crate::disk::Crash;
use crate::failure::Failure;
use crate::instance::{Held, Instance, Obstacle};
use crate::link::{Link, Over};
use crate::sabotage::Sabotage;
use crate::world::World;
use tandem_link::{FullMode, RefuseCode};
use tandem_proto::status::LinkKind;

/// A link that should be: why, who pulls, from whom.
pub(crate) type Wanted = (LinkKind, usize, usize);

/// Whether `a` holds something that `b` lacks.
pub(crate) fn holds_more(a: &Held, b: &Held) -> bool {
    a.iter()
        .any(|(origin, row)| row.high > b.get(origin).map_or(0, |held| held.high))
}

impl World {
    /// One round.
    pub(crate) fn operate(&mut self) -> Result<(), Failure> {
        for at in 0..self.instances.len() {
            let instance = &self.instances[at];
            if instance.store.is_none() && self.now_ms >= instance.starts_ms {
                self.start(at)?;
            }
            self.give_role(at);
            if self.is_healing && self.has_lost_only_copy(at) {
                self.rebuild(at);
            }
        }
        self.tend_leaver();
        let wanted = self.wanted();
        let is_unwanted =
            |link: &&mut Link| !wanted.contains(&(link.kind, link.receiver, link.source));
        let unwanted = self.links.iter_mut().filter(is_unwanted);
        unwanted.for_each(Link::close);
        for (kind, receiver, source) in wanted {
            let is_there = |link: &Link| {
                (link.kind, link.receiver, link.source) == (kind, receiver, source)
                    && !link.is_closed()
            };
            let waits = self.backoff.get(&(receiver, source)).copied().unwrap_or(0);
            if self.now_ms < waits
                || self.is_cut(receiver, source)
                || self.links.iter().any(is_there)
            {
                continue;
            }
            self.dial(kind, receiver, source);
        }
        Ok(())
    }

    fn dial(&mut self, kind: LinkKind, receiver: usize, source: usize) {
        if kind == LinkKind::Handover {
            let (theirs, mine) = (
                self.instances[source].held(),
                self.instances[receiver].held(),
            );
            // A hole is filled by a mate, too: it may be the only one that has it.
            let repairs = self.instances[receiver].obstacle() == Some(Obstacle::Holes)
                && self.instances[source].obstacle().is_none()
                && !holds_more(&mine, &theirs);
            if !repairs && !holds_more(&theirs, &mine) {
                return;
            }
            self.instances[receiver].merges_handover = repairs;
        }
        let (instances, mut around) = self.around();
        let link = Link::dial(kind, receiver, source, &instances[receiver], &mut around);
        if let Some(link) = link {
            self.links.push(link);
        }
    }

    /// Starts a process. One whose log cannot be read after damage begins with an empty volume.
    pub(crate) fn start(&mut self, at: usize) -> Result<(), Failure> {
        let instance = &mut self.instances[at];
        // Ignore failures from before this start.
        let _before = instance.disk.has_failed();
        let reports = match instance.start(self.now_ms, &mut self.random) {
            Ok(report) => report,
            Err(_) if instance.disk.has_failed() => {
                // The disk refused its service; the next start tries again.
                instance.starts_ms = self.now_ms + 50;
                return Ok(());
            }
            Err(_) if instance.is_damaged => {
                instance.replace_volume();
                instance.start(self.now_ms, &mut self.random)?
            }
            Err(failure) => return Err(failure),
        };
        let instance = &self.instances[at];
        for report in &reports {
            if !report.corruptions.is_empty() && !instance.is_damaged {
                let text = format!("{}: {:?}", instance.name, report.corruptions);
                return Err(Failure::new("corruption out of nothing", text));
            }
        }
        self.ledger.restarted(at, |number, life, element| {
            let mut databases = instance.databases().filter(|one| one.number == number);
            databases.any(|one| elements(one, life).is_ok_and(|found| found.contains(&element)))
        });
        let name = instance.name.clone();
        let torn: u64 = reports.iter().map(|report| report.torn_bytes).sum();
        let obstacle = instance.obstacle();
        self.report.starts += 1;
        self.report.holes += u64::from(obstacle == Some(Obstacle::Holes));
        self.say(|| format!("{name} starts, torn {torn}, {obstacle:?}"));
        if let Some((held, digest)) = self.expected.remove(&at) {
            let (now_held, now_digest) = (self.instances[at].held(), self.digest(at)?);
            if now_held != held || now_digest != digest {
                let text = format!(
                    "{name}: held {held:?}, now {now_held:?}; digest equal: {}",
                    digest == now_digest
                );
                return Err(Failure::new("restart", text));
            }
        }
        Ok(())
    }

    /// Whether damage has destroyed a record of an instance's own group that no other instance holds.
    fn has_lost_only_copy(&self, at: usize) -> bool {
        let instance = &self.instances[at];
        let are_up = self.instances.iter().all(|one| one.store.is_some());
        if !instance.is_damaged || !are_up || instance.obstacle() != Some(Obstacle::Holes) {
            return false;
        }
        let all: Vec<Held> = self.instances.iter().map(Instance::held).collect();
        all[at].iter().any(|(place, row)| {
            let rows = || all.iter().filter_map(|held| held.get(place));
            let is_nowhere = |&(_, last): &(u64, u64)| !rows().any(|row| row.covers(last));
            place.1.server_id == instance.identity.server_id && row.holes.iter().any(is_nowhere)
        })
    }

    /// Replaces the volume of an instance, as an administrator would. The writes of its group may be lost.
    fn rebuild(&mut self, at: usize) {
        self.stop(at, Crash::Process);
        self.ledger.excuse(self.instances[at].identity.server_id);
        self.instances[at].replace_volume();
        let name = self.name(at);
        self.say(|| format!("{name} is rebuilt, because no instance has its missing records"));
    }

    fn give_role(&mut self, at: usize) {
        let group = self.instances[at].group;
        let is_chosen = self.writers[group] == at;
        let epoch = self.epochs[group];
        let instance = &mut self.instances[at];
        let obstacle = instance.obstacle();
        if obstacle == Some(Obstacle::Down) {
            return;
        }
        if obstacle == Some(Obstacle::Poisoned) {
            self.stop(at, Crash::Process);
            return;
        }
        let (writes, requested) = (instance.own().is_some(), instance.requested_resync);
        if obstacle == Some(Obstacle::Holes)
            || requested.is_some_and(|mode| mode != FullMode::Overwrite)
        {
            // Merge for writers, replace for replicas.
            instance.requested_resync = Some(if is_chosen {
                FullMode::Merge
            } else {
                FullMode::Replace
            });
        }
        let is_old = instance.identity.writer_epoch != epoch;
        if is_chosen && (!writes || is_old) && obstacle.is_none() {
            let same = self.sabotage == Sabotage::SameLife;
            instance.become_writer(epoch, &mut self.random, same);
        } else if !is_chosen
            && (writes || instance.identity.is_writer)
            && !self.zombies.contains(&at)
        {
            instance.become_replica(epoch);
        }
    }

    /// Everything that should be linked now.
    fn wanted(&self) -> Vec<Wanted> {
        let mut wanted = Vec::new();
        let is_up = |at: usize| self.instances[at].store.is_some();
        for at in (0..self.instances.len()).filter(|at| is_up(*at)) {
            let group = self.instances[at].group;
            let writer = self.writers[group];
            if at == writer || self.zombies.contains(&at) {
                // One that was removed still dials, and is refused.
                let others = (0..self.writers.len())
                    .filter(|g| self.settings.shape.has(group, *g) && !self.is_removed(*g));
                let sources = others.map(|other| self.writers[other]);
                wanted.extend(sources.map(|source| (LinkKind::Peer, at, source)));
            } else {
                wanted.push((LinkKind::Replica, at, writer));
            }
            if at == writer {
                let mates = (0..self.instances.len())
                    .filter(|mate| *mate != at && self.instances[*mate].group == group);
                wanted.extend(mates.map(|mate| (LinkKind::Handover, at, mate)));
            }
        }
        wanted.retain(|(_, _, source)| is_up(*source));
        wanted
    }

    /// Schedules the reconnect of an ended link, and requests a full resync if one is needed.
    pub(crate) fn link_ended(&mut self, link: &Link, over: Over) -> Result<(), Failure> {
        let pause = 10 + self.random.below(100) as u64;
        self.backoff
            .insert((link.receiver, link.source), self.now_ms + pause);
        let code = match over {
            Over::Broken(failure) => return Err(failure),
            Over::Passing(text) => {
                let (to, from) = (self.name(link.receiver), self.name(link.source));
                self.say(|| format!("{to} <- {from} ends: {text}"));
                return Ok(());
            }
            Over::Refused(code) => code,
        };
        let (to, from) = (self.name(link.receiver), self.name(link.source));
        self.say(|| format!("{to} <- {from} refused: {code:?}"));
        match code {
            RefuseCode::LostPlace => {
                self.report.lost_places += 1;
                let requested = &mut self.instances[link.receiver].requested_resync;
                match link.kind {
                    LinkKind::Handover => {}
                    LinkKind::Peer => *requested = Some(FullMode::Merge),
                    LinkKind::Replica => *requested = Some(FullMode::Replace),
                }
            }
            RefuseCode::ServerId if self.is_leaving_at(link) => self.refuse_leaver(),
            RefuseCode::HandoverFirst
            | RefuseCode::Hole
            | RefuseCode::Failed
            | RefuseCode::Superseded => {}
            other => {
                let text = format!("{to} <- {from}: {other:?}");
                return Err(Failure::new("refused", text));
            }
        }
        Ok(())
    }

    pub(crate) fn name(&self, at: usize) -> String {
        self.instances[at].name.clone()
    }
}
