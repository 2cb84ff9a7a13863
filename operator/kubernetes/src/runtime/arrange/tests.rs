//! Each change to an object results in one repair that reverts exactly that change.

use tandem_api::DoubleMaster;
use tandem_plan::RequestKind;
use tandem_plan::state::State;
use tandem_proto::{Epoch, ServerId};

use super::*;
use crate::decode::from_json;
use crate::objects;

fn desired(spec: &Value) -> Desired {
    let mut object = DoubleMaster::new("dm", from_json(spec).unwrap());
    object.spec.server_ids = Some(from_json(&json!({"a": 1, "b": 2})).unwrap());
    object.metadata.namespace = Some("ns".into());
    object.metadata.uid = Some("u".into());
    let asked = ("tandem.dev/switchover".to_string(), "a".to_string());
    object.metadata.annotations = Some([asked].into());
    Desired::read(&object, "tandem:1").unwrap()
}

fn name(name: &str) -> InstanceName {
    InstanceName::parse(name).unwrap()
}

fn group(primary: &str, released: &[&str]) -> GroupPlan {
    GroupPlan {
        group: GroupName::a(),
        server_id: ServerId(1),
        state: State::Serving {
            primary: name(primary),
            epoch: Epoch(3),
        },
        claim: None,
        failover: None,
        earlier_failovers: Vec::new(),
        recorded_election: None,
        steps: Vec::new(),
        followers: Vec::new(),
        merged: BTreeMap::new(),
        not_following: Vec::new(),
        wanted_volume_bytes: None,
        paired: true,
        released: released.iter().map(|released| name(released)).collect(),
    }
}

/// Builds the two pods of group `a`, with the second one as the primary.
fn made(desired: &Desired) -> BTreeMap<InstanceName, Arc<Pod>> {
    let pod = |instance: &str| {
        let instance = desired.instance(&name(instance)).unwrap();
        let mut pod = objects::pod(desired, &instance);
        if instance.name.ordinal() == 1 {
            let labels = pod.metadata.labels.as_mut().unwrap();
            labels.insert(labels::ROLE.into(), ROLE_PRIMARY.into());
        }
        (instance.name, Arc::new(pod))
    };
    [pod("dm-a-0"), pod("dm-a-1")].into()
}

fn changes(repairs: Vec<Repair>) -> Vec<(String, Value)> {
    let pair = |repair: Repair| (repair.target.name, repair.change);
    repairs.into_iter().map(pair).collect()
}

#[test]
fn pods_that_match_the_plan_need_no_repair() {
    let desired = desired(&json!({"scheduling": {"podLabels": {"team": "x"}}}));
    let (pods, groups) = (made(&desired), [group("dm-a-1", &[])]);
    let specification = Specification::of(desired);
    assert_eq!(super::pods(&specification, &pods, &[], &groups), []);
    assert_eq!(super::pods(&specification, &pods, &[], &[]), []);
}

#[test]
fn every_changed_label_of_a_pod_is_restored() {
    let desired = desired(&json!({"scheduling": {"podLabels": {"team": "x"}}}));
    let all = made(&desired);
    let specification = Specification::of(desired);
    let labels = all[&name("dm-a-1")].metadata.labels.clone().unwrap();
    assert!(labels.len() >= 7, "{labels:?}");
    for (key, value) in labels {
        for other in [None, Some("other".to_string())] {
            let mut pods = all.clone();
            let pod = Arc::make_mut(pods.get_mut(&name("dm-a-1")).unwrap());
            let labels = pod.metadata.labels.as_mut().unwrap();
            match other {
                Some(other) => labels.insert(key.clone(), other),
                None => labels.remove(&key),
            };
            let groups = [group("dm-a-1", &[])];
            let repairs = super::pods(&specification, &pods, &[], &groups);
            let undone = json!({"metadata": {"labels": {key.clone(): value}}});
            assert_eq!(changes(repairs), [("dm-a-1".into(), undone)], "{key}");
        }
    }
}

#[test]
fn a_pod_of_another_revision_keeps_the_labels_it_was_made_with() {
    let pods = made(&desired(
        &json!({"scheduling": {"podLabels": {"team": "x"}}}),
    ));
    let desired = desired(&json!({"scheduling": {"podLabels": {"team": "y"}}}));
    assert_eq!(
        super::pods(&Specification::of(desired), &pods, &[], &[]),
        []
    );
}

#[test]
fn labels_follow_the_plan_and_a_released_primary_loses_its_protection() {
    let desired = desired(&json!({}));
    let pods = made(&desired);
    let specification = Specification::of(desired);
    let names = |readers: &[InstanceName], group: GroupPlan| -> Vec<String> {
        let repairs = super::pods(&specification, &pods, readers, &[group]);
        repairs
            .into_iter()
            .map(|repair| repair.target.name)
            .collect()
    };
    assert_eq!(names(&[], group("dm-a-0", &[])), ["dm-a-0", "dm-a-1"]);
    assert_eq!(names(&[], group("dm-a-1", &["dm-a-1"])), ["dm-a-1"]);
    assert_eq!(names(&[name("dm-a-0")], group("dm-a-1", &[])), ["dm-a-0"]);
}

#[test]
fn the_service_for_other_clusters_can_select_a_whole_group() {
    let desired = desired(&json!({}));
    let pointed = pod_selector(&desired.valid.name, Some(&name("dm-a-0")));
    let live = json!({"metadata": {}, "spec": {"selector": pointed}});
    let live: Arc<DynamicObject> = Arc::new(from_json(&live).unwrap());
    let service = desired.valid.name.service("duplication");
    let targets = [(service, vec![name("dm-a-0"), name("dm-a-1")])].into();
    let repairs = super::services(&desired, &targets, &RwPorts::new(), |_| {
        Some(Arc::clone(&live))
    });
    let widened = json!({"spec": {"selector": {POD: null, (labels::SLOT): "a"}}});
    assert_eq!(repairs[0].change, widened);
}

#[test]
fn a_wrong_selector_is_restored() {
    let desired = desired(&json!({}));
    let service = |suffix: &str| desired.valid.name.service(suffix);
    let targets: Services = [
        (service("rw"), vec![name("dm-a-0")]),
        (service("ro"), vec![name("dm-a-1")]),
    ]
    .into();
    let pointed = json!(pod_selector(&desired.valid.name, Some(&name("dm-a-0"))));
    let repairs = |selector: &Value| {
        let live = json!({"metadata": {"name": "dm-rw"}, "spec": {"selector": selector}});
        let live: DynamicObject = from_json(&live).unwrap();
        let live = Arc::new(live);
        changes(super::services(&desired, &targets, &RwPorts::new(), |_| {
            Some(Arc::clone(&live))
        }))
    };
    assert_eq!(repairs(&pointed), []);
    let undone = |key: &str, value: Value| {
        let change = json!({"spec": {"selector": {key: value}}});
        [("dm-rw".to_string(), change)]
    };
    let mut more = pointed.clone();
    more["mine"] = json!("x");
    assert_eq!(repairs(&more), undone("mine", Value::Null));
    let mut other = pointed.clone();
    other[POD] = json!("dm-b-0");
    assert_eq!(repairs(&other), undone(POD, json!("dm-a-0")));
    let gone = repairs(&Value::Null);
    assert_eq!(
        gone,
        [("dm-rw".into(), json!({"spec": {"selector": pointed}}))]
    );
}

#[test]
fn a_failover_does_not_change_the_selector_of_all_voters() {
    let mut desired = desired(&json!({}));
    let patch = |desired: &Desired, live: &Value, primary: &str| {
        let live: Arc<DynamicObject> = Arc::new(from_json(live).unwrap());
        let targets = [(desired.valid.name.service("rw"), vec![name(primary)])].into();
        let ports = [(name(primary), Some(names::PORT_RW))].into();
        let mut repairs = super::services(desired, &targets, &ports, |_| Some(Arc::clone(&live)));
        repairs.pop().map(|repair| repair.change)
    };
    let noted = |primary: Option<&str>| json!({"annotations": {RW_PRIMARY: primary}});
    let mut voters = names::selector(&desired.valid.name);
    voters.insert(labels::SLOT.into(), "a".into());
    let live = json!({"metadata": noted(Some("dm-a-0")), "spec": {"selector": voters}});
    let narrowed = json!({"selector": {POD: "dm-a-0", (labels::SLOT): null}});
    assert_eq!(
        patch(&desired, &live, "dm-a-0"),
        Some(json!({"metadata": noted(None), "spec": narrowed}))
    );

    desired.valid.rw_targets = RwTargets::Voters;
    assert_eq!(patch(&desired, &live, "dm-a-0"), None);
    assert_eq!(
        patch(&desired, &live, "dm-a-1"),
        Some(json!({"metadata": noted(Some("dm-a-1"))}))
    );
    let moved = json!({"selector": {(labels::SLOT): "b"}});
    assert_eq!(
        patch(&desired, &live, "dm-b-0"),
        Some(json!({"metadata": noted(Some("dm-b-0")), "spec": moved}))
    );
}

/// Returns the repairs for a new volume after `change` has edited its metadata.
fn volume(desired: &Desired, change: impl FnOnce(&mut ObjectMeta)) -> Vec<(String, Value)> {
    let instance = desired.instance(&name("dm-a-1")).unwrap();
    let mut volume = objects::volume(desired, &instance, "10Gi".into());
    let annotations = volume.metadata.annotations.as_mut().unwrap();
    annotations.insert(labels::EPOCH.into(), "3".into());
    change(&mut volume.metadata);
    let volumes = [("data-dm-a-1".to_string(), Arc::new(volume))].into();
    changes(super::volumes(desired, &volumes, &[group("dm-a-0", &[])]))
}

#[test]
fn a_volume_is_annotated_unless_it_holds_the_data_of_another_group() {
    let plain = desired(&json!({}));
    assert_eq!(volume(&plain, |_| {}), []);
    let unlabelled = volume(&plain, |meta| meta.labels = None);
    assert_eq!(unlabelled.len(), 1);
    let older = volume(&plain, |meta| {
        let annotations = meta.annotations.as_mut().unwrap();
        annotations.insert(labels::EPOCH.into(), "2".into());
    });
    let change = json!({"metadata": {"annotations": {labels::EPOCH: "3"}}});
    assert_eq!(older, [("data-dm-a-1".into(), change)]);
    let foreign = volume(&plain, |meta| {
        let annotations = meta.annotations.as_mut().unwrap();
        annotations.insert(labels::SERVER_ID.into(), "7".into());
        annotations.insert(labels::EPOCH.into(), "9".into());
    });
    assert_eq!(foreign, []);
}

#[test]
fn the_owner_reference_of_a_volume_follows_the_reclaim_policy() {
    let deleted = desired(&json!({"reclaimPolicy": "Delete"}));
    let retained = desired(&json!({}));
    assert_eq!(volume(&deleted, |_| {}), []);
    let tied = volume(&deleted, |meta| meta.owner_references = None);
    assert_eq!(tied[0].1["metadata"]["ownerReferences"][0]["uid"], "u");
    let freed = volume(&retained, |meta| {
        meta.owner_references = Some(vec![retained.owner.clone()]);
    });
    assert_eq!(freed[0].1, json!({"metadata": {"ownerReferences": []}}));
}

#[test]
fn the_annotation_of_an_answered_request_is_removed() {
    let desired = desired(&json!({}));
    assert_eq!(super::answered(&desired, &BTreeSet::new()), None);
    let request = Request {
        kind: RequestKind::Switchover,
        text: "a".into(),
    };
    let repair = super::answered(&desired, &[request].into()).unwrap();
    let change = json!({"metadata": {"annotations": {"tandem.dev/switchover": null}}});
    assert_eq!(
        (repair.target.kind, repair.change),
        ("DoubleMaster", change)
    );
}
