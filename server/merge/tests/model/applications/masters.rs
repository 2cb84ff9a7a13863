//! Two or three masters that exchange records or states, restart, and clean up, at random.

use crate::random::Random;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use tandem_merge::stamp::{ms_of, stamp_of_ms};
use tandem_merge::{Concurrency, Draft, Object, Origin};
use tandem_model::{Held, Shown, Site};

pub(super) const KEY: &[u8] = b"k";
const STEPS: usize = 60;

#[derive(Clone, Copy)]
pub(super) struct Application {
    pub(super) name: &'static str,
    /// Whether it runs for longer, and sees many restarts.
    pub(super) is_long_lived: bool,
    /// Runs the request with this number. Returns its name.
    pub(super) request: fn(&mut Draft<'_>, usize, &mut Random) -> &'static str,
    /// Judges what a client reads.
    pub(super) judge: fn(&Reading<'_>) -> Result<(), String>,
}

/// An acknowledged request.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) number: usize,
    pub(super) name: &'static str,
    pub(super) time_ms: u64,
    /// The key as its master showed it afterwards.
    pub(super) shown: Option<Shown>,
    dot: (Origin, u64),
    held: Held,
}

impl Request {
    fn is_in(&self, held: &Held) -> bool {
        let (origin, sequence) = self.dot;
        held.get(&origin).is_some_and(|row| row.high >= sequence)
    }

    pub(super) fn has_observed(&self, other: &Self) -> bool {
        other.is_in(&self.held)
    }

    pub(super) fn deadline_ms(&self) -> Option<u64> {
        self.shown.as_ref()?.deadline.map(ms_of)
    }
}

/// The key at one master.
pub(super) struct Reading<'a> {
    pub(super) shown: Option<&'a Shown>,
    pub(super) now_ms: u64,
    /// The requests that have reached the master, oldest first.
    pub(super) requests: Vec<&'a Request>,
    /// Whether every master has all records.
    pub(super) is_final: bool,
    sites: &'a [Site],
}

impl Reading<'_> {
    /// Whether the journal of any master has the request as a loser. A clean-up that has written it again gives it a
    /// later sequence, and keeps its time.
    pub(super) fn is_in_journal(&self, request: &Request) -> bool {
        let (origin, sequence) = request.dot;
        let entries = self.sites.iter().flat_map(|it| &it.overruled.conflicts);
        entries.map(|it| &it.loser).any(|it| {
            let is_rewritten = it.sequence > sequence && it.time_ms == request.time_ms;
            it.incarnation == origin.incarnation && (it.sequence == sequence || is_rewritten)
        })
    }
}

pub(super) struct Masters {
    application: Application,
    random: Random,
    sites: Vec<Site>,
    now_ms: u64,
    incarnations: u64,
    requests: Vec<Request>,
    trace: String,
}

impl Masters {
    /// Runs one world. A failure has its seed and its trace.
    pub(super) fn run(seed: u64, application: Application) -> Result<(), String> {
        let members = &[1, 2, 3][..2 + seed as usize % 2];
        let site = |id: &u32| Site::new(*id, members).with_generations();
        let mut masters = Self {
            application,
            random: Random::new(seed),
            sites: members.iter().map(site).collect(),
            now_ms: 1_000,
            incarnations: 0,
            requests: Vec::new(),
            trace: String::new(),
        };
        let name = application.name;
        let result = masters.live();
        result.map_err(|text| format!("{}{name}, seed {seed}: {text}", masters.trace))
    }

    fn live(&mut self) -> Result<(), String> {
        let count = self.sites.len();
        (0..count).for_each(|at| self.heartbeat(at));
        let connected = self.random.pick(&[0.05, 0.3, 0.9]);
        let (steps, restarts) = if self.application.is_long_lived {
            (5 * STEPS, 1.0)
        } else {
            (STEPS, 0.3)
        };
        for _ in 0..steps {
            self.now_ms += self.random.pick(&[1, 1, 2, 5, 20, 60]);
            let at = self.random.below(count);
            match self.random.below(20) {
                0..9 => self.request(at),
                9..16 if self.random.chance(connected) => {
                    let from = (at + 1 + self.random.below(count - 1)) % count;
                    let limit = self.random.pick(&[0, 1, 3, usize::MAX, usize::MAX]);
                    self.take(at, from, limit);
                }
                16..19 => self.clean_up(at),
                19 if self.random.chance(restarts) => self.restart(at),
                _ => {}
            }
            self.judge(at, false)?;
        }
        self.exchange();
        (0..count).try_for_each(|at| self.judge(at, true))?;
        for _ in 0..8 {
            self.now_ms += 1;
            (0..count).for_each(|at| self.clean_up(at));
            self.exchange();
        }
        for wait_ms in [0, 30, 50, 1_000] {
            self.now_ms += wait_ms;
            (0..count).try_for_each(|at| self.judge(at, true))?;
        }
        let objects = self.sites.iter().flat_map(|it| it.data.objects.values());
        let left: Vec<_> = objects.filter(|it| it.has_absence()).collect();
        // An absence waits for the removal of its key, once that has expired.
        let is_overdue = |it: &&&Object| !it.has_content();
        match left.iter().find(is_overdue) {
            Some(object) => Err(format!("an absence stays: {object:?}")),
            None => Ok(()),
        }
    }

    fn note(&mut self, at: usize, event: &str) {
        writeln!(self.trace, "{} ms, master {at}: {event}", self.now_ms).unwrap();
    }

    fn request(&mut self, at: usize) {
        let (number, now) = (self.requests.len(), stamp_of_ms(self.now_ms));
        let (mut name, site) = ("", &mut self.sites[at]);
        let mut run = |draft: &mut Draft<'_>, _: &BTreeMap<Vec<u8>, Object>| {
            draft.set_concurrency(Concurrency::Always);
            name = (self.application.request)(draft, number, &mut self.random);
        };
        let held = site.data.held();
        let Some(record) = site.write(now, &mut || 0, Some(&mut run), false, &[]) else {
            return;
        };
        self.requests.push(Request {
            number,
            name,
            time_ms: self.now_ms,
            shown: site.visible(now).remove(KEY),
            dot: (record.origin, record.sequence),
            held,
        });
        self.note(at, &format!("{name} #{number}"));
    }

    fn heartbeat(&mut self, at: usize) {
        self.incarnations += 1;
        let site = &mut self.sites[at];
        let earlier = site.lives.iter().filter(|it| Some(**it) != site.origin());
        let ends = &site.data.history.ends;
        let closes: Vec<Origin> = earlier
            .filter(|it| !ends.contains_key(it))
            .copied()
            .collect();
        let now = stamp_of_ms(self.now_ms);
        site.write(now, &mut || self.incarnations, None, true, &closes);
    }

    fn restart(&mut self, at: usize) {
        self.note(at, "restart");
        self.sites[at].own = None;
        self.heartbeat(at);
    }

    fn clean_up(&mut self, at: usize) {
        self.note(at, "cleans up");
        self.heartbeat(at);
        let (now, site) = (stamp_of_ms(self.now_ms), &mut self.sites[at]);
        let due = site.due(now);
        let mut sweep = |draft: &mut Draft<'_>, _: &BTreeMap<Vec<u8>, Object>| {
            for key in &due {
                draft.sweep(key);
            }
        };
        site.write(now, &mut || 0, Some(&mut sweep), false, &[]);
        site.settle(now);
        site.drop_dead();
    }

    /// Takes up to `limit` records, or the state if that is 0.
    fn take(&mut self, to: usize, from: usize, limit: usize) {
        let now = stamp_of_ms(self.now_ms);
        let [target, source] = self.sites.get_disjoint_mut([to, from]).unwrap();
        let served = source.serve(&target.data.held()).filter(|_| limit > 0);
        let event = if let Some(mut records) = served {
            records.truncate(limit);
            for record in &records {
                target.keep_renewed(record, now);
                target.apply(record).unwrap();
            }
            format!("{} records of master {from}", records.len())
        } else {
            target.keep_renewed_from(source, now);
            let side = target.side_tree(source);
            target.switch(side).unwrap();
            format!("the state of master {from}")
        };
        self.note(to, &event);
    }

    fn exchange(&mut self) {
        let count = self.sites.len();
        while (self.sites.iter()).any(|it| it.data.held() != self.sites[0].data.held()) {
            for to in 0..count {
                let limit = self.random.pick(&[0, usize::MAX]);
                self.take(to, (to + 1) % count, limit);
            }
        }
    }

    fn judge(&self, at: usize, is_final: bool) -> Result<(), String> {
        let now = stamp_of_ms(self.now_ms);
        let (visible, held) = (self.sites[at].visible(now), self.sites[at].data.held());
        let reading = Reading {
            shown: visible.get(KEY),
            now_ms: self.now_ms,
            requests: self.requests.iter().filter(|it| it.is_in(&held)).collect(),
            is_final,
            sites: &self.sites,
        };
        let verdict = if is_final && visible != self.sites[0].visible(now) {
            Err("the masters differ".to_owned())
        } else {
            (self.application.judge)(&reading)
        };
        let object = self.sites[at].data.objects.get(KEY);
        verdict.map_err(|text| format!("master {at} at {} ms: {text}\n{object:?}", self.now_ms))
    }
}
