//! The fault driver on Kubernetes. A seed draws a resource and an order of the faults, and plays them under load.
//!
//! 1. The resource heals without a command, and has every acknowledged write on every instance.
//! 2. Its status is true.
//! 3. A fault of the operator or the control plane alone costs clients nothing.
//!
//! `docs/internals/fault-driver.md` lists the variables that select what is played.

mod check;
mod evidence;
mod fault;
mod load;
mod site;
mod world;

use std::fmt::Debug;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use fastrand::Rng;
use tandem_e2e::cluster::{Operator, Stage};
use tandem_e2e::driver::{Seeds, modules};
use tandem_e2e::story::Story;

use evidence::Evidence;
use fault::Fault;
use load::Load;
use world::{Kind, World};

/// Ends a run in which nothing works, for example because there is no cluster.
const FAILED_SEEDS_MAX: u32 = 5;

#[test]
#[ignore = "needs a cluster"]
fn random_faults_heal_without_a_person() -> Result<()> {
    let seeds = Seeds::from_environment()?;
    let kinds = selected("TANDEM_DRIVER_RESOURCE", &Kind::ALL)?;
    let kinds = kinds.as_deref().unwrap_or(&Kind::ALL);
    let faults = selected("TANDEM_DRIVER_FAULT", &Fault::ALL)?;
    let kind_count = kinds.len() as u32;
    let begun = Instant::now();
    let mut outcomes = Vec::new();
    let mut failed_count = 0;
    for (seed, turn) in seeds.or((0..u64::from(kind_count)).collect()).zip(1_u32..) {
        // Each resource gets its share of a timed run.
        let share = seeds.duration.map(|all| all / kind_count);
        let end = share.map(|it| begun + it * turn.min(kind_count));
        let kind = kinds[seed as usize % kinds.len()];
        let played = play_seed(seed, kind, faults.as_deref(), end);
        failed_count += u32::from(played.is_err());
        let outcome = match played {
            Ok(passed) => format!("passed {passed:?}"),
            Err(error) => format!("FAILED: {error:#}"),
        };
        outcomes.push(format!(
            "TANDEM_DRIVER_SEED={seed} TANDEM_DRIVER_RESOURCE={kind:?} {outcome}"
        ));
        if failed_count == FAILED_SEEDS_MAX {
            break;
        }
    }
    let story = Story::begin();
    for outcome in outcomes {
        story.says(outcome);
    }
    ensure!(
        failed_count == 0,
        "to repeat a failed seed, add its variables to those of this run"
    );
    Ok(())
}

/// Plays a seed in a namespace of its own, and returns the faults that it has passed.
fn play_seed(
    seed: u64,
    kind: Kind,
    faults: Option<&[Fault]>,
    end: Option<Instant>,
) -> Result<Vec<Fault>> {
    let stage = Stage::begin(&format!("driver {seed}"))?;
    stage.cluster().ensure_built_in()?;
    let evidence = Evidence::collect(&stage)?;
    let operator = Operator::install(&stage)?;
    let mut random = Rng::with_seed(seed);
    let mut world = World::draw(&stage, &operator, &evidence, kind, &mut random)?;
    let faults = faults.map_or_else(|| Fault::shuffled(kind, &mut random), <[Fault]>::to_vec);
    evidence.note(format_args!("seed {seed}: {kind:?}, {faults:?}"));
    let played = play(&mut world, &faults, end, &mut random);
    if let Err(error) = &played {
        evidence.note(format_args!("seed {seed} FAILED: {error:#}"));
        world.save();
    }
    played.with_context(|| format!("see {}", evidence.keep().display()))
}

/// Returns the values that a variable names, separated by commas.
fn selected<T: Copy + Debug>(variable: &str, all: &[T]) -> Result<Option<Vec<T>>> {
    let find = |name: &str| {
        let found = all.iter().find(|it| format!("{it:?}") == name).copied();
        found.with_context(|| format!("{variable} names `{name}`, which is not one of {all:?}"))
    };
    let names = std::env::var(variable).ok();
    names
        .map(|it| it.split(',').map(find).collect())
        .transpose()
}

/// Starts the resource, and plays one round for each fault. Only the first round can begin after `end`.
fn play(
    world: &mut World,
    faults: &[Fault],
    end: Option<Instant>,
    random: &mut Rng,
) -> Result<Vec<Fault>> {
    if Fault::needs_tls(faults).unwrap_or_else(|| random.bool()) {
        world.enable_tls(false)?;
        world.encrypt_clients()?;
    }
    if faults.first().is_some_and(|it| it.is_of_site()) {
        site::configure(world);
    }
    world.start().context("the start")?;
    check::heals(world, true).context("the start")?;
    let mut load = Load::default();
    for (number, fault) in faults.iter().enumerate() {
        let title = format!("round {number}, {fault:?}");
        let begun = Instant::now();
        world.evidence.note(&title);
        if let Err(error) = round(world, &mut load, number, *fault, &mut random.fork()) {
            load.stop(world).ok();
            return Err(error.context(title));
        }
        world
            .evidence
            .note(format_args!("{title}: passed, {:.0?}", begun.elapsed()));
        if end.is_some_and(|it| Instant::now() >= it) {
            return Ok(faults[..=number].to_vec());
        }
    }
    Ok(faults.to_vec())
}

fn round(
    world: &mut World,
    load: &mut Load,
    number: usize,
    fault: Fault,
    random: &mut Rng,
) -> Result<()> {
    let before = check::settles(world)?;
    for copies in world.copies()? {
        modules::write(copies.entrances[0], &copies.tag, number)?;
    }
    load.start(world)?;
    if fault.is_of_control_plane() {
        check::serves_new_clients(&world.copies()?, &world.services(&["ro"])?, || {
            fault.play(world, load, random)?;
            // An operator can also do harm when it returns.
            check::settles(world).map(drop)
        })?;
        check::is_undisturbed(world, &before)?;
        let failed = load.stop(world)?;
        ensure!(failed == 0, "{failed} writes have failed");
    } else {
        fault.play(world, load, random)?;
        check::heals(world, false)?;
        load.wait_for_more()?;
        load.stop(world)?;
    }
    check::heals(world, true)?;
    load.check(world, number)
}
