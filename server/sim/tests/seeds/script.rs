//! Plays a script: statements that are separated by `;`. The letter `a` is the holder of `-rw` at the start, and `b` to
//! `e` are the rest of its group in random order. X and Y are words of such letters; surplus letters are ignored.
//!
//! | Statement | Effect |
//! |---|---|
//! | `groups 3 5 3+3` | Comes first. The seed picks one of these layouts; the first of three groups is a hub |
//! | `wait MS`, `wait MS MS` | Lets a fixed or a random time pass |
//! | `expect MS CONDITION` | Waits for a condition of [`World::holds`], and fails if that takes longer |
//! | `await MS CONDITION` | The same, without failing |
//! | `absent`, `pause`, `scale N`, `update` | Removes the operator, or edits the resource |
//! | `cut X Y`, `lag X Y`, `mute X Y`, `heal` | Blocks everything, only links, only calls, or nothing any more |
//! | `prefer X Y`, `release X`, `appoint X Y` | `QUORUM PREFER` of voters or `Appointed`, and `QUORUM VOTERS` |
//! | Others | Act on each instance of X; see [`World::act_on`] |

use crate::call::{Command, Nomination, OPERATOR};
use crate::failure::Failure;
use crate::instance::Pause;
use crate::resource::Resource;
use crate::unrest::Channel;
use crate::workload;
use crate::world::World;
use tandem_link::quorum::ORDERED_BALLOT_TIMEOUT_MS;
use tandem_link::routing::Phase;
use tandem_plan::Step;
use tandem_proto::InstanceId;
use tandem_proto::status::LinkState;
use tandem_proto::status::quorum::{Authority, ElectionMode, Preferences, Voters};
use tandem_sim::disk::Crash;
use tandem_sim::random::Random;

/// Longest wait for a move of `-rw` that began while the world formed.
const MOVE_MS_MAX: u64 = 5_000;

/// The instances that the letters stand for.
struct Cast(Vec<usize>);

impl Cast {
    fn of(&self, letters: &str) -> Vec<usize> {
        let places = letters.bytes().map(|it| usize::from(it - b'a'));
        places.filter_map(|it| self.0.get(it).copied()).collect()
    }
}

fn number(word: &str) -> u64 {
    word.parse().expect("the script has a number here")
}

/// Returns the number of instances in each group.
pub(crate) fn draw_groups(script: &str, random: &mut Random) -> Vec<usize> {
    let first = script.split(';').next().unwrap_or_default();
    let layouts: Vec<&str> = first.split_whitespace().skip(1).collect();
    let sizes = random.pick(&layouts).split('+');
    sizes.map(|it| number(it) as usize).collect()
}

impl World {
    pub(crate) fn play(&mut self, script: &str) -> Result<(), Failure> {
        self.wait(MOVE_MS_MAX, |world| !world.is_moving_rw())?;
        let holder = self.operator.as_ref().and_then(Resource::rw_target);
        let holder = holder.expect("the world has formed");
        let mut cast = Cast(vec![holder]);
        for at in self
            .group(self.instances[holder].group)
            .filter(|at| *at != holder)
        {
            let place = 1 + self.random.below(cast.0.len());
            cast.0.insert(place, at);
        }
        for statement in script.split(';').skip(1).chain(["start abcde"]) {
            let words: Vec<&str> = statement.split_whitespace().collect();
            self.say(|| format!("script: {} {:?}", words.join(" "), cast.0));
            self.perform(&cast, &words)?;
        }
        Ok(())
    }

    fn is_moving_rw(&self) -> bool {
        let Some(resource) = &self.operator else {
            return false;
        };
        let mut tasks = resource.tracker.running.iter();
        let is_open = |at: usize| self.instances[at].front.routing.phase() == Phase::Open;
        tasks.any(|it| matches!(it.step, Step::TakeRw { .. }))
            || !resource.rw_target().is_some_and(is_open)
    }

    fn perform(&mut self, cast: &Cast, words: &[&str]) -> Result<(), Failure> {
        match words {
            ["wait", ms] => self.wait(number(ms), |_| false)?,
            ["wait", least, most] => {
                let extra_ms = self.random.bits() % (number(most) - number(least));
                self.wait(number(least) + extra_ms, |_| false)?;
            }
            [verb @ ("expect" | "await"), ms, condition @ ..] => {
                self.wait(number(ms), |world| world.holds(cast, condition))?;
                if *verb == "expect" && !self.holds(cast, condition) {
                    let text = format!("{}\n{}", words.join(" "), self.describe());
                    return Err(Failure::new("overdue", text));
                }
            }
            ["absent"] => self.dismiss_operator(u64::MAX),
            ["pause"] => self.pause_failover(true),
            ["scale", count] => self.scale(self.instances[cast.0[0]].group, number(count) as usize),
            ["update"] => self.update_image(),
            ["heal"] => self.heal(),
            [verb @ ("cut" | "lag" | "mute"), some, others] => {
                for one in cast.of(some) {
                    for other in cast.of(others) {
                        self.separate(verb, one, other);
                    }
                }
            }
            [verb, letters, rest @ ..] => {
                let seats = self.seats(&cast.of(&rest.concat()));
                for at in cast.of(letters) {
                    self.act_on(verb, at, seats.clone())?;
                }
            }
            _ => unreachable!("{words:?} is no statement"),
        }
        Ok(())
    }

    fn wait(&mut self, ms: u64, is_done: impl Fn(&Self) -> bool) -> Result<(), Failure> {
        let until = self.now_ms + ms;
        while self.now_ms < until && !is_done(self) {
            let step_ms = self.draw_step_ms();
            self.step(step_ms)?;
        }
        Ok(())
    }

    fn seats(&self, instances: &[usize]) -> Vec<InstanceId> {
        let mut ids: Vec<_> = instances.iter().map(|at| self.name(*at)).collect();
        ids.sort();
        ids
    }

    fn separate(&mut self, verb: &str, one: usize, other: usize) {
        let channel = match verb {
            "lag" => Channel::Links,
            "mute" => Channel::Calls,
            _ => return self.cut(one, other, u64::MAX),
        };
        self.jam(channel, one, other, u64::MAX);
        self.jam(channel, other, one, u64::MAX);
    }

    fn act_on(&mut self, verb: &str, at: usize, seats: Vec<InstanceId>) -> Result<(), Failure> {
        let instance = &mut self.instances[at];
        match verb {
            "crash" => {
                self.stop(at, Crash::Process);
                self.instances[at].starts_ms = u64::MAX;
            }
            "terminate" => self.terminate(at),
            "hang" => {
                instance.pause = Some((
                    self.random.pick(&[Pause::Process, Pause::Machine]),
                    u64::MAX,
                ));
            }
            "hang-disk" => instance.pause = Some((Pause::Disk, u64::MAX)),
            // The ring, and then the log that is synced in its place.
            "fail-disk" => instance.disk.fail_syncs(2),
            // Ends a crash or a hang.
            "start" => {
                instance.pause = None;
                instance.starts_ms = self.now_ms;
            }
            "wipe" => self.wipe(at),
            "snapshot" => instance.take_snapshot(),
            "restore" => instance.restore_snapshot(),
            "write" => {
                let served =
                    workload::request(instance, "INCR direct-id", self.now_ms, &mut self.random)?;
                if let Some((id, _)) = served {
                    self.withhold(at, true, Some(id));
                }
            }
            _ => {
                let command = self.quorum_command(verb, at, seats);
                self.call((OPERATOR, at), vec![command], 0);
            }
        }
        Ok(())
    }

    fn quorum_command(&self, verb: &str, at: usize, seats: Vec<InstanceId>) -> Command {
        let instance = &self.instances[at];
        let epoch = instance.quorum().promised().epoch;
        let charter = instance.quorum().charter().unwrap_or_default();
        match verb {
            "lead" => Command::Lead(Nomination {
                epoch: epoch.next(),
                voters: charter.voters,
                first: None,
                ballot_timeout_ms: ORDERED_BALLOT_TIMEOUT_MS,
                from: self.group(instance.group).filter(|it| *it != at).collect(),
                authority: Authority::Appointment,
            }),
            "prefer" => {
                let preferences = Preferences {
                    voters: seats,
                    ..charter.preferences()
                };
                Command::Prefer(epoch, charter.stamp, preferences)
            }
            "release" => Command::Prefer(epoch, charter.stamp, Preferences::default()),
            "appoint" => {
                let voters = Voters {
                    version: charter.voters.version + 1,
                    current: seats,
                    earlier: vec![charter.voters.current],
                };
                Command::Voters(epoch, voters)
            }
            _ => unreachable!("{verb} is no statement"),
        }
    }

    /// Whether any instance of X meets a condition, such as `serving X` or `voters X Y`.
    fn holds(&self, cast: &Cast, condition: &[&str]) -> bool {
        cast.of(condition[1]).into_iter().any(|at| {
            let instance = &self.instances[at];
            let status = instance.quorum_status(self.now_ms);
            let charter = status.charter.unwrap_or_default();
            let leader = status.leader.unwrap_or_default();
            let is_joint = !charter.voters.earlier.is_empty();
            let has_voters =
                || !is_joint && charter.voters.current == self.seats(&cast.of(condition[2]));
            match condition[0] {
                "serving" => self.is_serving(at) && instance.front.routing.phase() == Phase::Open,
                "followed" => self.is_serving(at) && leader.in_sync.len() == cast.0.len(),
                "peered" => self.is_peered(at),
                "standing" => instance.candidacy.is_some(),
                "joint" => is_joint,
                "voters" => has_voters(),
                "settled" => has_voters() && leader.is_settled && charter.is_binding(),
                "paused" => leader.is_settled && charter.mode == ElectionMode::Paused,
                "restored" => status.restored.is_some(),
                other => unreachable!("{other} is no condition"),
            }
        })
    }

    /// Whether an instance has peers, and exchanges writes with all of them.
    fn is_peered(&self, at: usize) -> bool {
        let streams = |to: usize, from: usize| {
            let dial = self.instances[to].dials.get(&from);
            dial.is_some_and(|it| it.state == LinkState::Streaming)
        };
        let peers = &self.instances[at].identity.peers;
        !peers.is_empty()
            && peers
                .keys()
                .all(|peer| streams(at, *peer) && streams(*peer, at))
    }
}
