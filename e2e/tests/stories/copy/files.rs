//! `tandem export` and `tandem import`: TLS, pipes and compression, and the temporary files of an import.

use std::fs;
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use flate2::Compression;
use flate2::read::GzEncoder;
use rustix::process::Signal;
use tandem_e2e::authority::{Authority, HOST};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::local::send;
use tandem_e2e::story::{Instance, Server, Story, binary, ports};
use tandem_proto::value::encode_command;

use crate::duplication::site::ask;
use crate::stage::{TIMEOUT, noise, tool, wait_for_value};

#[test]
fn an_export_and_an_import_work_over_tls() -> Result<()> {
    let (_story, directory) = (Story::begin(), tempfile::tempdir()?);
    let (path, port) = (directory.path().display(), ports::free()?);
    Authority::new()?.write(directory.path(), HOST)?;
    let mut server = Server::prepare(ports::free()?, &[("tls-port", &port.to_string())])?;
    for (key, name) in [
        ("tls-cert-file", "tls.crt"),
        ("tls-key-file", "tls.key"),
        ("tls-ca-cert-file", "ca.crt"),
    ] {
        server.set_option(key, &format!("{path}/{name}"));
    }
    server.start_again()?;
    // The value exceeds the buffers of the connection, even if it is compressed.
    let value = noise(2 << 20);
    server.instance().ask::<()>(&["SET", "long", &value])?;
    for (command, result) in [
        (
            format!("export {path}/dump.rdb"),
            "exported 1 keys\n".to_owned(),
        ),
        (
            format!("import {path}/dump.rdb"),
            format!("imported 1 keys into 127.0.0.1:{port}\n"),
        ),
    ] {
        let (code, text) = tool(Instance::at(port), &command)?;
        ensure!(code == 1, "without TLS: {text}");
        let (code, text) = tool(Instance::at(port), &format!("{command} --tls-dir {path}"))?;
        ensure!(code == 0 && text == result, text);
        ensure!(ask::<String>(server.instance(), "GETDEL long")? == value);
    }
    // The certificate does not name the address, but the source is an instance of the same CA.
    ask::<()>(server.instance(), "SET k v")?;
    let file = |name| format!("{path}/{name}");
    let other = Server::start(&[
        ("tls-cert-file", &file("tls.crt")),
        ("tls-key-file", &file("tls.key")),
        ("tls-ca-cert-file", &file("ca.crt")),
    ])?;
    ask::<()>(
        other.instance(),
        &format!("TANDEM IMPORT 127.0.0.1 {port} TLS"),
    )?;
    wait_for_value(other.instance(), "k", "v")?;
    Ok(())
}

#[test]
fn files_go_through_pipes_and_may_be_compressed() -> Result<()> {
    let (_story, server) = (Story::begin(), Server::start(&[])?);
    let (at, path) = (server.instance(), server.directory().join("file"));
    ask::<()>(at, "SET k v")?;
    let mut export = Command::new(binary::path()?);
    export.args([
        "export",
        "-",
        "--server",
        &format!("redis://{}", at.address()),
    ]);
    let dump = export.output()?.stdout;
    let gzip = |bytes: &[u8]| {
        let mut packed = Vec::new();
        GzEncoder::new(bytes, Compression::fast())
            .read_to_end(&mut packed)
            .map(|_| packed)
    };
    let (marked, (start, end)) = ([&dump[..], &[b'a'; 40]].concat(), dump.split_at(9));
    for (content, result) in [
        (marked.clone(), "imported 1 keys"),
        ([&dump[..], b"\n"].concat(), "imported 1 keys"),
        ([gzip(start)?, gzip(end)?].concat(), "imported 1 keys"),
        (zstd::encode_all(&marked[..], 1)?, "imported 1 keys"),
        (gzip(&encode_command(["SET", "k", "v"]))?, "imported 1 keys"),
        (gzip(&dump)?[..30].to_vec(), "cut off"),
        (marked[..marked.len() - 1].to_vec(), "damaged"),
        (gzip(&[&[b'x'; 257][..], b"ustar"].concat())?, "tar -xOf"),
        (b"BZh9".to_vec(), "bzip2 -dc"),
        (Vec::new(), "is empty"),
    ] {
        fs::write(&path, &content)?;
        for file in [&path, Path::new("-")] {
            ask::<()>(at, "DEL k")?;
            let (reader, mut writer) = std::io::pipe()?;
            writer.write_all(&content)?;
            drop(writer);
            let mut import = Command::new(binary::path()?);
            let ended = import
                .args(["import", "--server", &at.address().to_string()])
                .arg(file)
                .stdin(reader)
                .output()?;
            let text = String::from_utf8([ended.stdout, ended.stderr].concat())?;
            ensure!(
                text.contains(result) && at.keys()? == u64::from(ended.status.success()),
                "{result}: {text}"
            );
        }
    }
    Ok(())
}

#[test]
fn an_import_takes_its_server_from_the_variable_unless_an_option_names_one() -> Result<()> {
    let _story = Story::begin();
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("commands.aof");
    fs::write(&file, encode_command(["SET", "k", "v"]))?;
    let servers = [Server::start(&[])?, Server::start(&[])?];
    let [usual, other] = servers.each_ref().map(Server::instance);
    let import = |options: &str| tool(usual, &format!("import {}{options}", file.display()));
    for (options, target) in [
        (String::new(), usual),
        (format!(" --server {}", other.address()), other),
    ] {
        let result = format!("imported 1 keys into {}\n", target.address());
        assert_eq!(import(&options)?, (0, result));
        assert_eq!(ask::<String>(target, "GETDEL k")?, "v");
    }
    for (options, code) in [
        (" --print".to_owned(), 0),
        (format!(" --print --server {}", other.address()), 2),
        (" --print --user u".to_owned(), 2),
    ] {
        assert_eq!(import(&options)?.0, code, "{options}");
    }
    for removed in [
        " --host 127.0.0.1".to_owned(),
        format!(" --port {}", other.port),
    ] {
        let (code, text) = import(&removed)?;
        ensure!(
            code == 2 && text.contains("use '--server HOST:PORT' instead"),
            "{text}"
        );
    }
    assert_eq!([usual.keys()?, other.keys()?], [0, 0]);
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
        send(first.id(), Signal::STOP)?;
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
