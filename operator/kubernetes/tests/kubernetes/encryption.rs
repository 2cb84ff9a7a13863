//! The operator reports the problems of a certificate, and turns TLS on in stages.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use k8s_openapi::ByteString;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection};
use serde_json::{Value, json};
use tandem_api::labels;
use tandem_kubernetes::decode::from_json;
use tandem_kubernetes::tls_stage::TlsStage;
use tandem_operator_core::instance_client::Identity;
use tandem_plan::Address;

use super::operating::{readiness, resource, with_operator};
use super::secrets::value;
use super::server::Server;
use super::{desired, pod_of};

/// Returns a Secret whose certificate began `age_days` ago.
fn secret(age_days: u32, lifetime_days: u32) -> Value {
    let key = KeyPair::generate().unwrap();
    let mut parameters = CertificateParams::default();
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = parameters.self_signed(&key).unwrap();
    let issuer = Issuer::new(parameters, key);

    let key = KeyPair::generate().unwrap();
    let day = Duration::from_hours(24);
    let now = date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed().unwrap();
    let mut parameters = CertificateParams::new(vec!["dm-rw".to_owned()]).unwrap();
    parameters.not_before = now - day * age_days;
    parameters.not_after = parameters.not_before + day * lifetime_days;
    let signed = parameters.signed_by(&key, &issuer).unwrap();
    json!({"data": {
        "tls.crt": ByteString(signed.pem().into()),
        "tls.key": ByteString(key.serialize_pem().into()),
        "ca.crt": ByteString(authority.pem().into()),
    }})
}

/// Waits until a condition has this reason, or is absent.
async fn wait_for(server: &Server, kind: &str, reason: Option<&str>) {
    let holds = |server: &Server| {
        let object = server.get("doublemasters", "dm").unwrap();
        let mut all = object["status"]["conditions"]
            .as_array()
            .into_iter()
            .flatten();
        all.find(|it| it["type"] == kind)
            .and_then(|it| it["reason"].as_str())
            == reason
    };
    server.wait(&format!("{kind}: {reason:?}"), holds).await;
}

/// Deletes a pod, and returns the stage of its successor.
async fn replace(server: &Server, name: &str) -> TlsStage {
    server.delete("pods", name);
    server
        .wait("a new pod", |it| it.get("pods", name).is_some())
        .await;
    TlsStage::of(&from_json(&server.get("pods", name).unwrap()).unwrap())
}

#[tokio::test]
async fn a_certificate_is_reported_before_and_after_its_expiry() {
    let server = Server::new();
    server.put("secrets", "t", secret(80, 90));
    server.put(
        "doublemasters",
        "dm",
        resource(&json!({"tls": {"secretName": "t"}})),
    );
    with_operator(&server, async |_| {
        wait_for(&server, "CertificateHealthy", Some("ExpiresSoon")).await;
        server
            .wait("a pod", |it| it.get("pods", "dm-a-0").is_some())
            .await;
        server.change("secrets", "t", &secret(91, 90));
        wait_for(&server, "CertificateHealthy", Some("Expired")).await;
        let ready = readiness(&server, "doublemasters", "dm");
        assert!(ready.starts_with("CertificateExpired: "), "{ready}");

        let mut foreign = secret(1, 90);
        foreign["data"]["ca.crt"] = secret(1, 90)["data"]["ca.crt"].clone();
        server.change("secrets", "t", &foreign);
        wait_for(&server, "CertificateHealthy", Some("Unusable")).await;
        // A short-lived certificate is not overdue yet when a third of its life is left.
        server.change("secrets", "t", &secret(2, 3));
        wait_for(&server, "CertificateHealthy", None).await;
        let pod = server.get("pods", "dm-a-0").unwrap();
        let version = &pod["metadata"]["annotations"]["tandem.dev/certificate-version"];
        assert!(version.is_string(), "the late renewal was not hastened");
    })
    .await;
}

#[tokio::test]
async fn a_handshake_finds_an_instance_with_an_expired_certificate() {
    for (age_days, is_expired) in [(1, false), (91, true)] {
        let data: BTreeMap<String, ByteString> = from_json(&secret(age_days, 90)["data"]).unwrap();
        let certificate = CertificateDer::from_pem_slice(&data["tls.crt"].0).unwrap();
        let key = PrivateKeyDer::from_pem_slice(&data["tls.key"].0).unwrap();
        #[expect(deprecated, reason = "see `tandem_client::tls::provider`")]
        let provider = rustls::crypto::ring::default_provider();
        let config = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate], key)
            .unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = Address {
            host: "127.0.0.1".into(),
            port: listener.local_addr().unwrap().port(),
        };
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut session = ServerConnection::new(Arc::new(config)).unwrap();
            session.complete_io(&mut stream)
        });
        let identity = Identity::read(&data).unwrap();
        assert_eq!(identity.finds_expired(&address).await.unwrap(), is_expired);
    }
}

#[tokio::test]
async fn a_stage_waits_for_the_certificate_and_for_the_pods_of_all_shards() {
    let server = Server::new();
    let mut spec =
        json!({"replicasPerMaster": 0, "commonMetadata": {"labels": {labels::CLUSTER: "c"}}});
    let mut of_other_shard = pod_of(&desired(&spec), "dm-a-0");
    of_other_shard["metadata"]["ownerReferences"][0]["name"] = json!("other");
    server.put("pods", "other-a-0", of_other_shard);
    spec["tls"] = json!({"secretName": "t", "allowPlaintext": true});
    server.put("doublemasters", "dm", resource(&spec));
    with_operator(&server, async |_| {
        wait_for(&server, "CertificateHealthy", Some("Unusable")).await;
        server.wait("pods", |it| it.names("pods").len() == 3).await;
        assert_eq!(replace(&server, "dm-a-0").await, TlsStage::Off);

        server.put("secrets", "t", secret(1, 90));
        wait_for(&server, "CertificateHealthy", None).await;
        for name in ["dm-a-0", "dm-b-0"] {
            assert_eq!(replace(&server, name).await, TlsStage::Accepting);
        }
        wait_for(&server, "Encrypted", Some("Preparing")).await;

        server.delete("pods", "other-a-0");
        wait_for(&server, "Encrypted", Some("RollingOut")).await;
        for name in ["dm-a-0", "dm-b-0"] {
            assert_eq!(replace(&server, name).await, TlsStage::Dialling);
        }
        wait_for(&server, "Encrypted", Some("PlaintextAllowed")).await;
        let has_both = |it: &Server| {
            let uri = |key| value(it, "dm-connection", key).unwrap_or_default();
            uri("uri").starts_with("redis://") && uri("tls.uri").starts_with("rediss://")
        };
        server.wait("a URI for each kind of client", has_both).await;
    })
    .await;
}
