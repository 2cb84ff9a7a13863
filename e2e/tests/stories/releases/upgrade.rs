//! Servers without an operator are upgraded under load, and fail and return while two releases run.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{
    Collections, Instance, Proxy, Server, Story, Writers, binary, check_nothing_is_lost, ports,
};

use crate::stage::{EQUAL_TIMEOUT, SHORT_LOG, TIMEOUT, shrink_log, streams_from_primary};

/// The number of acknowledged writes between two steps.
const SOME: u64 = 200;

fn pace() -> Pace {
    Pace {
        pause: Duration::from_millis(2),
        ..Pace::default()
    }
}

/// Starts a server of the previous release, with a short log and a secret for its links.
fn start_previous(port: u16, options: &[(&str, &str)]) -> Result<Server> {
    let secret = [("link-secret", "of both releases")];
    let mut server = Server::prepare(port, &[SHORT_LOG, &secret, options].concat())?;
    server.set_binary(Some(binary::previous()?));
    server.start_again()?;
    Ok(server)
}

fn upgrade(server: &mut Server) -> Result<()> {
    server.set_binary(None);
    server.restart()
}

/// Writes until the log that an absent instance needs is gone. Returns these writes.
fn outrun_log(primary: &Server, prefix: &str) -> Result<Load> {
    let load = Load::new(prefix, 0..8000).with_value_bytes(1000);
    load.write(primary.instance(), 4)?;
    shrink_log(primary, 3)?;
    Ok(load)
}

/// Three voters under load, with the data that they must have.
struct Quorum {
    voters: [Server; 3],
    writers: Writers,
    collections: Collections,
}

impl Quorum {
    fn start() -> Result<Self> {
        // Only the story causes elections, also on a busy machine.
        let voters = Server::voters(&[("election-timeout", "5000")], start_previous)?;
        let instances = voters.each_ref().map(Server::instance);
        let primary = voters[0].instance();
        primary.wait_until_electing(TIMEOUT)?;
        let collections = Collections::write("quorum", primary)?;
        for voter in &voters {
            collections.check(&[voter.instance()])?;
            voter.instance().ask::<()>(&["SAVE"])?;
        }
        Ok(Self {
            voters,
            writers: Writers::start("live", &instances, 2, pace()),
            collections,
        })
    }

    fn instances(&self) -> Vec<Instance> {
        self.voters.iter().map(Server::instance).collect()
    }

    /// Waits until one of these voters leads, and returns its index.
    fn primary_among(&self, candidates: &[usize]) -> Result<usize> {
        wait_for("a primary", TIMEOUT, || {
            let leads = |index: &usize| {
                let status = self.voters[*index].instance().status();
                status.is_ok_and(|it| it.leader().is_some())
            };
            Ok(candidates.iter().copied().find(leads))
        })
    }

    /// Waits for more writes, and until all voters have a change of the collections.
    fn go_on(&mut self) -> Result<()> {
        self.writers.wait_for_more(SOME)?;
        let primary = self.voters[self.primary_among(&[0, 1, 2])?].instance();
        self.collections.change(primary)?;
        self.collections.check(&self.instances())?;
        primary.wait_until_electing(TIMEOUT)
    }

    /// Kills a voter, and starts it again once it needs a full resync.
    fn lose_and_return(&mut self, lost: usize, prefix: &str) -> Result<Load> {
        self.voters[lost].kill();
        let primary = self.primary_among(&[0, 1, 2])?;
        self.writers.wait_for_more(SOME)?;
        self.collections.change(self.voters[primary].instance())?;
        let load = outrun_log(&self.voters[primary], prefix)?;
        self.voters[lost].start_again()?;
        self.go_on()?;
        let (full, _) = self.voters[lost].instance().resyncs()?;
        ensure!(full > 0, "voter {lost} has needed no full resync");
        Ok(load)
    }
}

#[test]
#[ignore = "needs TANDEM_PREVIOUS_BINARY"]
fn a_quorum_fails_over_during_its_upgrade_and_is_rolled_back() -> Result<()> {
    let story = Story::begin();
    let mut quorum = Quorum::start()?;
    for replica in [1, 2] {
        upgrade(&mut quorum.voters[replica])?;
        quorum.go_on()?;
    }
    let first = quorum.lose_and_return(0, "first")?;

    wait_for("a switchover to the previous release", TIMEOUT, || {
        let previous = quorum.voters[0].instance();
        previous.ask::<()>(&["REPLICAOF", "NO", "ONE"]).map(Some)
    })?;
    quorum.primary_among(&[0])?;
    quorum.go_on()?;
    let second = quorum.lose_and_return(1, "second")?;
    quorum.primary_among(&[0])?;

    upgrade(&mut quorum.voters[0])?;
    quorum.go_on()?;
    for voter in [1, 2, 0] {
        quorum.voters[voter].set_binary(Some(binary::previous()?));
        quorum.voters[voter].restart()?;
        quorum.go_on()?;
    }

    let instances = quorum.instances();
    let ledger = quorum.writers.finish()?;
    story.says(check_nothing_is_lost(&ledger, &instances, EQUAL_TIMEOUT)?);
    for instance in instances {
        first.check(instance, &[])?;
        second.check(instance, &[])?;
    }
    Ok(())
}

/// One of two masters, with its replica.
struct Site {
    primary: Server,
    replica: Server,
    collections: Collections,
}

impl Site {
    /// Starts the site with this server id, which is 1 or 2. It dials the other one at `peer`.
    fn start(id: u32, port: u16, peer: u16) -> Result<Self> {
        let [id, peer_id] = [id, 3 - id].map(|it| it.to_string());
        let peer = peer.to_string();
        let primary = start_previous(
            port,
            &[
                ("server-id", &id),
                ("on-lost-place", "merge"),
                ("double-master-ip", "127.0.0.1"),
                ("double-master-port", &peer),
                ("double-master-server-id", &peer_id),
            ],
        )?;
        let source = format!("127.0.0.1 {port}");
        let options = [("server-id", &*id), ("replicaof", &source)];
        let replica = start_previous(ports::free()?, &options)?;
        streams_from_primary(&replica)?;
        let collections = Collections::write(&format!("site{id}"), primary.instance())?;
        Ok(Self {
            primary,
            replica,
            collections,
        })
    }
}

/// Changes the collections of each site on the other one, and waits until all instances have that.
fn exchange(sites: &mut [Site; 2], instances: &[Instance]) -> Result<()> {
    for (own, other) in [(0, 1), (1, 0)] {
        let writer = sites[other].primary.instance();
        sites[own].collections.check(instances)?;
        sites[own].collections.change(writer)?;
        sites[own].collections.check(instances)?;
    }
    Ok(())
}

#[test]
#[ignore = "needs TANDEM_PREVIOUS_BINARY"]
fn sites_merge_during_their_upgrade_after_their_logs_are_gone() -> Result<()> {
    let story = Story::begin();
    let ports = [ports::free()?, ports::free()?];
    let lines = [Proxy::to_links_of(ports[0])?, Proxy::to_links_of(ports[1])?];
    // The number of chunks that show a key of the writers.
    let readable = Arc::new(AtomicU64::new(0));
    for line in &lines {
        let readable = Arc::clone(&readable);
        line.observe(move |chunk, _| {
            let is_readable = chunk.array_windows().any(|it| it == b"ledger:");
            readable.fetch_add(is_readable.into(), Ordering::Relaxed);
        });
    }
    let mut sites = [
        Site::start(1, ports[0], lines[1].port())?,
        Site::start(2, ports[1], lines[0].port())?,
    ];
    let servers = sites.iter().flat_map(|it| [&it.primary, &it.replica]);
    let instances: Vec<Instance> = servers.map(Server::instance).collect();
    exchange(&mut sites, &instances)?;
    let masters = ports.map(Instance::at);
    let writers = Writers::start("live", &masters, 2, pace());

    // Each release merges with the other one, and has a replica of the other one.
    upgrade(&mut sites[0].primary)?;
    upgrade(&mut sites[1].replica)?;
    exchange(&mut sites, &instances)?;
    let resyncs = [masters[0].resyncs()?.0, masters[1].resyncs()?.0];
    lines.iter().for_each(Proxy::cut);
    let mut loads = Vec::new();
    for (site, prefix) in sites.iter_mut().zip(["east", "west"]) {
        site.collections.change(site.primary.instance())?;
        loads.push(outrun_log(&site.primary, prefix)?);
    }
    lines.iter().for_each(Proxy::heal);
    exchange(&mut sites, &instances)?;
    for (master, before) in masters.iter().zip(resyncs) {
        ensure!(master.resyncs()?.0 > before, "{master} has not merged");
    }

    upgrade(&mut sites[0].replica)?;
    upgrade(&mut sites[1].primary)?;
    ensure!(readable.swap(0, Ordering::Relaxed) > 0, "no key was seen");
    writers.wait_for_more(SOME)?;
    exchange(&mut sites, &instances)?;
    ensure!(readable.load(Ordering::Relaxed) == 0, "a link is plain");
    let ledger = writers.finish()?;
    story.says(check_nothing_is_lost(&ledger, &instances, EQUAL_TIMEOUT)?);
    for load in &loads {
        for instance in &instances {
            load.check(*instance, &[])?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs TANDEM_PREVIOUS_BINARY"]
fn a_pair_is_upgraded_during_a_cut() -> Result<()> {
    let _story = Story::begin();
    let ports = [ports::free()?, ports::free()?];
    let lines = [Proxy::to_links_of(ports[0])?, Proxy::to_links_of(ports[1])?];
    let mut sites = [
        Site::start(1, ports[0], lines[1].port())?,
        Site::start(2, ports[1], lines[0].port())?,
    ];
    let servers = sites.iter().flat_map(|it| [&it.primary, &it.replica]);
    let instances: Vec<Instance> = servers.map(Server::instance).collect();
    let masters = ports.map(Instance::at);
    masters[0].ask::<()>(&["MSET", "old", "0", "ended", "0", "hits", "0"])?;
    masters[0].ask::<()>(&["EXPIRE", "hits", "900"])?;
    exchange(&mut sites, &instances)?;

    lines.iter().for_each(Proxy::cut);
    let writers = Writers::start("live", &masters, 2, pace());
    for (at, site) in sites.iter_mut().enumerate() {
        masters[at].ask::<()>(&["SET", "old", &format!("of {at}")])?;
        masters[at].ask::<()>(&["INCR", "hits"])?;
        upgrade(&mut site.replica)?;
        upgrade(&mut site.primary)?;
        writers.wait_for_more(SOME)?;
        masters[at].ask::<()>(&["INCR", "hits"])?;
    }
    masters[1].ask::<()>(&["DEL", "ended"])?;
    lines.iter().for_each(Proxy::heal);
    exchange(&mut sites, &instances)?;
    check_nothing_is_lost(&writers.finish()?, &instances, EQUAL_TIMEOUT)?;
    for instance in instances {
        let values: Vec<Option<String>> = instance.ask(&["MGET", "old", "ended", "hits"])?;
        let wanted = [Some("of 1"), None, Some("4")];
        ensure!(
            values.iter().map(Option::as_deref).eq(wanted),
            "{instance} has {values:?}"
        );
        ensure!(
            instance.ask::<i64>(&["TTL", "hits"])? > 0,
            "{instance} has lost a TTL"
        );
    }
    Ok(())
}
