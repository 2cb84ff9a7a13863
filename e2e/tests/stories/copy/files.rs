//! `tandem export` and `tandem import`: TLS, and the temporary files of an import.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use tandem_e2e::authority::Authority;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Server, Story, binary, ports};
use tandem_proto::value::encode_command;

use crate::duplication::site::ask;
use crate::stage::{TIMEOUT, tool};

#[test]
fn an_export_and_an_import_work_over_tls() -> Result<()> {
    let (_story, directory) = (Story::begin(), tempfile::tempdir()?);
    let (path, port) = (directory.path().display(), ports::free()?);
    let secret = Authority::new()?.secret("tls")?;
    let mut server = Server::prepare(ports::free()?, &[("tls-port", &port.to_string())])?;
    for (key, name) in [
        ("tls-cert-file", "tls.crt"),
        ("tls-key-file", "tls.key"),
        ("tls-ca-cert-file", "ca.crt"),
    ] {
        let file = format!("{path}/{name}");
        fs::write(&file, secret["stringData"][name].as_str().context(name)?)?;
        server.set_option(key, &file);
    }
    server.start_again()?;
    // The value exceeds the buffers of the connection, even if it is compressed.
    let value: String = std::iter::repeat_with(fastrand::alphanumeric)
        .take(2 << 20)
        .collect();
    server.instance().ask::<()>(&["SET", "long", &value])?;
    for (command, result) in [
        (format!("export {path}/dump.rdb"), "exported 1 keys\n"),
        (
            format!("import {path}/dump.rdb --port {port}"),
            "imported 1 keys\n",
        ),
    ] {
        let (code, text) = tool(Instance::at(port), &command)?;
        ensure!(code == 1, "without TLS: {text}");
        let (code, text) = tool(Instance::at(port), &format!("{command} --tls-dir {path}"))?;
        ensure!(code == 0 && text == result, text);
        ensure!(ask::<String>(server.instance(), "GETDEL long")? == value);
    }
    Ok(())
}

#[test]
fn an_import_removes_the_directory_of_a_killed_one_and_no_other() -> Result<()> {
    let (_story, directory) = (Story::begin(), tempfile::tempdir()?);
    let (path, command) = (directory.path(), encode_command(["INCR", "n"]));
    let own = path.join("tandem-import-files");
    fs::create_dir(&own)?;
    fs::write(own.join("short.aof"), &command)?;
    // The replay takes many seconds, and is stopped at its start.
    fs::write(own.join("long.aof"), command.repeat(2_000_000))?;
    let import = |name: &str| {
        let mut command = Command::new(binary::path()?);
        command.args(["import", "--print"]).arg(own.join(name));
        anyhow::Ok(command.env("TMPDIR", path).stdout(Stdio::null()).spawn()?)
    };
    let is_filled = |path: &Path| fs::read_dir(path).is_ok_and(|mut it| it.next().is_some());

    let mut first = import("long.aof")?;
    let running = (|| {
        let scratch = wait_for("the directory", TIMEOUT, || {
            let mut paths = fs::read_dir(path)?.flatten().map(|entry| entry.path());
            Ok(paths.find(|path| *path != own && is_filled(path)))
        })?;
        super::signal(&first, "STOP")?;
        ensure!(import("short.aof")?.wait()?.success());
        anyhow::Ok(scratch)
    })();
    first.kill()?;
    first.wait()?;
    let scratch = running?;
    ensure!(is_filled(&scratch), "a running import has lost its files");
    ensure!(import("short.aof")?.wait()?.success());
    ensure!(!scratch.exists(), "the files of the killed import remain");
    ensure!(is_filled(&own), "the user's files are gone");
    Ok(())
}
