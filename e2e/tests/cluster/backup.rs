//! `spec.backup`: a resource is backed up, deleted with its volumes, and restored into a new one.

use anyhow::ensure;
use k8s_openapi::api::batch::v1::CronJob;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use serde_json::json;
use tandem_api::DoubleMaster;
use tandem_e2e::cluster::deployed::{HEAL_LIMIT, usual_spec};
use tandem_e2e::cluster::encryption::Authority;
use tandem_e2e::cluster::{Clients, Operator, Pair, Stage, wait_until};

use super::support::SOME;

#[test]
#[ignore = "needs a cluster"]
fn a_deleted_resource_is_restored_from_its_backups() {
    let stage = Stage::begin("backup").unwrap();
    let _operator = Operator::install(&stage).unwrap();
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    });
    stage.apply(&claim.to_string()).unwrap();
    let mut spec = usual_spec();
    spec["reclaimPolicy"] = "Delete".into();
    spec["backup"] = json!({"claimName": "backups", "keep": 1, "schedule": "* * * * *"});
    let old: Pair =
        super::encryption::start(&stage, &Authority::new().unwrap(), spec.clone()).unwrap();
    let clients = Clients::start(&old, "backup").unwrap();
    clients.wait_for_more(SOME).unwrap();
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
    assert_eq!(list.lines().count(), 2, "{list}");
    assert!(
        !stage
            .kubectl_tandem(&["restore", "dm"])
            .unwrap()
            .status
            .success()
    );

    stage.delete::<DoubleMaster>("dm", None).unwrap();
    wait_until("only the backups are left", HEAL_LIMIT, || {
        ensure!(stage.list::<PersistentVolumeClaim>("")?.len() == 1);
        ensure!(
            stage
                .list::<Pod>("app.kubernetes.io/instance=dm")?
                .is_empty()
        );
        Ok(())
    })
    .unwrap();
    let new = Pair::start(&stage, &spec).unwrap();
    stage.says(stage.kubectl_tandem_says(&["restore", "dm"]).unwrap());
    new.nothing_is_lost(&ledger).unwrap();
    new.wait_until_ready().unwrap();
}
