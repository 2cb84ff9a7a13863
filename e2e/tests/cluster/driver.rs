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
mod world;

use std::fmt::Debug;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use fastrand::Rng;
use tandem_e2e::cluster::{Operator, Stage};
use tandem_e2e::driver::{Seeds, modules};

use evidence::Evidence;
use fault::Fault;
use load::Load;
use world::{Kind, World};

#[test]
#[ignore = "needs a cluster"]
fn random_faults_heal_without_a_person() -> Result<()> {
    let seeds = Seeds::from_environment()?;
    let kinds = selected("TANDEM_DRIVER_RESOURCE", &Kind::ALL)?;
    let kinds = kinds.as_deref().unwrap_or(&Kind::ALL);
    let faults = selected("TANDEM_DRIVER_FAULT", &Fault::ALL)?;
    let kind_count = kinds.len() as u32;
    let begun = Instant::now();
    let mut failures = Vec::new();
    for (seed, turn) in seeds.or((0..u64::from(kind_count)).collect()).zip(1_u32..) {
        let kind = kinds[seed as usize % kinds.len()];
        // Each resource gets its share of a timed run.
        let end = seeds
            .duration
            .map(|all| begun + all * turn.min(kind_count) / kind_count);
        let stage = Stage::begin(&format!("driver {seed}"))?;
        stage.cluster().ensure_built_in()?;
        let evidence = Evidence::collect(&stage)?;
        let operator = Operator::install(&stage)?;
        let mut random = Rng::with_seed(seed);
        let mut world = World::draw(&stage, &operator, &evidence, kind, &mut random)?;
        let faults = faults
            .clone()
            .unwrap_or_else(|| Fault::shuffled(&mut random));
        evidence.note(format_args!("seed {seed}: {kind:?}, {faults:?}"));
        if let Err(error) = play(&mut world, &faults, end, &mut random) {
            evidence.note(format_args!("seed {seed} FAILED: {error:#}"));
            world.save();
            let kept = evidence.keep().display();
            failures.push(format!(
                "TANDEM_DRIVER_SEED={seed} TANDEM_DRIVER_RESOURCE={kind:?}: {error}; see {kept}"
            ));
        }
    }
    ensure!(failures.is_empty(), "{failures:#?}");
    Ok(())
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
fn play(world: &mut World, faults: &[Fault], end: Option<Instant>, random: &mut Rng) -> Result<()> {
    if Fault::needs_tls(faults).unwrap_or_else(|| random.bool()) {
        world.enable_tls(false)?;
        world.encrypt_clients()?;
    }
    world.start().context("the start")?;
    check::heals(world, true).context("the start")?;
    let mut load = Load::default();
    for (number, fault) in faults.iter().enumerate() {
        let title = format!("round {number}, {fault:?}");
        let begun = Instant::now();
        world.evidence.note(&title);
        if let Err(error) = round(world, &mut load, number, *fault, &mut random.fork()) {
            load.stop(world)?;
            return Err(error.context(title));
        }
        world
            .evidence
            .note(format_args!("{title}: passed, {:.0?}", begun.elapsed()));
        if end.is_some_and(|it| Instant::now() >= it) {
            break;
        }
    }
    Ok(())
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
