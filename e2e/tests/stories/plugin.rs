//! `kubectl tandem` and a stand-in for the API server: proxies, kubeconfigs and exit codes.

use std::fs::File;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::mpsc::channel;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::{Story, binary, http};

/// Answers every request with a list of these objects.
fn api_server(items: &[Value]) -> Result<SocketAddr> {
    let list = json!({"metadata": {}, "items": items}).to_string();
    http::serve(move |request| request.answer(200, list.as_bytes()))
}

/// Returns the plugin, with a `KUBECONFIG` that also names a missing file.
fn plugin(directory: &ScratchDirectory, cluster: &Value, verb: &str) -> Result<Command> {
    let kubeconfig = json!({
        "current-context": "c",
        "clusters": [{"name": "c", "cluster": cluster}],
        "users": [{"name": "u", "user": {}}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
    });
    std::fs::write(directory.path().join("config"), kubeconfig.to_string())?;
    let mut command = Command::new(binary::path()?);
    command
        .args(["kubectl", verb])
        .current_dir(directory.path());
    command.env_clear().env("KUBECONFIG", "missing:config");
    Ok(command)
}

#[test]
fn the_plugin_uses_a_proxy_when_kubectl_does() -> Result<()> {
    let _story = Story::begin();
    let (directory, api) = (ScratchDirectory::new(None)?, api_server(&[])?);
    let (sender, seen) = channel();
    let proxy = http::serve(move |request| {
        // `user:p@ss`
        let is_known = |line: &String| line.ends_with("Basic dXNlcjpwQHNz");
        ensure!(request.headers.iter().any(is_known));
        sender.send(request.target.clone())?;
        request.tunnel(api)
    })?;
    let proxy = format!("user:p%40ss@{proxy}");
    let named = format!("api.localhost:{}", api.port());
    for (server, stated, no_proxy, is_proxied) in [
        (api.to_string(), String::new(), "", false),
        (named, String::new(), "127.0.0.1,", true),
        (api.to_string(), format!("http://{proxy}"), "*", true),
    ] {
        let cluster = json!({"server": format!("http://{server}"), "proxy-url": stated});
        let output = plugin(&directory, &cluster, "dups")?
            .envs([("HTTPS_PROXY", &proxy), ("HTTP_PROXY", &proxy)])
            .env("NO_PROXY", no_proxy)
            .output()?;
        ensure!(output.status.success(), "{cluster}: {output:?}");
        ensure!(
            seen.try_recv().ok() == is_proxied.then_some(server),
            "{cluster}"
        );
    }
    Ok(())
}

#[test]
fn a_command_that_meets_an_error_does_not_exit_with_zero() -> Result<()> {
    let _story = Story::begin();
    let directory = ScratchDirectory::new(None)?;
    let at = |api: SocketAddr, verb| {
        plugin(
            &directory,
            &json!({"server": format!("http://{api}")}),
            verb,
        )
    };
    for (reason, code) in [("Copying", 0), ("NoInvitation", 1)] {
        let api = api_server(&[json!({
            "metadata": {"name": "d"},
            "spec": {"source": {"kind": "DoubleMaster", "name": "dm"}, "remote": {"name": "tj", "secretName": "s"}},
            "status": {"conditions": [{
                "type": "Ready", "status": "False", "reason": reason, "message": "",
                "observedGeneration": 1, "lastTransitionTime": "2026-01-01T00:00:00Z",
            }]},
        })])?;
        let output = at(api, "dups")?.output()?;
        ensure!(output.status.code() == Some(code), "{output:?}");
    }
    let full = File::options().write(true).open("/dev/full")?;
    let output = at(api_server(&[])?, "dups")?.stdout(full).output()?;
    ensure!(output.status.code() == Some(1), "{output:?}");
    let refusing = http::serve(|request| request.answer(401, b""))?;
    for verb in ["dups", "report"] {
        let output = at(refusing, verb)?.output()?;
        ensure!(output.status.code() == Some(1), "{output:?}");
    }
    Ok(())
}
