//! `spec.backup` and `spec.restoreFrom`: a resource is backed up or archived, deleted with its volumes, and restored
//! into a new one.

use anyhow::ensure;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use serde_json::{Value, json};
use tandem_api::DoubleMaster;
use tandem_api::condition::rfc3339;
use tandem_e2e::authority::Authority;
use tandem_e2e::cluster::deployed::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::{Clients, Operator, Pair, Stage, wait_until};

use super::support::{SOME, start_load};

pub(super) fn create_claim(stage: &Stage) {
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    });
    stage.apply(&claim.to_string()).unwrap();
}

pub(super) fn wait_until_only_backups_are_left(stage: &Stage) {
    stage
        .wait_for_count::<PersistentVolumeClaim>("", 1, HEAL_LIMIT)
        .unwrap();
}

fn delete_with_volumes(stage: &Stage) {
    stage.delete::<DoubleMaster>("dm", None).unwrap();
    wait_until_only_backups_are_left(stage);
    stage
        .wait_for_count::<Pod>("app.kubernetes.io/instance=dm", 0, HEAL_LIMIT)
        .unwrap();
}

#[test]
#[ignore = "needs a cluster"]
fn a_deleted_resource_is_restored_from_its_backups() {
    let stage = Stage::begin("backup").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    create_claim(&stage);
    let mut spec = usual_spec();
    spec["reclaimPolicy"] = "Delete".into();
    spec["backup"] = json!({"claimName": "backups", "keep": 1, "schedule": "* * * * *"});
    let old: Pair =
        super::encryption::start(&stage, &Authority::new().unwrap(), spec.clone()).unwrap();
    let clients = start_load(&old, "backup");
    let ledger = clients.finish().unwrap().ledger();
    wait_until("a scheduled backup", 2 * HEAL_LIMIT, || {
        let schedule: CronJob = stage.get("dm-backup")?;
        ensure!(
            schedule
                .status
                .unwrap_or_default()
                .last_successful_time
                .is_some()
        );
        Ok(())
    })
    .unwrap();
    stage.kubectl_tandem_says(&["backup", "dm"]).unwrap();
    let list = stage
        .kubectl_tandem_says(&["backup", "dm", "--list"])
        .unwrap();
    // The one by hand does not displace a scheduled one of the same minute.
    assert!((2..=3).contains(&list.lines().count()), "{list}");
    assert!(
        !stage
            .kubectl_tandem(&["restore", "dm"])
            .unwrap()
            .status
            .success()
    );

    delete_with_volumes(&stage);
    let new = Pair::start(&stage, &spec).unwrap();
    stage.says(stage.kubectl_tandem_says(&["restore", "dm"]).unwrap());
    new.nothing_is_lost(&ledger).unwrap();
    new.wait_until_ready().unwrap();
}

#[test]
#[ignore = "needs a cluster"]
fn a_new_resource_starts_from_the_moment_before_an_accident() {
    let stage = Stage::begin("archive").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    create_claim(&stage);
    let mut spec = usual_spec();
    spec["reclaimPolicy"] = "Delete".into();
    let old = Pair::start(&stage, &spec).unwrap();
    let before = old.master("a").unwrap();
    let pod = old.pod_id(&before.name).unwrap();
    let archived = json!({"backup": {"claimName": "backups", "archive": true}});
    old.change(&json!({"spec": archived})).unwrap();
    old.wait_until("a base backup", 2 * HEAL_LIMIT, |it| it.holds("Archived"))
        .unwrap();
    assert_eq!(old.pod_id(&before.name).unwrap(), pod);

    let clients = start_load(&old, "archive");
    let user = ["ACL", "SETUSER", "app", "on", ">app-password"];
    old.service("rw").unwrap().ask::<()>(&user).unwrap();
    old.request("switchover", "a").unwrap();
    old.wait_until_served(&before).unwrap();
    clients.wait_for_more(SOME).unwrap();
    let ledger = clients.finish().unwrap().ledger();
    old.nothing_is_lost(&ledger).unwrap();

    let rw = old.service("rw").unwrap();
    let second = || rw.ask::<(u64, u64)>(&["TIME"]).unwrap().0;
    let moment = second() + 1;
    wait_until("the moment has passed", HEAL_LIMIT, || {
        ensure!(second() > moment);
        Ok(())
    })
    .unwrap();
    rw.ask::<()>(&["FLUSHALL"]).unwrap();
    let after = Some(rfc3339((second() + 1) * 1000));
    old.wait_until("the accident is archived", 2 * HEAL_LIMIT, |status| {
        let period = status.archive.as_ref();
        period.is_some_and(|period| period.latest_at >= after)
    })
    .unwrap();

    delete_with_volumes(&stage);
    spec["restoreFrom"] = json!({"claimName": "backups", "until": rfc3339(moment * 1000)});
    let new = Pair::named(&stage);
    new.apply(&spec).unwrap();
    let status = new.wait_until("it is ready", 2 * HEAL_LIMIT, |it| it.holds("Ready"));
    assert!(status.unwrap().holds("Restored"));
    wait_until("every instance knows the user", HEAL_LIMIT, || {
        for instance in new.instances()? {
            instance.ask::<()>(&["AUTH", "app", "app-password"])?;
        }
        Ok(())
    })
    .unwrap();
    new.nothing_is_lost(&ledger).unwrap();
    assert_eq!(
        stage.list::<Job>("tandem.dev/restore-of=dm").unwrap().len(),
        1
    );
}

#[test]
#[ignore = "needs a cluster"]
fn a_scheduled_verification_fails_after_an_object_is_damaged() {
    let stage = Stage::begin("verify").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    create_claim(&stage);
    let mut spec = usual_spec();
    spec["backup"] = json!({"claimName": "backups", "archive": true});
    let pair = Pair::start(&stage, &spec).unwrap();
    let clients = Clients::start(&pair, "verify").unwrap();
    pair.wait_until("a base backup", 2 * HEAL_LIMIT, |it| it.holds("Archived"))
        .unwrap();
    let scheduled = json!({"backup": {"verify": {"schedule": "* * * * *"}}});
    pair.change(&json!({"spec": scheduled})).unwrap();
    pair.wait_until("a verification", 3 * HEAL_LIMIT, |it| {
        it.holds("BackupVerified")
    })
    .unwrap();
    let text = stage
        .kubectl_tandem_says(&["backup", "dm", "--verify"])
        .unwrap();
    assert_eq!(text.matches("keys are equal").count(), 2, "{text}");
    stage.says(text);
    clients.finish().unwrap();

    // The image has no shell, so an export overwrites the object.
    let list = stage
        .kubectl_tandem_says(&["backup", "dm", "--list"])
        .unwrap();
    let id = list.lines().nth(1).unwrap().split(' ').next().unwrap();
    let schedule: Value = json!(stage.get::<CronJob>("dm-backup").unwrap());
    let mut pod = schedule["spec"]["jobTemplate"]["spec"]["template"].clone();
    (pod["apiVersion"], pod["kind"]) = ("v1".into(), "Pod".into());
    pod["metadata"]["name"] = "damage".into();
    pod["spec"]["containers"][0]["args"] =
        json!(["export", format!("/backups/{id}/manifest.json")]);
    stage.apply(&pod.to_string()).unwrap();
    stage.wait_until_succeeded("damage").unwrap();
    let status = pair.wait_until("a failed verification", 3 * HEAL_LIMIT, |it| {
        it.verification
            .as_ref()
            .is_some_and(|it| it.is_failing() && it.last_failure.contains(id))
    });
    let status = status.unwrap();
    stage.says(&status.condition("BackupVerified").unwrap().message);
    assert!(!status.holds("BackupVerified") && status.holds("Ready"));
    assert!(status.verification.unwrap().last_success_at.is_some());
}
