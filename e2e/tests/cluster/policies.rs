//! A resource under admission policies and a quota, and on nodes that an autoscaler consolidates.

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{Namespace, PersistentVolumeClaim, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{DeleteParams, EvictParams, ListParams};
use kube::{Api, ResourceExt as _};
use serde_json::json;
use tandem_api::FleetStatus;
use tandem_e2e::cluster::deployed::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::{Operator, Pair, Stage, wait_until};

use super::roll_volumes::delete_and_wait;
use super::support::survive;

fn apply_policies(stage: &Stage) -> Result<()> {
    let namespaces: Api<Namespace> = Api::all(stage.cluster().client());
    let namespace = stage.cluster().run(namespaces.get(stage.namespace()))?;
    let policies = include_str!("policies.yaml")
        .replace("NAMESPACE", stage.namespace())
        .replace("OWNER_UID", &namespace.uid().context("no uid")?);
    stage.apply(&policies)
}

/// Waits until a condition has this reason, and these words in its message.
fn wait_for(pair: &Pair, kind: &str, reason: &str, words: &str) -> FleetStatus {
    wait_until(&format!("{kind} is {reason}"), 2 * HEAL_LIMIT, || {
        let status = pair.status()?;
        let found = status.condition(kind).context("it is absent")?;
        ensure!(
            found.reason == reason && found.message.contains(words),
            "{found:?}"
        );
        pair.stage().says(&found.message);
        Ok(status)
    })
    .unwrap()
}

#[test]
#[ignore = "needs a cluster"]
fn a_resource_and_its_backups_meet_policies_and_a_quota() {
    let stage = Stage::begin("policies").unwrap();
    apply_policies(&stage).unwrap();
    let values = [
        "enabled=true",
        "openShift=true",
        "commonLabels.team=shop",
        "resources.limits.cpu=1",
        "podDisruptionBudget.minAvailable=50%",
    ];
    let _operator = Operator::install_with(&stage, &values).unwrap();
    let mut spec = usual_spec();
    spec["commonMetadata"] = json!({"labels": {"team": "shop"}});
    spec["resources"] = json!({"requests": {"cpu": "10m"}, "limits": {"cpu": 1}});
    spec["networkPolicy"] = json!({"egress": {}});
    spec["securityContext"] = json!({"runAsUser": 1000});
    spec["backup"] = json!({"claimName": "backups", "schedule": "* * * * *", "resources": {}});
    let pair = Pair::named(&stage);
    pair.apply(&spec).unwrap();
    let all_refused = "dm-a-0, dm-a-1, dm-b-0, dm-b-1: each cannot be created: forbidden";
    let status = wait_for(&pair, "Ready", "NotCreated", all_refused);
    assert!(
        !json!(status).to_string().contains("does not exist yet"),
        "{status:?}"
    );

    spec.as_object_mut().unwrap().remove("securityContext");
    pair.apply(&spec).unwrap();
    pair.wait_until_ready().unwrap();
    wait_for(&pair, "BackedUp", "BackupFailed", "cannot start: ");

    spec["backup"] = json!({"claimName": "backups"});
    pair.apply(&spec).unwrap();
    let settled = wait_until("the CronJob has a CPU limit", HEAL_LIMIT, || {
        let schedule: CronJob = stage.get("dm-backup")?;
        let text = json!(schedule.spec).to_string();
        ensure!(text.contains("500m"), "{text}");
        Ok(schedule.metadata.generation)
    })
    .unwrap();
    let (jobs, all) = (stage.api::<Job>(), ListParams::default());
    let deletion = DeleteParams::background();
    stage
        .cluster()
        .run(jobs.delete_collection(&deletion, &all))
        .unwrap();
    stage.kubectl_tandem_says(&["backup", "dm"]).unwrap();
    let status = wait_for(&pair, "BackedUp", "BackupSucceeded", "");
    assert!(status.holds("Ready"), "{status:?}");
    assert!(status.backup.unwrap().last_failure_at.is_some());
    let schedule: CronJob = stage.get("dm-backup").unwrap();
    assert_eq!(schedule.metadata.generation, settled);

    // A policy that refuses the next pod must not cost the running one.
    let pods = || ["dm-a-0", "dm-a-1", "dm-b-0", "dm-b-1"].map(|name| pair.pod_id(name).unwrap());
    let before = pods();
    spec["securityContext"] = json!({"runAsUser": 1000});
    pair.apply(&spec).unwrap();
    wait_until("the replacement is refused", HEAL_LIMIT, || {
        let waits_for = pair.status()?.waits_for.join(" ");
        ensure!(
            waits_for.contains("the user is not in the range"),
            "{waits_for}"
        );
        Ok(())
    })
    .unwrap();
    assert_eq!(pods(), before);
}

#[test]
#[ignore = "needs a cluster"]
fn a_resource_without_a_spec_can_be_labelled_and_consolidated() {
    let stage = Stage::begin("consolidation").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let head = "{apiVersion: tandem.dev/v1alpha1, kind: DoubleMaster, metadata: {name: dm}";
    let invalid = stage.apply(&format!(
        "{head}, spec: {{commonMetadata: {{labels: {{a b: c}}}}}}}}"
    ));
    assert!(format!("{:#}", invalid.unwrap_err()).contains("a key is invalid"));
    stage.apply(&format!("{head}}}")).unwrap();
    let pair = Pair::named(&stage);
    pair.wait_until("it runs", HEAL_LIMIT, |it| it.holds("Ready"))
        .unwrap();
    delete_and_wait(&stage);

    let mut spec = usual_spec();
    spec["storage"] = json!({"metadata": {"labels": {"snapshots": "daily"}}});
    spec["pdb"] = json!({"allowConsolidation": true});
    let pair = Pair::start(&stage, &spec).unwrap();
    wait_until(
        "the volumes are labelled, and one pod may go",
        HEAL_LIMIT,
        || {
            let volumes: Vec<PersistentVolumeClaim> = stage.list("snapshots=daily")?;
            let is_kept = |one: &&PersistentVolumeClaim| {
                one.annotations()["argocd.argoproj.io/sync-options"].contains("Prune=false")
            };
            ensure!(volumes.iter().filter(is_kept).count() == 4);
            let budgets: Vec<PodDisruptionBudget> = stage.list("tandem.dev/resource=dm")?;
            let allowed =
                |one: PodDisruptionBudget| json!(one.status)["disruptionsAllowed"].clone();
            ensure!(budgets.into_iter().map(allowed).collect::<Vec<_>>() == [json!(1)]);
            Ok(())
        },
    )
    .unwrap();
    let writer = pair.writer().unwrap();
    let evict = || {
        let (pods, parameters) = (stage.api::<Pod>(), EvictParams::default());
        stage.cluster().run(pods.evict(&writer.name, &parameters))?;
        Ok(())
    };
    survive(&pair, "eviction", &writer, evict, || Ok(())).unwrap();
}
