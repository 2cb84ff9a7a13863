//! A shard on aged volumes that are 70 % full gives a partition away, and fails over, while the releases are mixed.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use tandem_api::instances::FleetStatus;
use tandem_api::{ShardedCluster, SingleMaster};
use tandem_e2e::cluster::deployed::{HEAL_LIMIT, master};
use tandem_e2e::cluster::single::GROUP;
use tandem_e2e::cluster::{Stage, pod_address, wait_until};
use tandem_e2e::story::{Instance, Ledger, Writers};

use crate::sharded::{apply, delete, password, service, template, wait_until_balanced};
use crate::support::SOME;
use crate::upgrade::data::AgedData;
use crate::upgrade::mixed::{self, pod_names};
use crate::upgrade::{SERVERS, all_run, change_operator, install_previous, volumes};

/// A hash tag in each of the two partitions.
const TAGS: [&str; 2] = ["{a}", "{b}"];
const STRINGS: usize = 4000;
const FIRST: &str = "sc-0";
const SECOND: &str = "sc-1";

/// The shards of the cluster in a namespace.
struct Shards<'a> {
    stage: &'a Stage,
    password: &'static str,
}

impl Shards<'_> {
    fn status(&self, shard: &str) -> Result<FleetStatus> {
        let found: SingleMaster = self.stage.get(shard)?;
        found.status.context("the shard has no status")
    }

    fn writer(&self, shard: &str) -> Result<Instance> {
        let found = service(self.stage, &format!("{shard}-rw"))?;
        Ok(found.with_password(Some(self.password)))
    }

    /// Returns the instances of a shard, once it is ready and all of them answer.
    fn instances(&self, shard: &str) -> Result<Vec<Instance>> {
        wait_until("a ready shard", HEAL_LIMIT, || {
            let status = self.status(shard)?;
            ensure!(status.holds("Ready"), "{status:?}");
            let mut instances = Vec::new();
            for name in pod_names(&status) {
                let address = pod_address(&self.stage.get(&name)?)?;
                let instance = Instance::on(address, 6379).with_password(Some(self.password));
                instance.status()?;
                instances.push(instance);
            }
            Ok(instances)
        })
    }

    /// Returns the shard that serves a key.
    fn owner(&self, key: &str) -> Result<&'static str> {
        wait_until("a shard serves the key", HEAL_LIMIT, || {
            let ask = |shard: &str| self.writer(shard)?.ask::<u32>(&["EXISTS", key]);
            match ask(FIRST) {
                Ok(_) => Ok(FIRST),
                Err(refusal) => ask(SECOND).map(|_| SECOND).context(refusal),
            }
        })
    }
}

/// The data of one partition, and its clients.
struct Partition {
    tag: &'static str,
    shard: &'static str,
    data: AgedData,
    writers: Writers,
    /// The acknowledged writes of clients that have stopped.
    ledger: Ledger,
}

impl Partition {
    fn fill(shards: &Shards<'_>, tag: &'static str) -> Result<Self> {
        let writer = shards.writer(FIRST)?;
        let data = AgedData::write(tag, STRINGS, writer, &shards.instances(FIRST)?)?;
        Ok(Self {
            tag,
            shard: FIRST,
            data,
            writers: Writers::start(&format!("{tag}before"), &[writer], 1, mixed::slow_pace()),
            ledger: Ledger::default(),
        })
    }

    /// Points the writers at the shard that has the partition now, because they follow no redirection.
    fn follow_move(&mut self, shards: &Shards<'_>) -> Result<()> {
        self.shard = shards.owner(&self.data.document_key(0))?;
        let name = format!("{}after", self.tag);
        let writer = shards.writer(self.shard)?;
        let writers = Writers::start(&name, &[writer], 1, mixed::slow_pace());
        let earlier = std::mem::replace(&mut self.writers, writers);
        self.ledger.merge(earlier.finish()?);
        Ok(())
    }

    fn check(mut self, shards: &Shards<'_>) -> Result<()> {
        self.ledger.merge(self.writers.finish()?);
        let instances = shards.instances(self.shard)?;
        wait_until("all instances have all writes", HEAL_LIMIT, || {
            self.ledger.check_all(&instances)
        })?;
        self.data.check_strings(&instances)
    }
}

/// Waits for more writes to each partition, and changes its data and reads it back.
fn go_on(shards: &Shards<'_>, partitions: &mut [Partition], change: &str) -> Result<()> {
    for partition in partitions {
        partition.writers.wait_for_more(SOME)?;
        let writer = shards.writer(partition.shard)?;
        partition.data.change(change, writer)?;
        let instances = shards.instances(partition.shard)?;
        partition.data.check_changes(&instances)?;
    }
    Ok(())
}

fn spec_of(template: &Value, shards: usize) -> Value {
    json!({"shards": shards, "partitions": TAGS.len(), "template": {"singleMaster": template}})
}

fn wait_until_moved(stage: &Stage) -> Result<()> {
    wait_until("each shard has one partition", HEAL_LIMIT, || {
        let found: ShardedCluster = stage.get("sc")?;
        let status = found.status.context("no status")?;
        let counts = status.shards.iter().map(|it| it.partitions.len());
        ensure!(counts.eq([1, 1]) && status.moves.is_empty(), "{status:?}");
        Ok(())
    })
}

fn upgrade(stage: &Stage) -> Result<()> {
    let (operator, images) = install_previous(stage)?;
    let [previous, current] = &images;
    let mut template = template(2);
    template["config"] = volumes::config();
    template["maintenance"] = mixed::held();
    apply(stage, &spec_of(&template, 1))?;
    wait_until_balanced(stage)?;
    let password = password(stage)?.leak();
    let shards = Shards { stage, password };
    let pods = pod_names(&shards.status(FIRST)?);
    volumes::shrink(stage, &pods)?;
    let mut partitions = [
        Partition::fill(&shards, TAGS[0])?,
        Partition::fill(&shards, TAGS[1])?,
    ];

    change_operator(stage, &operator, current)?;
    all_run(stage, SERVERS, previous)?;
    volumes::tighten(stage, &pods)?;
    template["image"] = json!(current);
    apply(stage, &spec_of(&template, 1))?;
    mixed::wait_until_mixed(stage, &pods, &images)?;
    go_on(&shards, &mut partitions, "mixed")?;

    // The new shard runs the current release, and receives its partition from a primary of the previous one.
    let source = master(&shards.status(FIRST)?, GROUP)?.name.clone();
    apply(stage, &spec_of(&template, 2))?;
    wait_until_moved(stage)?;
    for partition in &mut partitions {
        partition.follow_move(&shards)?;
    }
    let owners = partitions.each_ref().map(|it| it.shard);
    ensure!(owners[0] != owners[1], "both tags are on {}", owners[0]);
    all_run(stage, &format!("{SERVERS}={SECOND}"), current)?;
    let upgraded = mixed::wait_until_mixed(stage, &pods, &images)?;
    ensure!(source != upgraded, "the source {source} was upgraded");
    go_on(&shards, &mut partitions, "moved")?;
    mixed::fail_over(stage, &images, || shards.status(FIRST))?;
    go_on(&shards, &mut partitions, "promoted")?;

    template["maintenance"] = mixed::released();
    apply(stage, &spec_of(&template, 2))?;
    wait_until("all servers are upgraded", 2 * HEAL_LIMIT, || {
        let status = shards.status(FIRST)?;
        let is_current = status.members.iter().all(|it| it.outdated.is_none());
        ensure!(is_current, "the update waits for {:?}", status.waits_for);
        all_run(stage, SERVERS, current)
    })?;
    volumes::check_small(stage, &pods)?;
    go_on(&shards, &mut partitions, "upgraded")?;
    for partition in partitions {
        partition.check(&shards)?;
    }
    delete(stage);
    Ok(())
}

#[test]
#[ignore = "needs a cluster and TANDEM_PREVIOUS_IMAGE"]
fn a_sharded_cluster_moves_a_partition_and_fails_over_during_its_upgrade() {
    let stage = Stage::begin("aged shards").unwrap();
    upgrade(&stage).unwrap();
}
