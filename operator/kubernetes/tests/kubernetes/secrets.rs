//! The operator waits for the Secrets of the user and restores its own.

use k8s_openapi::ByteString;
use serde_json::{Value, json};

use super::operating::{operate_until, readiness, resource, with_operator};
use super::server::Server;

fn secret(key: &str, value: &str) -> Value {
    json!({"data": {key: ByteString(value.into())}})
}

pub(crate) fn value(server: &Server, name: &str, key: &str) -> Option<String> {
    let bytes = server.get("secrets", name)?["data"][key].clone();
    String::from_utf8(serde_json::from_value::<ByteString>(bytes).ok()?.0).ok()
}

fn published(server: &Server) -> Option<String> {
    value(server, "dm-connection", "password")
}

#[tokio::test]
async fn a_secret_that_the_user_named_is_awaited_and_never_written() {
    let server = Server::new();
    let auth = json!({"secretName": "vault", "secretKey": "token"});
    server.put("doublemasters", "dm", resource(&json!({"auth": auth})));
    let waits = |server: &Server| {
        readiness(server, "doublemasters", "dm").starts_with("NoPassword: Secret `vault` does not")
    };
    with_operator(&server, async |_| {
        server.wait("it waits", waits).await;
        assert_eq!(server.get("secrets", "vault"), None);
        assert!(server.names("pods").is_empty());

        server.put("secrets", "vault", secret("token", "first\r\n"));
        let before = server.get("secrets", "vault");
        let runs = |it: &Server| {
            published(it).as_deref() == Some("first") && it.get("pods", "dm-a-0").is_some()
        };
        server.wait("pods run with it", runs).await;
        let pod = server.get("pods", "dm-a-0").unwrap();
        let reference = &pod["spec"]["containers"][0]["env"][0]["valueFrom"]["secretKeyRef"];
        assert_eq!(*reference, json!({"name": "vault", "key": "token"}));
        assert_eq!(server.get("secrets", "vault"), before);
    })
    .await;

    server.delete("secrets", "vault");
    server.delete("pods", "dm-a-0");
    with_operator(&server, async |_| {
        let manages = |it: &Server| waits(it) && it.get("pods", "dm-a-0").is_some();
        server
            .wait("a new operator works with the password in use", manages)
            .await;
        assert_eq!(server.get("secrets", "vault"), None);
        server.put("secrets", "vault", secret("token", "second"));
        let follows = |it: &Server| published(it).as_deref() == Some("second") && !waits(it);
        server.wait("it takes the new Secret", follows).await;
    })
    .await;
}

#[tokio::test]
async fn the_generated_password_returns_when_auth_is_removed() {
    let server = Server::new();
    server.put("doublemasters", "dm", resource(&json!({})));
    server.put("secrets", "own", secret("password", "second"));
    let specify = |generation: i64, auth: Value| {
        let change = json!({"metadata": {"generation": generation}, "spec": {"auth": auth}});
        server.change("doublemasters", "dm", &change);
    };
    with_operator(&server, async |_| {
        let is_removable = |it: &Server| {
            let object = it.get("doublemasters", "dm").unwrap();
            published(it).is_some() && object["status"]["passwordByDefault"] == true
        };
        server.wait("auth may be removed", is_removable).await;
        let generated = published(&server);

        specify(2, json!({"secretName": "own"}));
        let is_own = |it: &Server| published(it).as_deref() == Some("second");
        server.wait("the user's password", is_own).await;

        specify(3, Value::Null);
        server.delete("secrets", "own");
        let is_back = |it: &Server| published(it) == generated;
        server.wait("the generated password", is_back).await;
    })
    .await;
}

#[tokio::test]
async fn own_secrets_are_restored_with_the_values_in_use() {
    let server = Server::new();
    server.put("doublemasters", "dm", resource(&json!({})));
    let password = with_operator(&server, async |_| {
        server
            .wait("a password", |it| published(it).is_some())
            .await;
        for (name, key) in [("dm-auth", "password"), ("dm-link", "link-secret")] {
            let before = value(&server, name, key).unwrap();
            let is_back = |it: &Server| value(it, name, key).as_ref() == Some(&before);
            server.delete("secrets", name);
            server.wait("the Secret is back", is_back).await;
            server.change("secrets", name, &secret(key, ""));
            server.wait("the value is back", is_back).await;
        }
        published(&server)
    })
    .await;

    server.delete("secrets", "dm-auth");
    let is_back = |it: &Server| value(it, "dm-auth", "password") == password;
    operate_until(&server, "a new operator restores the password", is_back).await;
}

#[tokio::test]
async fn pods_get_the_last_valid_users_and_the_status_shows_the_error() {
    let server = Server::new();
    let auth = json!({"usersSecretName": "people"});
    server.put("doublemasters", "dm", resource(&json!({"auth": auth})));
    let copy = |it: &Server| value(it, "dm-applied-users", "users.acl");
    let has_app = |it: &Server| copy(it).is_some_and(|text| text.ends_with("user app on >one"));
    let status = |it: &Server| it.get("doublemasters", "dm").unwrap()["status"].to_string();
    with_operator(&server, async |_| {
        let starts =
            |it: &Server| status(it).contains("UsersApplied") && it.get("pods", "dm-a-0").is_some();
        server.wait("pods start without the Secret", starts).await;
        assert_eq!(copy(&server).as_deref(), Some(""));

        server.put("secrets", "people", secret("users.acl", "user app on >one"));
        let is_applied = |it: &Server| has_app(it) && !status(it).contains("UsersApplied");
        server.wait("the users are applied", is_applied).await;
    })
    .await;

    server.change(
        "secrets",
        "people",
        &secret("users.acl", "user app on hunter2"),
    );
    with_operator(&server, async |_| {
        let is_reported = |it: &Server| status(it).contains("line 1, rule 2");
        server
            .wait("a new operator reports the line", is_reported)
            .await;
        assert!(has_app(&server));
        assert!(!status(&server).contains("hunter2"));
        server.delete("secrets", "dm-applied-users");
        server.wait("the copy is back", has_app).await;
    })
    .await;
}
