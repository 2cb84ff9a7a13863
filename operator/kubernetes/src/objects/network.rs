//! The network policies: clients may reach the client ports, and the pods of the resource may reach the link port.
//! Egress rules are optional, because they block all other outgoing traffic of a pod.

use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyEgressRule, NetworkPolicyIngressRule, NetworkPolicyPeer,
    NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use tandem_api::labels::MANAGER;
use tandem_plan::suffix::SUFFIX_DUPLICATION;

use super::external;
use super::meta::meta;
use crate::desired::Desired;
use crate::names::{
    EXTERNAL_OFFSET, NAME, NAME_OF_TOOLS, OPERATOR, PORT_DUPLICATION, PORT_LINK, PORT_REDIS,
    PORT_RW, PORT_SENTINEL, backup_policy, backup_selector, cluster_selector, selector,
};

/// Ports of DNS servers. Policies see the port of the pod, which is 5353 on `OpenShift`.
const PORTS_DNS: [u16; 2] = [53, 5353];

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

/// Returns the peers that need the client ports whichever clients are named: the operator, and the instances and Jobs
/// in the namespace. Those of other resources are included, because shards and a growth connect across resources.
fn own_clients(desired: &Desired) -> [NetworkPolicyPeer; 2] {
    let labelled = |key: &str, value: &str| LabelSelector {
        match_labels: Some([(key.into(), value.into())].into()),
        ..LabelSelector::default()
    };
    let operator = NetworkPolicyPeer {
        namespace_selector: Some(labelled(
            "kubernetes.io/metadata.name",
            &desired.operator_namespace,
        )),
        ..pods(labelled(OPERATOR, "true"))
    };
    let managed = pods(LabelSelector {
        match_expressions: Some(vec![LabelSelectorRequirement {
            key: NAME.into(),
            operator: "In".into(),
            values: Some(vec![MANAGER.into(), NAME_OF_TOOLS.into()]),
        }]),
        ..LabelSelector::default()
    });
    [operator, managed]
}

/// Returns the rules for clients, links and metrics. A rule with an empty `from` admits everyone, so an empty list in
/// the specification must never become one.
fn ingress(desired: &Desired) -> Vec<NetworkPolicyIngressRule> {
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
    let mut clients = named.clients.clone();
    if let Some(peers) = &mut clients {
        peers.extend(own_clients(desired));
    }
    let mut rules = vec![
        NetworkPolicyIngressRule {
            ports: Some(open),
            from: clients,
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

/// Returns the policy of the instances.
pub(super) fn policy(desired: &Desired) -> NetworkPolicy {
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
    let mut types = vec!["Ingress".to_string()];
    types.extend(allowed.map(|_| "Egress".into()));
    NetworkPolicy {
        metadata: meta(desired, desired.valid.name.as_str()),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(instances(desired)),
            policy_types: Some(types),
            ingress: Some(ingress(desired)),
            egress: allowed.map(|allowed| egress(desired, &internal, &allowed.duplication_ports)),
        }),
    }
}

/// Returns the policy that opens the port for other clusters. Mutual TLS authenticates them.
pub(super) fn for_remotes(desired: &Desired) -> NetworkPolicy {
    let mut from = desired.valid.network_policy.duplication_from.clone();
    if let Some(peers) = &mut from {
        // The replicas of a quorum forward other clusters to their primary.
        peers.push(pods(instances(desired)));
    }
    let rule = NetworkPolicyIngressRule {
        ports: Some(vec![numbered(PORT_DUPLICATION)]),
        from,
    };
    NetworkPolicy {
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
    }
}
