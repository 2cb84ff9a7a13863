//! Compare-and-swap of claims against the in-memory API server.

use k8s_openapi::api::coordination::v1::Lease;
use serde_json::json;
use tandem_api::{GroupName, InstanceName};
use tandem_kubernetes::decode::from_json;
use tandem_kubernetes::error::Error;
use tandem_kubernetes::runtime::claims::Claims;
use tandem_kubernetes::watch::world::World;
use tandem_operator_core::runtime::Claimed;
use tandem_plan::Claim;
use tandem_plan::outcome::ClaimStep;
use tandem_proto::Epoch;

use super::desired;
use super::server::Server;

fn claim(epoch: u64, instance: &str) -> Claim {
    Claim::new(Epoch(epoch), InstanceName::parse(instance).unwrap(), epoch)
}

async fn swap(server: &Server, expected: Option<Claim>, claim: Claim) -> Claimed {
    try_swap(server, expected, claim).await.unwrap()
}

async fn try_swap(
    server: &Server,
    expected: Option<Claim>,
    claim: Claim,
) -> Result<Claimed, Error> {
    let world = World::new(server.client());
    let desired = desired(&json!({}));
    let claims = Claims {
        world: &world,
        desired: &desired,
    };
    let group = GroupName::a();
    let step = ClaimStep {
        group,
        expected,
        claim,
    };
    claims.compare_and_swap(&step).await
}

#[tokio::test]
async fn only_one_of_two_competing_claims_succeeds() {
    let server = Server::new();
    assert_eq!(swap(&server, None, claim(1, "dm-a-0")).await, Claimed::Yes);
    assert_eq!(
        swap(&server, None, claim(1, "dm-a-1")).await,
        Claimed::Conflict
    );
    let expected = Some(claim(1, "dm-a-0"));
    assert_eq!(
        swap(&server, expected.clone(), claim(2, "dm-a-1")).await,
        Claimed::Yes
    );
    assert_eq!(
        swap(&server, expected, claim(2, "dm-a-0")).await,
        Claimed::Conflict
    );
    let lease: Lease = from_json(&server.get("leases", "dm-a").unwrap()).unwrap();
    let spec = lease.spec.unwrap();
    assert_eq!(spec.holder_identity.as_deref(), Some("dm-a-1"));
    assert_eq!(spec.lease_transitions, Some(2));
}

#[tokio::test]
async fn a_change_between_read_and_write_is_a_conflict() {
    let server = Server::new();
    assert_eq!(swap(&server, None, claim(1, "dm-a-0")).await, Claimed::Yes);
    let somebody = server.clone();
    server.refuse(move |call| {
        if call.verb == "PUT" {
            somebody.change("leases", "dm-a", &json!({}));
        }
        None
    });
    let expected = Some(claim(1, "dm-a-0"));
    assert_eq!(
        swap(&server, expected, claim(2, "dm-a-1")).await,
        Claimed::Conflict
    );
}

#[tokio::test]
async fn a_deleted_claim_is_a_conflict() {
    let server = Server::new();
    let expected = Some(claim(1, "dm-a-0"));
    assert_eq!(
        swap(&server, expected, claim(2, "dm-a-1")).await,
        Claimed::Conflict
    );
}

/// Other programs use Leases with their own names for leader election.
#[tokio::test]
async fn a_foreign_lease_is_neither_read_nor_written() {
    let server = Server::new();
    let foreign = json!({"spec": {"holderIdentity": "dm-a-0", "leaseTransitions": 7}});
    server.put("leases", "dm-a", foreign);
    let before = server.get("leases", "dm-a");
    for expected in [None, Some(claim(7, "dm-a-0"))] {
        let refused = try_swap(&server, expected, claim(8, "dm-a-1")).await;
        assert!(
            matches!(refused, Err(Error::NameTaken { .. })),
            "{refused:?}"
        );
    }
    assert_eq!(server.get("leases", "dm-a"), before);
}
