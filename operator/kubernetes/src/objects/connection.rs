//! The Secret with everything a client needs to connect. Its keys follow the Service Binding specification.

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tandem_operator_core::instance_client::{AUTHORITIES_KEY, Identity};
use tandem_plan::suffix::{SUFFIX_RW, SUFFIX_SENTINEL};

use super::meta::meta;
use crate::desired::Desired;
use crate::names::{self, PORT_REDIS, PORT_SENTINEL};

/// Builds the Secret. `authorities` are the certificates that clients trust, if the resource uses TLS, and
/// `identity` is its certificate.
pub(crate) fn connection(
    desired: &Desired,
    password: Option<&str>,
    authorities: Option<&ByteString>,
    identity: Option<&Identity>,
) -> Secret {
    let name = &desired.valid.name;
    let host = format!("{}.{}.svc", name.service(SUFFIX_RW), desired.key.namespace);
    // Applications move to `tls.uri` when they are ready for it, and not at their next restart.
    let scheme = match &desired.valid.tls {
        Some(tls) if !tls.allow_plaintext => "rediss",
        _ => "redis",
    };
    let login = password.map(|password| {
        format!(
            "default:{}@",
            utf8_percent_encode(password, NON_ALPHANUMERIC)
        )
    });
    let address = format!("{}{host}:{PORT_REDIS}", login.unwrap_or_default());
    let encrypted = authorities.map(|_| ("tls.uri", format!("rediss://{address}")));
    let texts = [
        ("type", "redis".to_string()),
        ("uri", format!("{scheme}://{address}")),
        ("host", host),
        ("port", PORT_REDIS.to_string()),
        ("username", "default".into()),
        ("password", password.unwrap_or_default().into()),
    ];
    let sentinel = desired.valid.sentinel.iter().flat_map(|master| {
        let hosts = sentinel_hosts(desired, identity).into_iter();
        let nodes: Vec<String> = hosts
            .map(|host| format!("{host}:{PORT_SENTINEL}"))
            .collect();
        [
            ("sentinel.master", master.clone()),
            ("sentinel.nodes", nodes.join(",")),
        ]
    });
    let texts = texts.into_iter().chain(encrypted).chain(sentinel);
    let texts = texts.map(|(key, text)| (key.to_string(), ByteString(text.into_bytes())));
    let authorities = authorities.map(|bytes| (AUTHORITIES_KEY.to_string(), bytes.clone()));
    Secret {
        metadata: meta(desired, &names::connection(name)),
        data: Some(texts.chain(authorities).collect()),
        ..Secret::default()
    }
}

/// Returns the names of the instances, or that of their Service if the certificate has only that.
fn sentinel_hosts(desired: &Desired, identity: Option<&Identity>) -> Vec<String> {
    let (fleet, namespace) = (&desired.valid, &desired.key.namespace);
    let hosts: Vec<String> = fleet
        .client_instances()
        .map(|it| names::instance_host(&it, namespace))
        .collect();
    let service = format!("{}.{namespace}.svc", fleet.name.service(SUFFIX_SENTINEL));
    let has_only_service =
        identity.is_some_and(|it| it.names(&service) && !hosts.iter().all(|host| it.names(host)));
    if has_only_service {
        vec![service]
    } else {
        hosts
    }
}
