//! The network policies. They admit the pods of the resource, the operator, and the peers that the specification names.
//!
//! Policies add up, and any policy that selects a pod isolates it. So the rule for a port without named peers depends
//! on the namespace: it admits no other pod to isolated instances, and everyone to those that were open before. If no
//! peers are named and the instances are open, there is no ingress policy.
//!
//! Egress rules are optional, because they block all other outgoing traffic of a pod.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyEgressRule, NetworkPolicyIngressRule, NetworkPolicyPeer,
    NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use tandem_api::labels::{CLUSTER, MANAGER, RESOURCE};
use tandem_plan::suffix::SUFFIX_DUPLICATION;

use super::external;
use super::meta::meta;
use crate::desired::Desired;
use crate::names::{
    CLIENT_OF, EXTERNAL_OFFSET, NAME, OPERATOR, PORT_DUPLICATION, PORT_LINK, PORT_REDIS, PORT_RW,
    PORT_SENTINEL, backup_policy, backup_selector, cluster_selector, selector,
};

/// Ports of DNS servers. Policies see the port of the pod, which is 5353 on `OpenShift`.
const PORTS_DNS: [u16; 2] = [53, 5353];

/// The treatment of connections to the instances, apart from the operator's own policies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// No other policy selects them, so everyone can connect.
    Open,
    /// Another policy selects them, so only the peers that some policy admits can connect.
    Closed,
}

/// Whether the instances get ingress rules.
pub(crate) fn has_ingress(desired: &Desired, isolation: Isolation) -> bool {
    let named = &desired.valid.network_policy;
    let lists = [&named.clients, &named.metrics_from, &named.duplication_from];
    named.enabled && (isolation == Isolation::Closed || lists.iter().any(|it| it.is_some()))
}

/// Returns the peers of a rule; `None` stands for everyone. `own` is never empty, because an empty list would also admit
/// everyone.
fn admitted(
    named: Option<&Vec<NetworkPolicyPeer>>,
    own: Vec<NetworkPolicyPeer>,
    isolation: Isolation,
) -> Option<Vec<NetworkPolicyPeer>> {
    match (named, isolation) {
        (Some(named), _) => Some([named.clone(), own].concat()),
        (None, Isolation::Closed) => Some(own),
        (None, Isolation::Open) => None,
    }
}

fn ports(names: &[&str]) -> Vec<NetworkPolicyPort> {
    names
        .iter()
        .map(|name| NetworkPolicyPort {
            port: Some(IntOrString::String((*name).into())),
            protocol: Some("TCP".into()),
            ..NetworkPolicyPort::default()
        })
        .collect()
}

/// Returns a port that pods do not declare.
fn numbered(port: u16) -> NetworkPolicyPort {
    NetworkPolicyPort {
        port: Some(IntOrString::Int(port.into())),
        protocol: Some("TCP".into()),
        ..NetworkPolicyPort::default()
    }
}

fn instances(desired: &Desired) -> LabelSelector {
    LabelSelector {
        match_labels: Some(selector(&desired.valid.name)),
        ..LabelSelector::default()
    }
}

fn pods(selector: LabelSelector) -> NetworkPolicyPeer {
    NetworkPolicyPeer {
        pod_selector: Some(selector),
        ..NetworkPolicyPeer::default()
    }
}

/// Returns the peers that need the client ports whichever clients are named: the operator, the instances and Jobs of the
/// resource and of the other shards, and the two sides of a growth.
fn own_clients(desired: &Desired) -> Vec<NetworkPolicyPeer> {
    let matching = |labels: BTreeMap<String, String>| LabelSelector {
        match_labels: Some(labels),
        ..LabelSelector::default()
    };
    let labelled = |labels: &[(&str, &str)]| {
        let labels = labels
            .iter()
            .map(|&(key, value)| (key.into(), value.into()));
        matching(labels.collect())
    };
    let namespace = ("kubernetes.io/metadata.name", &*desired.operator_namespace);
    let operator = NetworkPolicyPeer {
        namespace_selector: Some(labelled(&[namespace])),
        ..pods(labelled(&[(OPERATOR, "true")]))
    };
    let name = &desired.valid.name;
    let mut near = vec![
        instances(desired),
        matching(backup_selector(name)),
        labelled(&[(CLIENT_OF, desired.cluster().unwrap_or(name.as_str()))]),
    ];
    near.extend(desired.cluster().map(|it| labelled(&[(CLUSTER, it)])));
    let source = desired.grows_from.as_deref();
    near.extend(source.map(|it| labelled(&[(NAME, MANAGER), (RESOURCE, it)])));
    let near = near.into_iter().map(pods);
    [operator].into_iter().chain(near).collect()
}

/// Returns the rules for clients, links and metrics. A rule with an empty `from` admits everyone, so an empty list in
/// the specification must never become one.
fn ingress(desired: &Desired, isolation: Isolation) -> Vec<NetworkPolicyIngressRule> {
    let valid = &desired.valid;
    let named = &valid.network_policy;
    let sidecars = valid.extras.sidecars.iter();
    let declared = sidecars.flat_map(|sidecar| sidecar.ports.iter().flatten());
    let of_sidecars: Vec<_> = declared
        .map(|port| NetworkPolicyPort {
            port: Some(IntOrString::Int(port.container_port)),
            protocol: port.protocol.clone().or(Some("TCP".into())),
            ..NetworkPolicyPort::default()
        })
        .collect();
    let mut open = ports(&["redis"]);
    if named.metrics_from.is_none() {
        open.extend(ports(&["metrics"]));
    }
    open.push(numbered(PORT_RW));
    open.extend(external::target_ports(valid).map(numbered));
    if valid.sentinel.is_some() {
        open.push(numbered(PORT_SENTINEL));
    }
    open.extend_from_slice(&of_sidecars);
    let mut rules = vec![
        NetworkPolicyIngressRule {
            ports: Some(open),
            from: admitted(named.clients.as_ref(), own_clients(desired), isolation),
        },
        NetworkPolicyIngressRule {
            ports: Some(ports(&["link"])),
            from: Some(vec![pods(instances(desired))]),
        },
    ];
    if let Some(peers) = named.metrics_from.clone().filter(|it| !it.is_empty()) {
        rules.push(NetworkPolicyIngressRule {
            ports: Some([ports(&["metrics"]), of_sidecars].concat()),
            from: Some(peers),
        });
    }
    rules
}

/// Returns rules that allow DNS, the `internal` ports of the instances, the client ports of other shards, and the
/// `external` ports of any address.
fn egress(desired: &Desired, internal: &[u16], external: &[u16]) -> Vec<NetworkPolicyEgressRule> {
    let tcp = |ports: &[u16]| ports.iter().copied().map(numbered).collect::<Vec<_>>();
    let udp = PORTS_DNS.map(|port| NetworkPolicyPort {
        protocol: Some("UDP".into()),
        ..numbered(port)
    });
    let own = pods(instances(desired));
    let mut rules = vec![
        NetworkPolicyEgressRule {
            ports: Some(tcp(internal)),
            to: Some(vec![own]),
        },
        NetworkPolicyEgressRule {
            ports: Some([udp.to_vec(), tcp(&PORTS_DNS), tcp(external)].concat()),
            to: None,
        },
    ];
    rules.extend(desired.cluster().map(|cluster| NetworkPolicyEgressRule {
        ports: Some(tcp(&[PORT_REDIS, PORT_RW])),
        to: Some(vec![NetworkPolicyPeer {
            pod_selector: Some(LabelSelector {
                match_labels: Some(cluster_selector(cluster)),
                ..LabelSelector::default()
            }),
            ..NetworkPolicyPeer::default()
        }]),
    }));
    rules
}

/// Returns the policy of the pods that back up, archive and restore, if they need one.
pub(super) fn for_backups(desired: &Desired) -> Option<NetworkPolicy> {
    let valid = &desired.valid;
    let allowed = valid.network_policy.egress.as_ref()?;
    let of_backups = valid.backup.iter().map(|backup| &backup.url);
    let of_restore = valid.restore_from.iter().map(|from| &from.url);
    let has_url = of_backups.chain(of_restore).map(Option::is_some).max()?;
    let store: &[u16] = if has_url { &allowed.backup_ports } else { &[] };
    Some(NetworkPolicy {
        metadata: meta(desired, &backup_policy(&valid.name)),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(LabelSelector {
                match_labels: Some(backup_selector(&valid.name)),
                ..LabelSelector::default()
            }),
            policy_types: Some(vec!["Egress".into()]),
            egress: Some(egress(desired, &[PORT_REDIS, PORT_RW], store)),
            ingress: None,
        }),
    })
}

/// Returns the policy of the instances, if they need one.
pub(super) fn policy(desired: &Desired, isolation: Isolation) -> Option<NetworkPolicy> {
    let allowed = desired.valid.network_policy.egress.as_ref();
    let mut internal = vec![PORT_REDIS, PORT_RW, PORT_LINK];
    // An instance forwards external clients to the master's port for them.
    internal.extend(
        desired
            .valid
            .external_access
            .as_ref()
            .map(|_| PORT_RW + EXTERNAL_OFFSET),
    );
    // The replicas of a quorum forward other clusters to their primary.
    if desired.valid.groups.iter().any(|group| group.is_quorum) {
        internal.push(PORT_DUPLICATION);
    }
    let ingress = has_ingress(desired, isolation).then(|| ingress(desired, isolation));
    let mut types = Vec::from_iter(ingress.as_ref().map(|_| "Ingress".to_string()));
    types.extend(allowed.map(|_| "Egress".into()));
    (!types.is_empty()).then(|| NetworkPolicy {
        metadata: meta(desired, desired.valid.name.as_str()),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(instances(desired)),
            policy_types: Some(types),
            ingress,
            egress: allowed.map(|allowed| egress(desired, &internal, &allowed.duplication_ports)),
        }),
    })
}

/// Returns the policy of the port for other clusters, if the instances need one.
pub(super) fn for_remotes(desired: &Desired, isolation: Isolation) -> Option<NetworkPolicy> {
    let named = desired.valid.network_policy.duplication_from.as_ref();
    // The replicas of a quorum forward other clusters to their primary.
    let own = vec![pods(instances(desired))];
    let rule = NetworkPolicyIngressRule {
        ports: Some(vec![numbered(PORT_DUPLICATION)]),
        from: admitted(named, own, isolation),
    };
    has_ingress(desired, isolation).then(|| NetworkPolicy {
        metadata: meta(
            desired,
            desired.valid.name.service(SUFFIX_DUPLICATION).as_str(),
        ),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(instances(desired)),
            policy_types: Some(vec!["Ingress".into()]),
            ingress: Some(vec![rule]),
            egress: None,
        }),
    })
}
