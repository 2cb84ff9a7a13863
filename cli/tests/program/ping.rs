//! `tandem ping` succeeds only if a server accepts the login.

use std::process::Command;

use anyhow::Result;
use tandem_e2e::process::ServerProcess;
use tandem_e2e::story::{Server, binary, ports};

fn ping(server: &Server, password: &str) -> Result<Command> {
    let mut command = Command::new(binary::path()?);
    command.args(["ping", &format!("--server={}", server.instance())]);
    command.env("TANDEM_PASSWORD", password);
    Ok(command)
}

#[test]
fn ping_waits_for_a_server_and_needs_its_password() -> Result<()> {
    let mut server = Server::prepare(ports::free()?, &[])?;
    let log = server.directory().join("ping");
    let mut waiting = ServerProcess::spawn(ping(&server, "secret")?.arg("--wait=120"), &log)?;
    waiting.wait_for_output("waiting: failed to connect")?;

    server.run_under(&["env", "TANDEM_PASSWORD=secret"]);
    server.spawn()?;
    assert!(waiting.wait()?.success());
    for password in ["", "wrong"] {
        let output = ping(&server, password)?.output()?;
        assert_eq!(output.status.code(), Some(1), "{output:?}");
    }
    Ok(())
}
