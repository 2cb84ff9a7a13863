//! Two `ShardedCluster`s with the same partitions and different numbers of shards.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::Write as _;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use rustix::process::Signal;
use serde_json::json;
use tandem_api::duplication::DuplicationStatus;
use tandem_e2e::client::{Client, wait_for};
use tandem_e2e::story::local::send;
use tandem_e2e::story::{Sharded, Story};
use tandem_proto::status::duplication::DUPLICATION_PORT_OFFSET;
use tandem_proto::value::Value;
use tandem_support::stop::Stop;

use crate::support::{HEAL_TIMEOUT, TIMEOUT_FACTOR, status_json, tandem};

const PARTITIONS: usize = 8;
/// Number of writes that reaches every partition.
const SOME: u64 = 100;
const WRITE_PAUSE: Duration = Duration::from_millis(5);

/// A client of one cluster. It keeps no map, and follows each redirection.
struct Router {
    seed: SocketAddr,
    connections: BTreeMap<SocketAddr, Client>,
}

impl Router {
    fn to(cluster: &Sharded) -> Self {
        Self {
            seed: cluster.local.first_service().address(),
            connections: BTreeMap::new(),
        }
    }

    fn ask(&mut self, words: &[&str]) -> Result<Value> {
        let reply = match self.call(self.seed, words)? {
            Value::Error(text) if text.starts_with("MOVED ") => {
                let address = text.rsplit(' ').next().unwrap_or_default();
                self.call(address.parse()?, words)?
            }
            reply => reply,
        };
        if let Value::Error(text) = reply {
            bail!(text);
        }
        Ok(reply)
    }

    fn call(&mut self, shard: SocketAddr, words: &[&str]) -> Result<Value> {
        let connection = match self.connections.entry(shard) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Client::connect(shard)?),
        };
        let reply = connection.call(words);
        Ok(reply.inspect_err(|_| drop(self.connections.remove(&shard)))?)
    }
}

/// Writes the keys 0, 1, 2 and so on, each until one of the clusters acknowledges it.
#[derive(Default)]
struct Load {
    acknowledged: AtomicU64,
    is_over: AtomicBool,
}

impl Load {
    fn run(&self, mut routers: [Router; 2]) {
        while !self.is_over.load(SeqCst) {
            let key = self.acknowledged.load(SeqCst).to_string();
            match routers[0].ask(&["SET", &key, &key]) {
                Ok(_) => drop(self.acknowledged.fetch_add(1, SeqCst)),
                Err(error) if error.to_string().starts_with("READONLY") => routers.reverse(),
                Err(_) => {}
            }
            sleep(WRITE_PAUSE);
        }
    }

    fn wait_for_more(&self) -> Result<()> {
        let goal = self.acknowledged.load(SeqCst) + SOME;
        wait_for("more writes", HEAL_TIMEOUT, || {
            Ok((self.acknowledged.load(SeqCst) >= goal).then_some(()))
        })
    }

    /// Waits until a cluster has all writes that are acknowledged now.
    fn check(&self, cluster: &Sharded) -> Result<()> {
        let mut router = Router::to(cluster);
        for key in (0..self.acknowledged.load(SeqCst)).map(|number| number.to_string()) {
            wait_for(&format!("the arrival of key {key}"), HEAL_TIMEOUT, || {
                let value = router.ask(&["GET", &key])?;
                Ok((value.as_bytes() == Some(key.as_bytes())).then_some(()))
            })?;
        }
        Ok(())
    }
}

fn start(shards: u32, replicas: u32) -> Sharded {
    let template = json!({"singleMaster": {"replicas": replicas}});
    let spec = json!({"shards": shards, "partitions": PARTITIONS, "template": template});
    Sharded::start(spec, TIMEOUT_FACTOR).unwrap()
}

fn invite(bj: &Sharded, tj: &Sharded) -> Result<()> {
    let port = bj.local.first_service().address().port() + DUPLICATION_PORT_OFFSET;
    let words =
        format!("kubectl invite sc --as bj --to tj --writer bj --address 127.0.0.1:{port} --local");
    let output = tandem(&words.split(' ').collect::<Vec<_>>(), &bj.manifest());
    ensure!(output.status.success(), "{output:?}");
    let mut file = std::fs::File::options().append(true).open(tj.manifest())?;
    Ok(file.write_all(&output.stdout)?)
}

/// Waits until all partitions of both clusters stream, and have this writer.
fn wait_for_writer(both: [&Sharded; 2], writer: &str) -> Result<()> {
    for (cluster, name) in both.into_iter().zip(["sc-tj", "sc-bj"]) {
        wait_for(&format!("the writer {writer}"), HEAL_TIMEOUT, || {
            let status = status_json(&cluster.local)["duplications"][name].take();
            let status: DuplicationStatus = serde_json::from_value(status)?;
            let reason = |kind| status.condition(kind).map(|it| it.reason.as_str());
            let is_reached = status.writer == writer && reason("SwitchingOver") == Some("Settled");
            let is_streaming = reason("Ready") == Some("Streaming");
            ensure!(is_reached && is_streaming, "{:?}", status.conditions);
            ensure!(status.databases.len() == PARTITIONS, "{status:?}");
            Ok(Some(()))
        })?;
    }
    Ok(())
}

fn disturb(story: &Story, load: &Load, bj: &mut Sharded, tj: &mut Sharded) -> Result<()> {
    load.wait_for_more()?;
    invite(bj, tj)?;
    wait_for_writer([bj, tj], "bj")?;
    load.check(tj)?;
    story.says("the existing data is copied");

    bj.set("shards", 3)?;
    tj.set("shards", 2)?;
    for shard in [0, 1] {
        let pid = wait_for("the master of a shard", HEAL_TIMEOUT, || {
            Ok(bj.report()?.resources[shard].primary("a")?.pid)
        })?;
        send(pid, Signal::KILL)?;
        load.wait_for_more()?;
    }
    bj.wait_until_balanced()?;
    story.says("bj has three shards, and two new masters");

    let text = std::fs::read_to_string(tj.manifest())?;
    std::fs::write(tj.manifest(), text.replace("writer: bj", "writer: tj"))?;
    wait_for_writer([bj, tj], "tj")?;
    story.says("tj is the writer");
    load.wait_for_more()?;
    tj.wait_until_balanced()
}

#[test]
#[ignore = "slow"]
fn sharded_clusters_share_all_writes_through_moves_failovers_and_a_switchover() {
    let story = Story::begin();
    let (mut bj, mut tj, load) = (start(2, 2), start(3, 0), Load::default());
    let routers = [&bj, &tj].map(Router::to);
    let outcome = std::thread::scope(|scope| {
        scope.spawn(|| load.run(routers));
        let _stop = Stop(&load.is_over);
        disturb(&story, &load, &mut bj, &mut tj)
    });
    let outcome = outcome.and_then(|()| load.check(&bj).and(load.check(&tj)));
    if let Err(error) = outcome {
        let outputs = [&bj, &tj].map(|cluster| cluster.local.output());
        panic!("{error:#}\n{}", outputs.join("\n"));
    }

    let mut router = Router::to(&bj);
    for key in (0..SOME).map(|number| number.to_string()) {
        let refused = router.ask(&["DEL", &key]).unwrap_err().to_string();
        assert!(refused.starts_with("READONLY"), "{refused}");
    }
    wait_for("bj to name the other writer", HEAL_TIMEOUT, || {
        let ready = &bj.report()?.status.conditions[0];
        Ok((ready.reason == "WriterElsewhere").then_some(()))
    })
    .unwrap();
    let writes = load.acknowledged.into_inner();
    story.says(format_args!(
        "{writes} acknowledged writes are on both sides"
    ));
}
