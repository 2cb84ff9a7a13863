//! Stories respect a cluster that they have not created. Its API server is a mock on loopback.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Sender, channel};

use anyhow::{Result, ensure};
use serde_json::json;
use tandem_e2e::cluster::Stage;
use tandem_support::child;

/// Tries every way to change a node.
fn change_nodes() -> Result<()> {
    let stage = Stage::begin("foreign")?;
    for attempt in [
        stage.cordon("n", true),
        stage.change_node("n", &json!({"taints": []})),
        stage.drain("n"),
        stage.kill_node("n"),
    ] {
        ensure!(attempt.is_err_and(|error| error.to_string().contains("unset KUBECONFIG")));
    }
    Ok(())
}

/// Answers one request as a cluster with one cordoned node, and reports its method and kind of object.
fn answer(socket: &TcpStream, requests: &Sender<String>) -> Result<()> {
    let (mut reader, mut head) = (BufReader::new(socket), String::new());
    while reader.read_line(&mut head)? > 2 {}
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    reader.read_exact(&mut vec![0; length.map_or(Ok(0), str::parse)?])?;
    let words: Vec<&str> = head.split([' ', '/', '?']).collect();
    let (method, kind) = (words[0], words[4]);
    requests.send(format!("{method} {kind}"))?;
    let node = json!({"metadata": {"name": "n"}, "spec": {"unschedulable": true}});
    let body = match (method, kind) {
        ("GET", "nodes") => json!({"metadata": {}, "items": [node]}),
        _ => json!({"metadata": {}}),
    }
    .to_string();
    let (mut socket, length) = (socket, body.len());
    let head = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}");
    Ok(write!(socket, "{head}\r\n\r\n{body}")?)
}

/// Runs this test in a child process with `KUBECONFIG` and these variables, and returns the requests to the API server.
fn requests_with(variables: &[(&str, &str)]) -> Result<Vec<String>> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let directory = tempfile::tempdir()?;
    let [kubeconfig, kubectl] = ["kubeconfig", "kubectl"].map(|name| directory.path().join(name));
    let text = json!({
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "c"}}],
        "clusters": [{"name": "c", "cluster": {"server": format!("http://{}", listener.local_addr()?)}}],
    });
    std::fs::write(&kubeconfig, text.to_string())?;
    // `e2e/cluster/up` only asks it whether the cluster is ready.
    std::os::unix::fs::symlink("/bin/true", kubectl)?;
    let (sender, requests) = channel();
    std::thread::spawn(move || {
        let mut sockets = listener.incoming();
        sockets.try_for_each(|socket| answer(&socket?, &sender))
    });
    let output = child::command_without_environment()
        .env(
            "PATH",
            format!("{}:/usr/bin:/bin", directory.path().display()),
        )
        .envs(["HOME", "TMPDIR", "TANDEM_CLUSTER_STATE"].map(|name| (name, directory.path())))
        .env("KUBECONFIG", kubeconfig)
        .envs(variables.iter().copied())
        .output()?;
    let requests = requests.try_iter().collect();
    ensure!(child::has_passed(&output), "{requests:?}, {output:?}");
    Ok(requests)
}

#[test]
fn kubeconfig_alone_causes_no_request() -> Result<()> {
    if child::is_child() {
        let refusal = change_nodes().unwrap_err().to_string();
        ensure!(refusal.contains("TANDEM_CLUSTER=1"), "{refusal}");
        return Ok(());
    }
    assert_eq!(requests_with(&[])?, [""; 0]);
    Ok(())
}

#[test]
fn a_story_leaves_the_nodes_of_a_given_cluster_alone() -> Result<()> {
    if child::is_child() {
        return change_nodes();
    }
    assert_eq!(
        requests_with(&[("TANDEM_CLUSTER", "1")])?,
        ["POST namespaces", "DELETE namespaces", "GET namespaces"]
    );
    Ok(())
}
