//! A database leaves an open namespace open, and a closed one closed.

use serde_json::{Value, json};

use super::operating::{operate_until, resource, with_operator};
use super::server::Server;

/// Adds a user's policy that admits no one to the selected pods.
pub(crate) fn deny_ingress(server: &Server, selector: &Value) {
    let spec = json!({"podSelector": selector, "policyTypes": ["Ingress"]});
    server.put("networkpolicies", "deny", json!({"spec": spec}));
}

/// Returns the ports that the operator's policy opens to everyone, or `None` if it isolates no pod.
fn open_ports(server: &Server) -> Option<Vec<Value>> {
    let policy = server.get("networkpolicies", "dm")?;
    let rules = policy["spec"]["ingress"].as_array()?.iter();
    let open = rules.filter(|it| it["from"][0].is_null());
    let ports = open.flat_map(|it| it["ports"].as_array().unwrap());
    Some(ports.map(|it| it["port"].clone()).collect())
}

fn is_closed(server: &Server) -> bool {
    open_ports(server).is_some_and(|it| it.is_empty())
}

#[tokio::test]
async fn the_policy_exists_while_a_policy_of_the_user_isolates_the_instances() {
    let server = Server::new();
    let spec = json!({"scheduling": {"podLabels": {"tier": "data"}}});
    server.put("doublemasters", "dm", resource(&spec));
    let egress = json!({"spec": {"podSelector": {}, "policyTypes": ["Egress"]}});
    server.put("networkpolicies", "egress", egress);
    with_operator(&server, async |_| {
        for selector in [
            json!({}),
            json!({"matchLabels": {"tier": "data"}}),
            json!({"matchLabels": {"tandem.dev/role": "primary"}}),
            json!({"matchExpressions": [{"key": "app", "operator": "DoesNotExist"}]}),
        ] {
            deny_ingress(&server, &selector);
            server.wait("only own pods are admitted", is_closed).await;
            deny_ingress(&server, &json!({"matchLabels": {"app": "shop"}}));
            let is_open = |it: &Server| it.names("networkpolicies") == ["deny", "egress"];
            server.wait("the instances are open", is_open).await;
        }
    })
    .await;
}

#[tokio::test]
async fn named_readers_of_metrics_leave_the_clients_to_the_namespace() {
    let server = Server::new();
    let spec = json!({"networkPolicy": {"metricsFrom": [{"podSelector": {}}]}});
    server.put("doublemasters", "dm", resource(&spec));
    let is_open = |it: &Server| open_ports(it) == Some(vec![json!("redis"), json!(5379)]);
    operate_until(&server, "all clients are admitted", is_open).await;
    deny_ingress(&server, &json!({}));
    operate_until(&server, "only own pods are admitted", is_closed).await;
}

#[tokio::test]
async fn egress_rules_alone_isolate_nothing() {
    let server = Server::new();
    let spec = json!({"networkPolicy": {"egress": {}}});
    server.put("doublemasters", "dm", resource(&spec));
    deny_ingress(&server, &json!({}));
    operate_until(&server, "only own pods are admitted", is_closed).await;
    server.delete("networkpolicies", "deny");
    let is_open = |it: &Server| {
        let spec = &it.get("networkpolicies", "dm").unwrap()["spec"];
        spec["policyTypes"] == json!(["Egress"]) && spec["ingress"][0].is_null()
    };
    operate_until(&server, "the ingress rules are gone", is_open).await;
}

#[tokio::test]
async fn the_policy_for_other_clusters_is_never_left_alone() {
    let server = Server::new();
    server.put("doublemasters", "dm", resource(&json!({})));
    deny_ingress(&server, &json!({}));
    operate_until(&server, "only own pods are admitted", is_closed).await;
    let mut remotes = server.get("networkpolicies", "dm").unwrap();
    remotes["metadata"]["uid"] = json!("remotes");
    server.put("networkpolicies", "dm-duplication", remotes);
    server.delete("networkpolicies", "deny");
    let seen = server.clone();
    server.refuse(move |call| {
        let is_early = seen.get("networkpolicies", "dm").is_none();
        (call.verb == "DELETE" && call.name == "dm-duplication" && is_early).then_some(500)
    });
    let is_open = |it: &Server| it.names("networkpolicies").is_empty();
    operate_until(&server, "both policies are gone", is_open).await;
}
