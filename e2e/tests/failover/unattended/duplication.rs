//! Duplications follow the elections on both sides.

use std::io::Write as _;
use std::path::Path;

use anyhow::{Result, ensure};
use rustix::process::Signal;
use serde_json::json;
use tandem_e2e::story::{Sharded, Story};
use tandem_proto::status::duplication::DUPLICATION_PORT_OFFSET;

use super::quorum::{Quorum, Resource, key_of, pass, two_shards};
use crate::support::{TIMEOUT_FACTOR, tandem};

/// Lets the resource in the manifest `guest` dial a replica of `gateway`, as through a Service that selects all voters.
fn invite(arguments: &str, host: &Path, gateway: &Quorum, guest: &Path) -> Result<()> {
    let port = gateway.replicas[0].instance()?.port + DUPLICATION_PORT_OFFSET;
    let words =
        format!("kubectl invite {arguments} --as bj --to tj --address 127.0.0.1:{port} --local");
    let output = tandem(&words.split(' ').collect::<Vec<_>>(), host);
    ensure!(output.status.success(), "{output:?}");
    let mut file = std::fs::File::options().append(true).open(guest)?;
    Ok(file.write_all(&output.stdout)?)
}

#[test]
#[ignore = "long"]
fn a_duplication_continues_between_two_elected_gateways() -> Result<()> {
    let _story = Story::begin();
    let bj = Resource::single()?;
    let tj = Resource::single()?;
    let listening = bj.quorum("a")?;
    let dialling = tj.quorum("a")?;
    invite(
        "dm --remote-kind SingleMaster",
        &bj.manifest,
        &listening,
        &tj.manifest,
    )?;
    let mut there = dialling.primary.instance()?;
    pass("k", "before", listening.primary.instance()?, there)?;

    bj.local.freeze_operator()?;
    tj.local.freeze_operator()?;
    let here = listening.fail(Signal::STOP)?;
    pass("k", "after one election", here, there)?;
    there = dialling.fail(Signal::KILL)?;
    pass("k", "after both", here, there)?;
    pass("k", "in return", there, here)
}

#[test]
#[ignore = "slow"]
fn a_sharded_duplication_follows_a_shard_and_then_its_gateway() -> Result<()> {
    let _story = Story::begin();
    let (bj, shards) = two_shards()?;
    let template = json!({"singleMaster": {"replicas": 0}});
    let tj = Sharded::start(
        json!({"shards": 1, "partitions": 2, "template": template}),
        TIMEOUT_FACTOR,
    )?;
    invite("sc", &bj.manifest(), &shards[0], &tj.manifest())?;
    let there = tj.local.first_service();
    let key = key_of(1);
    pass(&key, "before", shards[1].primary.instance()?, there)?;

    bj.local.freeze_operator()?;
    let here = shards[1].fail(Signal::STOP)?;
    pass(&key, "after one election", here, there)?;
    shards[0].fail(Signal::KILL)?;
    pass(&key, "after both", here, there)?;
    pass(&key, "in return", there, here)
}
