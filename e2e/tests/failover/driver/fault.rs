//! The faults and edits. Each leaves the copies that the mode needs.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use fastrand::Rng;
use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::driver::health::REPORT_LIMIT;
use tandem_e2e::process::{Mount, empty_directory, output_of};
use tandem_e2e::story::instance::command;
use tandem_e2e::story::local::{Member, copy_directory, send, wait_for_exit};

use super::check;
use super::world::{Kind, Unit, World};
use crate::support::set_cut;

const SMALL_VOLUME_BYTES: u64 = 256 << 20;
const TABLES: &str = "*/db*/tree-*/tables/*";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// An instance is killed, perhaps with its whole group or with the operator.
    Kill,
    Hang,
    /// A primary hangs, and its replicas restart.
    HangAndRestarts,
    /// An instance loses its links for a while.
    Cut,
    /// An instance loses its disk.
    Wipe,
    /// A bit of a table flips.
    DamageTable,
    /// Another file is changed or removed.
    DamageFile,
    FullVolume,
    /// All replicas run a script without end.
    EndlessScript,
    /// The number of replicas changes.
    Scale,
    /// The number of shards changes, an instance is killed meanwhile, and the moves are cancelled for a moment.
    Reshard,
}

/// An instance and its process.
pub(super) struct Victim<'u> {
    member: &'u Member,
    pid: u32,
    pub(super) data: PathBuf,
}

impl Fault {
    pub(super) fn draw(world: &World, random: &mut Rng) -> Self {
        use Fault::{
            Cut, DamageFile, DamageTable, EndlessScript, FullVolume, Hang, HangAndRestarts, Kill,
            Reshard, Scale, Wipe,
        };
        let mut all = vec![
            Kill,
            Hang,
            Cut,
            Wipe,
            DamageTable,
            DamageTable,
            DamageFile,
            DamageFile,
            FullVolume,
        ];
        all.extend(world.replicas().map(|_| Scale));
        if matches!(world.kind, Kind::Quorum | Kind::Shards) {
            all.extend([HangAndRestarts, EndlessScript]);
        }
        all.extend((world.kind == Kind::Shards).then_some(Reshard));
        all[random.usize(..all.len())]
    }

    /// Injects the fault, and ends it unless the resource has to do that.
    pub(super) fn play(self, world: &mut World, random: &mut Rng) -> Result<()> {
        let unit = random.choice(world.units()?).context("no unit")?;
        let members = &unit.report.members;
        // Without a quorum, the last writes of a master are only on its disk.
        let has_quorum = matches!(world.kind, Kind::Quorum | Kind::Shards);
        let possible = members.iter().filter(|it| match self {
            Self::HangAndRestarts => it.writable,
            Self::Wipe => has_quorum || !it.writable,
            _ => true,
        });
        let Some(member) = random.choice(possible.collect::<Vec<_>>()) else {
            return Self::Kill.play(world, random);
        };
        let victim = Victim::of(member)?;
        let others = members
            .iter()
            .filter(|it| it.slot == member.slot && it.name != member.name);
        let kill_others = || others.clone().try_for_each(|it| Victim::of(it)?.kill());
        match self {
            Self::Kill | Self::Hang if has_quorum && random.bool() => {
                let signal = if self == Self::Kill {
                    Signal::KILL
                } else {
                    Signal::STOP
                };
                survive_unattended(world, &unit, &victim, signal)?;
            }
            Self::Kill => {
                victim.kill()?;
                match random.u8(..3) {
                    0 => kill_others()?,
                    1 => {
                        world.local().kill_runtime();
                        wait_for_exit(victim.pid)?;
                        world.local().start_runtime(false)?;
                    }
                    _ => {}
                }
            }
            Self::Hang | Self::HangAndRestarts => {
                send(victim.pid, Signal::STOP)?;
                if self == Self::HangAndRestarts {
                    kill_others()?;
                }
                let served = check::is_reported(world).and_then(|()| is_served(world, &unit));
                // The operator may have restarted it.
                send(victim.pid, Signal::CONT).ok();
                served?;
            }
            Self::Cut => {
                set_cut(member, true);
                let reported = check::is_reported(world);
                set_cut(member, false);
                reported?;
            }
            Self::Wipe => {
                send(victim.pid, Signal::STOP)?;
                empty_directory(&victim.data)?;
                victim.kill()?;
            }
            Self::DamageTable | Self::DamageFile => {
                victim.damage(self == Self::DamageTable, random)?;
            }
            Self::FullVolume => fill_volume(world, &unit, &victim)?,
            Self::EndlessScript => run_endless_scripts(world, &unit)?,
            Self::Scale => world.resize(
                if world.replicas() == Some(2) { 3 } else { 2 },
                world.shards,
            )?,
            Self::Reshard => {
                world.resize(
                    world.replicas().unwrap_or(2),
                    if world.shards == 2 { 3 } else { 2 },
                )?;
                std::thread::sleep(Duration::from_millis(random.u64(..3_000)));
                victim.kill().ok();
                for balance in ["Off", "Partitions"] {
                    std::thread::sleep(Duration::from_millis(random.u64(1_000..3_000)));
                    world.set_balance(balance)?;
                }
            }
        }
        Ok(())
    }
}

/// Signals a voter while the operator is frozen, and waits until one of the others is the primary.
fn survive_unattended(
    world: &mut World,
    unit: &Unit,
    victim: &Victim<'_>,
    signal: Signal,
) -> Result<()> {
    unit.entrances()?[0].wait_until_electing(REPORT_LIMIT)?;
    let lost = victim.member.instance()?;
    let mut others = unit.report.instances()?;
    others.retain(|it| *it != lost);
    world.local().freeze_operator()?;
    send(victim.pid, signal)?;
    let elected = wait_for("a primary without the operator", REPORT_LIMIT, || {
        let mut statuses = others.iter().filter_map(|it| it.status().ok());
        Ok(statuses.any(|it| it.writable).then_some(()))
    });
    send(victim.pid, Signal::CONT).ok();
    world.local().thaw_operator()?;
    elected
}

/// Waits until `-rw` accepts writes although the fault lasts.
fn is_served(world: &World, unit: &Unit) -> Result<()> {
    wait_for("a write during the fault", REPORT_LIMIT, || {
        check::write(world, unit).map(|_| Some(()))
    })
}

impl<'u> Victim<'u> {
    pub(super) fn of(member: &'u Member) -> Result<Self> {
        let pid = member.pid.context("it has no process")?;
        let line = std::fs::read_to_string(format!("/proc/{pid}/cmdline"))?;
        let data = line.split('\0').skip_while(|word| *word != "--dir").nth(1);
        Ok(Self {
            member,
            pid,
            data: data.context("it has no directory")?.into(),
        })
    }

    fn kill(&self) -> Result<()> {
        send(self.pid, Signal::KILL)
    }

    /// Copies the data to a small volume, and kills the instance so that it restarts there.
    pub(super) fn move_to_small_volume(&self) -> Result<Mount> {
        let copy = self.data.with_extension("copy");
        send(self.pid, Signal::STOP)?;
        copy_directory(&self.data, &copy)?;
        let mount = Mount::in_memory(SMALL_VOLUME_BYTES, &self.data)?;
        output_of(
            Command::new("cp")
                .arg("-a")
                .arg(copy.join("."))
                .arg(&self.data),
        )?;
        self.kill()?;
        Ok(mount)
    }

    /// Returns the files that match a pattern and are not empty, one per line.
    fn find(&self, pattern: &str) -> Result<String> {
        let tests = ["-type", "f", "-size", "+0", "-path", pattern];
        output_of(Command::new("find").arg(&self.data).args(tests))
    }

    /// Waits for a pause in compaction, which could discard a damaged table before anything has read the damage.
    fn wait_for_stable_tables(&self) -> Result<()> {
        wait_for("a pause in compaction", REPORT_LIMIT, || {
            let before = self.find(TABLES)?;
            std::thread::sleep(Duration::from_secs(1));
            Ok((self.find(TABLES)? == before).then_some(()))
        })
    }

    /// Counts the repairs that the instance has completed.
    fn repairs(&self) -> Result<usize> {
        let log = std::fs::read(self.data.with_file_name("server.log"))?;
        Ok(String::from_utf8_lossy(&log)
            .matches("the data files are intact again")
            .count())
    }

    /// Damages a file, perhaps just before a crash, and waits until the damage has been found.
    fn damage(&self, is_table: bool, random: &mut Rng) -> Result<()> {
        self.member.instance()?.ask::<()>(&["SAVE"])?;
        if is_table {
            self.wait_for_stable_tables()?;
        }
        let pattern = match random.u8(..7) {
            _ if is_table => TABLES,
            0 => "*/instance.json",
            1 => "*/quorum*.json",
            2 => "*/MANIFEST",
            3 => "*/tree-*/current",
            4 => "*/deployment",
            _ => "*/log/log.*",
        };
        send(self.pid, Signal::STOP)?;
        let repairs = self.repairs()?;
        let found = self.find(pattern)?;
        let files = found
            .lines()
            .map(Path::new)
            .filter(|file| !is_in_unused_tree(file));
        let Some(file) = random.choice(files.collect::<Vec<_>>()) else {
            return self.kill();
        };
        // The end of a log has writes that no other instance needs to have.
        let is_log = pattern.contains("log");
        if is_log || random.u8(..4) > 0 {
            flip_bit(file, if is_log { 0.5 } else { 1.0 } * random.f64())?;
        } else {
            std::fs::remove_file(file)?;
        }
        send(
            self.pid,
            if random.bool() {
                Signal::KILL
            } else {
                Signal::CONT
            },
        )?;
        if let Some(tree) = file.ancestors().nth(2).filter(|_| is_table) {
            wait_for(
                &format!("the replacement of {}", file.display()),
                2 * REPORT_LIMIT,
                || {
                    std::thread::sleep(Duration::from_millis(200));
                    Ok((!is_in_use(tree) || self.repairs()? > repairs).then_some(()))
                },
            )?;
        }
        Ok(())
    }
}

/// Such a file can be a hard link to one that is in use.
fn is_in_unused_tree(file: &Path) -> bool {
    let is_tree = |path: &&Path| path.join("tables").is_dir();
    file.ancestors()
        .take(3)
        .find(is_tree)
        .is_some_and(|tree| !is_in_use(tree))
}

/// Whether the manifest of a database names this tree.
fn is_in_use(tree: &Path) -> bool {
    let name = tree.file_name().unwrap_or_default().as_encoded_bytes();
    let manifest = std::fs::read(tree.with_file_name("MANIFEST")).unwrap_or_default();
    manifest.windows(name.len()).any(|it| it == name)
}

/// Flips a bit at this fraction of a file.
fn flip_bit(path: &Path, fraction: f64) -> Result<()> {
    let mut bytes = std::fs::read(path)?;
    let at = (bytes.len() as f64 * fraction) as usize;
    bytes[at] ^= 4;
    OpenOptions::new()
        .write(true)
        .open(path)?
        .write_all_at(&bytes[at..=at], at as u64)?;
    Ok(())
}

/// Moves an instance to a small volume, and lets another program fill that until the clients are served elsewhere.
fn fill_volume(world: &mut World, unit: &Unit, victim: &Victim<'_>) -> Result<()> {
    let data = &victim.data;
    if !world.mounts.iter().any(|it| it.path() == data) {
        world.mounts.push(victim.move_to_small_volume()?);
        check::heals(world, false)?;
    }
    // The restart has cost a primary its role, which another failover may give back.
    let is_wanted = |world: &World| -> Result<Option<Member>> {
        let members = world.units()?.into_iter().flat_map(|it| it.report.members);
        let mut primaries = members.filter(|it| {
            it.writable
                && unit
                    .report
                    .member(&it.name)
                    .is_ok_and(|it| it.slot == victim.member.slot)
        });
        Ok(primaries.find(|it| victim.member.writable && it.name != victim.member.name))
    };
    if let Some(primary) = is_wanted(world)? {
        Victim::of(&primary)?.kill()?;
        check::heals(world, false)?;
    }
    let ballast = data.join("ballast");
    let mut file = File::create(&ballast)?;
    // The instance makes room by purging its log, which could end the fault before the status shows it.
    let reported = wait_for("the report of a full volume", REPORT_LIMIT, || {
        let full = io::copy(&mut io::repeat(0), &mut file).unwrap_err();
        assert_eq!(full.kind(), io::ErrorKind::StorageFull);
        Ok(check::admits_fault(world)?.then_some(()))
    });
    let served = reported.and_then(|()| is_served(world, unit));
    std::fs::remove_file(ballast)?;
    served
}

/// Holds the key of the probes on all replicas. The primary must go on, and the scripts must end.
fn run_endless_scripts(world: &World, unit: &Unit) -> Result<()> {
    let (key, _) = check::write(world, unit)?;
    let script = command(&[
        "EVAL_RO",
        "redis.call('GET', KEYS[1]) while true do end",
        "1",
        &key,
    ]);
    let mut clients = Vec::new();
    for replica in unit.report.members.iter().filter(|it| !it.writable) {
        let mut connection = replica.instance()?.connect()?;
        command(&["READONLY"]).exec(&mut connection).ok();
        let script = script.clone();
        clients.push(std::thread::spawn(move || script.exec(&mut connection)));
    }
    wait_for("the end of the scripts", REPORT_LIMIT, || {
        std::thread::sleep(Duration::from_millis(200));
        check::write(world, unit)?;
        Ok(clients
            .iter()
            .all(std::thread::JoinHandle::is_finished)
            .then_some(()))
    })
}
