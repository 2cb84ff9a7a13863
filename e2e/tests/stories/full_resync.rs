//! Full resyncs that are interrupted, or during which the receiver is killed.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Proxy, Server, Story, ports, scaled, wait_until_equal};
use tandem_proto::status::{LinkKind, LinkState};

use crate::stage::{
    EQUAL_TIMEOUT, SHORT_LOG, TIMEOUT, WAITING, primary_with_short_log, replica_of, wait_for_purge,
};

const CLIENTS: usize = 8;
const THROTTLE: u64 = 1 << 20;

/// A primary whose log does not reach back to its first write.
fn primary_with_purged_log() -> Result<(Server, Load)> {
    let primary = primary_with_short_log()?;
    let load = Load::new("data", 0..scaled(400_000)).with_value_bytes(500);
    load.write(primary.instance(), CLIENTS)?;
    wait_for_purge(&primary)?;
    Ok((primary, load))
}

/// Waits until the throttled link has transferred another half second's worth of the state.
fn wait_for_some_of_the_state(proxy: &Proxy) -> Result<()> {
    let goal = proxy.bytes() + THROTTLE / 2;
    wait_for("a part of the state", TIMEOUT, || {
        Ok((proxy.bytes() >= goal).then_some(()))
    })
}

fn wait_for_full_resync(target: &Server) -> Result<()> {
    wait_for("a full resync", TIMEOUT, || {
        let status = target.instance().status()?;
        let is_so = status
            .links
            .iter()
            .any(|l| l.state == LinkState::FullResync);
        Ok(is_so.then_some(()))
    })
}

#[test]
#[ignore = "long"]
fn an_interrupted_full_resync_finishes_by_itself_and_is_never_promoted() -> Result<()> {
    let story = Story::begin();
    let (mut primary, load) = primary_with_purged_log()?;
    let proxy = Proxy::to_links_of(primary.port())?;
    proxy.throttle(THROTTLE);
    let target = format!("127.0.0.1 {}", proxy.port());
    let replica = Server::start(&[("server-id", "1"), ("replicaof", target.as_str())])?;
    for interruption in [
        "connections closed",
        "cut for a second",
        "primary restarted",
    ] {
        wait_for_full_resync(&replica)?;
        wait_for_some_of_the_state(&proxy)?;
        let status = replica.instance().status()?;
        ensure!(!status.eligible, "half filled, and eligible");
        let refused = replica.instance().refusal(&["SLAVEOF", "NO", "ONE"])?;
        ensure!(
            !replica.instance().status()?.writable,
            "half filled, and promoted"
        );
        match interruption {
            "connections closed" => proxy.close_all(),
            "cut for a second" => {
                proxy.cut();
                std::thread::sleep(Duration::from_secs(1));
                proxy.heal();
            }
            _ => {
                primary.kill();
                primary.start_again()?;
            }
        }
        story.says(format_args!(
            "{interruption} after {} bytes; {:?}; promotion: {refused}",
            proxy.bytes(),
            status.not_eligible_reason
        ));
    }
    proxy.throttle(0);
    let begun = Instant::now();
    wait_until_equal(&[primary.instance(), replica.instance()], EQUAL_TIMEOUT)?;
    load.check(replica.instance(), &[])?;
    story.says(format_args!(
        "equal {} ms after the last interruption",
        begun.elapsed().as_millis()
    ));
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_receiver_killed_during_a_full_resync_keeps_its_old_data() -> Result<()> {
    let story = Story::begin();
    let primary = primary_with_short_log()?;
    let proxy = Proxy::to_links_of(primary.port())?;
    let mut target = replica_of(proxy.port(), &[])?;
    let old = Load::new("old", 0..5000);
    old.write(primary.instance(), 1)?;
    let both = [primary.instance(), target.instance()];
    wait_until_equal(&both, EQUAL_TIMEOUT)?;
    let old_digest = target.instance().digest(0)?;
    proxy.cut();
    let load = Load::new("data", 0..scaled(400_000)).with_value_bytes(500);
    load.write(primary.instance(), CLIENTS)?;
    old.tagged("new").write(primary.instance(), 1)?;
    wait_for_purge(&primary)?;
    let new_digest = primary.instance().digest(0)?;

    let mut ends = Vec::new();
    for point in 0..10_u64 {
        // The last kills hit the end of the resync, and the switch to the new data.
        proxy.throttle(if point < 6 { THROTTLE } else { 64 * THROTTLE });
        proxy.heal();
        let resyncs = wait_for_full_resync(&target);
        let mixed = (point + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 33;
        let ms = if point < 6 { mixed % 1000 } else { mixed % 600 };
        std::thread::sleep(Duration::from_millis(ms));
        target.kill();
        proxy.cut();
        target.start_again()?;
        let digest = target.instance().digest(0)?;
        if digest == new_digest {
            ends.push(format!("{ms} ms: new"));
            break;
        }
        resyncs?;
        ensure!(
            digest == old_digest,
            "neither old nor new data after a kill at {ms} ms"
        );
        ends.push(format!("{ms} ms: old"));
    }
    story.says(format_args!("killed at: {}", ends.join(", ")));
    ensure!(ends.len() >= 6, "too few kills inside of a full resync");
    proxy.throttle(0);
    proxy.heal();
    let took = wait_until_equal(&both, EQUAL_TIMEOUT)?;
    load.check(target.instance(), &[])?;
    old.tagged("new").check(target.instance(), &[])?;
    story.says(format_args!(
        "then equal {} ms after the link healed",
        took.as_millis()
    ));
    Ok(())
}

#[test]
#[ignore = "long"]
fn masters_killed_while_they_merge_a_state_keep_both_sides_writes() -> Result<()> {
    let story = Story::begin();
    let own = [ports::free()?, ports::free()?];
    let proxy = Proxy::to_links_of(own[0])?;
    let mut pair = Server::pair(own, [proxy.port(), own[1]], &[SHORT_LOG, WAITING].concat())?;
    let [a, b] = [pair[0].instance(), pair[1].instance()];
    // A connection that is just being opened could escape the cut.
    b.wait_for_links(LinkKind::Peer, LinkState::Streaming, 1)?;
    proxy.cut();
    let of_b = Load::new("of-b", 0..5000);
    of_b.write(b, 1)?;
    let of_a = Load::new("of-a", 0..scaled(200_000)).with_value_bytes(500);
    of_a.write(a, CLIENTS)?;
    wait_for_purge(&pair[0])?;
    // Slow enough that no merge ends before its kill, also on a busy machine.
    proxy.throttle(THROTTLE);
    let port = proxy.port().to_string();
    for ms in [100, 300, 600] {
        proxy.heal();
        b.wait_for_links(LinkKind::Peer, LinkState::LostPlace, 1)?;
        b.ask::<String>(&["SLAVEOF", "127.0.0.1", &port])?;
        wait_for_full_resync(&pair[1])?;
        std::thread::sleep(Duration::from_millis(ms));
        pair[1].kill();
        proxy.cut();
        pair[1].start_again()?;
        of_b.check(b, &[])?;
    }
    proxy.throttle(0);
    proxy.heal();
    wait_for("a lost place or a stream", TIMEOUT, || {
        let reply: Result<String> = b.ask(&["SLAVEOF", "127.0.0.1", &port]);
        reply.map(Some)
    })?;
    let took = wait_until_equal(&[a, b], EQUAL_TIMEOUT)?;
    for instance in [a, b] {
        of_a.check(instance, &[])?;
        of_b.check(instance, &[])?;
    }
    story.says(format_args!(
        "3 kills in a merge, equal {} ms after the last SLAVEOF",
        took.as_millis()
    ));
    Ok(())
}

#[test]
fn a_returning_replica_receives_only_what_differs() -> Result<()> {
    const DATA_BYTES: u64 = 20_000 * 500;
    let _story = Story::begin();
    let primary = primary_with_short_log()?;
    let proxy = Proxy::to_links_of(primary.port())?;
    let replica = replica_of(proxy.port(), &[])?;
    let both = [primary.instance(), replica.instance()];
    let data = Load::new("data", 0..20_000).with_value_bytes(500);
    data.write(primary.instance(), CLIENTS)?;
    wait_until_equal(&both, EQUAL_TIMEOUT)?;

    proxy.cut();
    let changed = Load::new("data", 0..20).tagged("new");
    changed.write(primary.instance(), 1)?;
    let port = proxy.port().to_string();
    replica
        .instance()
        .ask::<()>(&["SLAVEOF", "127.0.0.1", &port, "force"])?;
    let before = proxy.bytes();
    proxy.heal();
    wait_for("the end of a full resync", TIMEOUT, || {
        let links = replica.instance().status()?.links;
        let has_ended = links
            .iter()
            .any(|it| it.full_resyncs > 0 && it.state == LinkState::Streaming);
        Ok(has_ended.then_some(()))
    })?;
    wait_until_equal(&both, EQUAL_TIMEOUT)?;
    let bytes = proxy.bytes() - before;
    ensure!(bytes < DATA_BYTES / 50, "{bytes} bytes crossed the link");
    Ok(())
}
