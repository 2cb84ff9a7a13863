//! A single master hands its keys and its clients over to a cluster.

use std::sync::atomic::Ordering;

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Server, Story};

use super::writers::{Numbers, Routed};
use super::{Cluster, PARTITIONS, load_library};
use crate::copy::Copying;
use crate::duplication::site::ask;
use crate::stage::{TIMEOUT, fails, replica_of, streams_from_primary, succeeds};

#[test]
fn a_single_master_grows_into_three_shards_under_load() -> Result<()> {
    let story = Story::begin();
    let (mut old, cluster) = (
        Server::start(&[])?,
        Cluster::start(&["11", "12", "13"], PARTITIONS)?,
    );
    let (from, to, numbers) = (old.instance(), cluster.at(0), Numbers::default());
    let replica = replica_of(old.port(), &[])?;
    streams_from_primary(&replica)?;
    load_library(from, "library")?;
    ask::<()>(from, "ACL SETUSER app on >secret ~* +@all (~other:* +get)")?;
    from.ask::<()>(&[
        "CONFIG",
        "SET",
        "cluster-emulation",
        &format!("127.0.0.1 {}", from.port),
    ])?;
    let nodes = |at| ask::<String>(at, "CLUSTER NODES");
    ensure!(nodes(from)?.trim_end().ends_with("connected 0-16383"));

    ask::<()>(to, "ACL SETUSER deleted")?;
    let (mut worker, mut subscriber) = (from.connect()?, from.connect()?);
    worker.send_packed_command(b"BLPOP jobs 0\r\n")?;
    redis::cmd("SUBSCRIBE").arg("news").exec(&mut subscriber)?;
    let command = format!("copy {} --hand-over", from.address());
    let text = numbers.write_during(from, || {
        let killed = Copying::start_in(old.directory(), from, to, &["--hand-over"])?;
        killed.wait_for("scanned")?;
        drop(killed);
        succeeds(to, &command)
    })?;
    let longest_ms = numbers.longest_wait_ms.load(Ordering::Relaxed);
    story.says(format_args!("{text}longest wait: {longest_ms} ms"));
    numbers.check(to)?;
    ensure!(format!("{:?}", worker.recv_response()?).contains("MOVED"));
    ensure!(subscriber.recv_response().is_err_and(|it| !it.is_timeout()));
    from.refuses(&["PUBLISH", "news", "x"], "127.0.0.1")?;
    ensure!(ask::<Vec<String>>(to, "ACL USERS")? == ["app", "default"]);
    for server in &cluster.servers {
        ask::<()>(server.instance(), "FCALL library 0")?;
        ask::<()>(server.instance(), "AUTH app secret")?;
    }
    ensure!(
        nodes(from)?.lines().count() == 3,
        "the old address is a seed"
    );

    // Nothing overwrites what clients have written since.
    Routed::new(from).ask(&["SET", "later", "1"])?;
    ensure!(succeeds(to, &command)?.contains("has taken over already"));
    old.restart()?;
    for at in [from, replica.instance()] {
        wait_for("the redirection", TIMEOUT, || {
            at.refuses(&["GET", "later"], "127.0.0.1").map(Some)
        })?;
    }
    from.refuses(
        &["EVAL", "return redis.call('SET', 'later', 2)", "0"],
        "127.0.0.1",
    )?;
    ask::<()>(from, "TANDEM HANDOVER UNDO")?;
    ensure!(ask::<Option<u64>>(from, "GET number:1")? == Some(1));
    // A source can also lose only the last step.
    from.ask::<()>(&["TANDEM", "HANDOVER", "BEGIN", &cluster.map.id])?;
    fails(to, &format!("{command} --allow-deletions"), "is not empty")?;
    ensure!(Routed::new(to).ask(&["GET", "later"])?.as_str() == Some("1"));
    Ok(())
}

#[test]
fn a_hand_over_needs_an_unbroken_pause_and_one_database() -> Result<()> {
    let _story = Story::begin();
    let (old, cluster) = (Server::start(&[])?, Cluster::start(&["11"], PARTITIONS)?);
    let (from, mut tool) = (old.instance(), old.instance().connect()?);
    ask::<()>(from, "SET other 1")?;
    ask::<()>(from, "MOVE other 3")?;
    fails(
        cluster.at(0),
        &format!("copy {} --hand-over", from.address()),
        "only database 0",
    )?;

    ask::<()>(from, "TANDEM HANDOVER BEGIN cluster")?;
    redis::cmd("TANDEM")
        .arg(("HANDOVER", "PAUSE"))
        .exec(&mut tool)?;
    from.refuses(
        &["TANDEM", "HANDOVER", "TO", "127.0.0.1", "1"],
        "the pause has ended",
    )?;
    // This waits for the end of the pause.
    ask::<()>(from, "SET k v")?;
    let late = redis::cmd("TANDEM")
        .arg(("HANDOVER", "TO", "127.0.0.1", 1))
        .exec(&mut tool);
    ensure!(late.is_err_and(|error| error.to_string().contains("the pause has ended")));
    ask(from, "SET k w")
}
