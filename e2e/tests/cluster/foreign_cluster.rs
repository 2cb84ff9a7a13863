//! Stories respect a cluster that they have not created. Its API server is a mock on loopback.

use std::sync::mpsc::{Sender, channel};

use anyhow::{Result, ensure};
use serde_json::json;
use tandem_e2e::cluster::Stage;
use tandem_e2e::story::http::{self, Request};
use tandem_support::child;

/// Tries every way to change a node.
fn change_nodes() -> Result<()> {
    let stage = Stage::begin("foreign")?;
    for attempt in [
        stage.cordon("n", true),
        stage.change_node("n", &json!({"taints": []})),
        stage.drain("n"),
        stage.delete_node("n"),
        stage.kill_node("n"),
    ] {
        ensure!(attempt.is_err_and(|error| error.to_string().contains("unset KUBECONFIG")));
    }
    Ok(())
}

/// Answers one request as a cluster with one cordoned node, and reports its method and kind of object.
fn answer(request: Request, requests: &Sender<String>) -> Result<()> {
    let kind = request.target.split(['/', '?']).nth(3).unwrap_or_default();
    requests.send(format!("{} {kind}", request.method))?;
    let node = json!({"metadata": {"name": "n"}, "spec": {"unschedulable": true}});
    let body = match (request.method.as_str(), kind) {
        ("GET", "nodes") => json!({"metadata": {}, "items": [node]}),
        _ => json!({"metadata": {}}),
    };
    request.answer(200, body.to_string().as_bytes())
}

/// Runs this test in a child process with `KUBECONFIG` and these variables, and returns the requests to the API server.
fn requests_with(variables: &[(&str, &str)]) -> Result<Vec<String>> {
    let (sender, requests) = channel();
    let api = http::serve(move |request| answer(request, &sender))?;
    let directory = tempfile::tempdir()?;
    let [kubeconfig, kubectl] = ["kubeconfig", "kubectl"].map(|name| directory.path().join(name));
    let text = json!({
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "c"}}],
        "clusters": [{"name": "c", "cluster": {"server": format!("http://{api}")}}],
    });
    std::fs::write(&kubeconfig, text.to_string())?;
    // `e2e/cluster/up` only asks it whether the cluster is ready.
    std::os::unix::fs::symlink("/bin/true", kubectl)?;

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
