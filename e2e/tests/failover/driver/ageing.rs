//! Ages the volumes of a resource and nearly fills them, before the first fault.

use anyhow::{Context as _, Result};
use fastrand::Rng;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::local::Member;

use super::check;
use super::fault::Victim;
use super::world::World;

const CHECKPOINTS: usize = 300;
/// The free part of a volume. It has room for the second copy of the data that a full resync needs.
const FREE_PERCENT: u64 = 15;

/// Moves all instances to small volumes, takes them through many checkpoints, and fills most of the remaining space.
pub(super) fn age(world: &mut World, random: &mut Rng) -> Result<()> {
    check::heals(world, true)?;
    for member in members(world)? {
        world
            .mounts
            .push(Victim::of(&member)?.move_to_small_volume()?);
    }
    check::heals(world, true)?;
    world.add_data(random)?;
    let members = members(world)?;
    let mut entrances = Vec::new();
    for tag in world.tags() {
        entrances.push((world.entrances(&tag)?[0], tag));
    }
    for _ in 0..CHECKPOINTS {
        wait_for(
            "a checkpoint of each instance",
            world.disk.heal_limit(),
            || {
                for (entrance, tag) in &entrances {
                    changes(tag, random).exec(&mut entrance.connect()?)?;
                }
                for member in &members {
                    member.instance()?.ask::<()>(&["SAVE"])?;
                }
                Ok(Some(()))
            },
        )?;
    }
    members.iter().try_for_each(nearly_fill)?;
    check::heals(world, true)
}

fn members(world: &World) -> Result<Vec<Member>> {
    let units = world.units()?.into_iter();
    Ok(units.flat_map(|it| it.report.members).collect())
}

/// Returns commands that overwrite, delete and expire some of the data of [`World::add_data`].
fn changes(tag: &str, random: &mut Rng) -> redis::Pipeline {
    let mut text = |bytes| -> String {
        std::iter::repeat_with(|| random.alphanumeric())
            .take(bytes)
            .collect()
    };
    let mut pipeline = redis::pipe();
    for _ in 0..3 {
        pipeline.set_ex(format!("{tag}cold:{}", text(2)), text(2_000), 86_400);
    }
    pipeline.del(format!("{tag}cold:{}", text(2)));
    pipeline.pexpire(format!("{tag}cold:{}", text(2)), 100);
    pipeline.hset(format!("{tag}large"), text(3), text(50));
    pipeline
}

fn nearly_fill(member: &Member) -> Result<()> {
    let status = member.instance()?.status()?;
    let volume = status.volume.context("the status has no volume")?;
    let excess = volume
        .free_bytes
        .saturating_sub(volume.total_bytes * FREE_PERCENT / 100);
    let path = Victim::of(member)?.data.join("filler");
    Ok(std::fs::write(path, vec![0; excess as usize])?)
}
