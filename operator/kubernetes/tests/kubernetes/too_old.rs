//! The whole operator and an instance of a release before the previous one.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use serde_json::json;
use tandem_kubernetes::names::PORT_REDIS;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::operating::{readiness, with_operator};
use super::server::Server;
use super::{object, pod_of};

/// Answers `TANDEM STATUS` without the fields of 0.3.0, and refuses everything else. Notes each command.
async fn serve(listener: TcpListener, commands: Arc<Mutex<Vec<String>>>) {
    let status = json!({"format": 1, "instance_id": "old"}).to_string();
    let status = format!("${}\r\n{status}\r\n", status.len());
    loop {
        let (mut socket, _) = listener.accept().await.unwrap();
        let mut buffer = [0; 1024];
        while let Ok(length @ 1..) = socket.read(&mut buffer).await {
            let request = String::from_utf8_lossy(&buffer[..length]);
            let words: Vec<&str> = request.lines().skip(2).step_by(2).collect();
            let reply = match words[..] {
                ["TANDEM", "STATUS"] => &status,
                _ => "-ERR unknown subcommand\r\n",
            };
            commands.lock().unwrap().push(words.join(" "));
            socket.write_all(reply.as_bytes()).await.unwrap();
        }
    }
}

#[tokio::test]
async fn the_operator_reports_an_old_instance_and_waits_until_it_is_gone() {
    // The port of a pod is fixed, so each process takes its own loopback address.
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    let ip = Ipv4Addr::new(127, high | 0x80, middle, low);
    let listener = TcpListener::bind((ip, PORT_REDIS)).await.unwrap();
    let commands = Arc::default();
    tokio::spawn(serve(listener, Arc::clone(&commands)));

    let server = Server::new();
    let mut resource = object(&json!({"replicasPerMaster": 0}));
    let open = [(tandem_api::labels::SECURED.into(), "false".into())];
    resource.metadata.annotations = Some(open.into());
    let desired = tandem_kubernetes::desired::Desired::read(&resource, "image").unwrap();
    let mut pod = pod_of(&desired, "dm-a-0");
    pod["status"] = json!({
        "phase": "Running", "podIP": ip,
        "conditions": [{"type": "Ready", "status": "True"}],
        "containerStatuses": [{
            "name": pod["spec"]["containers"][0]["name"], "image": "old", "imageID": "", "ready": true,
            "restartCount": 0, "state": {"running": {"startedAt": "2026-01-01T00:00:00Z"}},
        }],
    });
    server.put("pods", "dm-a-0", pod);
    server.put("pods", "dm-b-0", pod_of(&desired, "dm-b-0"));
    server.put("doublemasters", "dm", json!(resource));

    let has_second = |server: &Server| server.get("pods", "dm-b-0").is_some();
    with_operator(&server, async |_| {
        let expected = "ServerTooOld: The release of dm-a-0 is older than 0.3.0";
        let is_reported =
            |server: &Server| readiness(server, "doublemasters", "dm").starts_with(expected);
        server.wait("it reports the instance", is_reported).await;

        server.delete("pods", "dm-b-0");
        let count = || commands.lock().unwrap().len();
        let later = count() + 10;
        server
            .wait("it has probed again", |_| count() >= later)
            .await;
        assert_eq!(server.names("pods"), ["dm-a-0"]);

        server.delete("pods", "dm-a-0");
        server.wait("it starts the pods again", has_second).await;
    })
    .await;
    let mut commands = commands.lock().unwrap().clone();
    commands.retain(|it| !["TANDEM ENCRYPT", "TANDEM STATUS"].contains(&it.as_str()));
    assert_eq!(commands, [""; 0]);
}
