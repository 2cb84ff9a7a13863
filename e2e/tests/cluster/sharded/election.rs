//! A shard elects its primary while no operator runs.

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tandem_api::SingleMaster;
use tandem_e2e::cluster::deployed::HEAL_LIMIT;
use tandem_e2e::cluster::{Operator, Stage, pod_address, wait_until};
use tandem_e2e::story::Instance;

use super::{Client, delete, resize, service, template, wait_until_balanced};

#[test]
#[ignore = "needs a cluster"]
fn redirections_and_definitions_follow_an_election_without_an_operator() -> Result<()> {
    let stage = Stage::begin("shard election")?;
    let operator = Operator::install_with(&stage, &["replicas=1"])?;
    let mut template = template(2);
    template["sync"] = json!({"mode": "Quorum"});
    resize(&stage, &template, 2)?;
    let mut client = Client::new(&stage, None);
    client.seed = "sc-1-rw";
    client.set_all("before");
    let password = Some(client.password);
    let pod = |name: &str| -> Result<Instance> {
        Ok(Instance::on(pod_address(&stage.get(name)?)?, 6379).with_password(password))
    };
    let status = stage
        .get::<SingleMaster>("sc-0")?
        .status
        .context("no status")?;
    let former = status.groups[0].primary.as_ref().context("no primary")?;
    pod(former)?.wait_until_electing(HEAL_LIMIT)?;
    let other = service(&stage, client.seed)?.with_password(password);
    for master in [pod(former)?, other] {
        wait_until("the directory is complete", HEAL_LIMIT, || {
            let nodes: String = master.ask(&["CLUSTER", "NODES"])?;
            ensure!(nodes.lines().count() == 6, "{nodes}");
            Ok(())
        })?;
    }

    operator.scale(0)?;
    stage.hang(former)?;
    wait_until("the other shard knows of the election", HEAL_LIMIT, || {
        let nodes: String = other.ask(&["CLUSTER", "NODES"])?;
        let is_replaced = |line: &str| line.contains(former) && line.contains("slave,fail");
        ensure!(nodes.lines().any(is_replaced), "{nodes}");
        Ok(())
    })?;
    client.check_all("before");
    client.set_all("after");
    let digest: String = other.ask(&["SCRIPT", "LOAD", "return 1"])?;
    for member in status.members.iter().filter(|it| it.name != *former) {
        wait_until("the script is shared", HEAL_LIMIT, || {
            let found: Vec<bool> = pod(&member.name)?.ask(&["SCRIPT", "EXISTS", &digest])?;
            ensure!(found == [true], "{} lacks it", member.name);
            Ok(())
        })?;
    }

    stage.resume(former)?;
    operator.scale(1)?;
    operator.wait_until_led()?;
    wait_until_balanced(&stage)?;
    client.check_all("after");
    delete(&stage);
    Ok(())
}
