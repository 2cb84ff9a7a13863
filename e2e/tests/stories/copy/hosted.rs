//! Sources as hosted services offer them: behind TLS with a name, with a user, and without `INFO`.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use tandem_e2e::authority::Authority;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Server, Story, binary, ports};
use tandem_support::reference::Redis;

use super::Copying;
use crate::duplication::site::ask;
use crate::stage::{TIMEOUT, wait_for_value};

/// Runs a tool in a directory, whose `public/ca.crt` stands for the CAs of the system.
fn run(directory: &Path, at: Instance, words: &str) -> Result<(bool, String)> {
    let mut command = Command::new(binary::path()?);
    command
        .args(words.split(' '))
        .current_dir(directory)
        .env_clear();
    command
        .env("SSL_CERT_FILE", "public/ca.crt")
        .env("TANDEM_OTHER_PASSWORD", "p@ss");
    let ended = command
        .env("TANDEM_SERVER", at.address().to_string())
        .output()?;
    Ok((
        ended.status.success(),
        String::from_utf8([ended.stdout, ended.stderr].concat())?,
    ))
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn only_a_source_with_the_right_name_gets_the_password() -> Result<()> {
    let (_story, directory, authority) = (Story::begin(), tempfile::tempdir()?, Authority::new()?);
    let (path, port) = (directory.path(), ports::free()?);
    authority.write(&path.join("public"), "localhost")?;
    authority.write(&path.join("client"), "client")?;
    fs::create_dir(path.join("ca"))?;
    fs::copy(path.join("public/ca.crt"), path.join("ca/ca.crt"))?;
    let shown = path.display();
    let options = format!(
        "--tls-port {port} --tls-auth-clients no --tls-cert-file {shown}/public/tls.crt --tls-key-file {shown}/public/tls.key"
    );
    let redis = Redis::start_current(&options.split(' ').collect::<Vec<_>>());
    let source = Instance::at(redis.port);
    ask::<()>(source, "ACL SETUSER reader on >p@ss ~* &* +@all")?;
    ask::<()>(source, "SET k v")?;
    ask::<()>(source, "MOVE k 2")?;

    let target = Server::start(&[("tls-ca-cert-file", &format!("{shown}/ca/ca.crt"))])?;
    let (at, user) = (target.instance(), "--other-user reader --other-database 2");
    let unnamed = format!("rediss://reader:p%40ss@127.0.0.1:{port}");
    for (words, reason) in [
        (unnamed.clone(), "ssl_check_hostname=false"),
        (format!("{unnamed}?timeout=5"), "the only option"),
        (unnamed.replace("rediss://", ""), "unknown scheme"),
        (
            format!("127.0.0.1:{port} {user} --other-tls-dir ca"),
            "ssl_check_hostname=false",
        ),
        (
            format!("127.0.0.1:{port} {user} --other-tls-dir client"),
            "ssl_check_hostname=false",
        ),
        (
            format!("{unnamed}?ssl_check_hostname=false"),
            "give the server's CA",
        ),
    ] {
        let (is_copied, text) = run(path, at, &format!("copy {words} --no-follow"))?;
        ensure!(
            !is_copied && text.contains(reason) && !text.contains("p%40ss"),
            "{words}: {text}"
        );
    }
    ask::<()>(
        at,
        &format!("TANDEM IMPORT 127.0.0.1 {port} TLS AUTH reader p@ss"),
    )?;
    wait_for("the refusal", TIMEOUT, || {
        Ok(at
            .info("replication")?
            .get("import_error")
            .filter(|text| text.contains("not valid for name"))
            .map(drop))
    })?;
    ensure!(!source.info("commandstats")?.contains_key("cmdstat_auth"));
    ask::<()>(at, "TANDEM IMPORT STOP FORCE")?;

    for words in [
        format!("copy rediss://reader:p%40ss@localhost:{port}/2 --no-follow"),
        format!("compare rediss://reader@localhost:{port}/2"),
        format!("compare localhost:{port} {user} --other-tls-dir ca"),
        format!("compare {unnamed}/2?ssl_check_hostname=false --other-tls-dir ca"),
    ] {
        let (is_equal, text) = run(path, at, &words)?;
        ensure!(is_equal && at.keys()? == 1, "{words}: {text}");
    }
    ask::<()>(source, "CONFIG SET repl-diskless-sync-delay 0")?;
    for url in [
        unnamed.replace("127.0.0.1", "localhost"),
        format!("{unnamed}?ssl_check_hostname=false"),
    ] {
        source.ask::<()>(&["SET", "url", &url])?;
        ask::<()>(at, &format!("TANDEM IMPORT {url} REPLACE"))?;
        wait_for_value(at, "url", &url)?;
        ask::<()>(at, "TANDEM IMPORT STOP FORCE")?;
    }
    Ok(())
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn a_source_that_refuses_info_is_not_taken_for_a_whole_master() -> Result<()> {
    let _story = Story::begin();
    let (bus, nowhere) = (ports::free()?.to_string(), ports::free()?.to_string());
    let directory = tempfile::tempdir()?;
    let path = directory.path().display().to_string();
    let node = [
        "--dir",
        &path,
        "--cluster-enabled",
        "yes",
        "--cluster-port",
        &bus,
    ];
    let mute = [&node[..], &["--rename-command", "HELLO", ""]].concat();
    for (options, code, text) in [
        (&node[..], 1, "is a node of a cluster"),
        (&mute, 1, "is a node of a cluster"),
        (
            &["--replicaof", "127.0.0.1", &nowhere],
            1,
            "may be a replica",
        ),
        (
            &["--rename-command", "HPEXPIRETIME", ""],
            1,
            "refuses HPEXPIRETIME",
        ),
        (&[], 0, "the source refuses INFO"),
    ] {
        let (redis, target) = (Redis::start_current(options), Server::start(&[])?);
        let source = Instance::at(redis.port);
        ask::<()>(source, "ACL SETUSER default -@dangerous")?;
        Copying::start(source, &target, &["--no-follow"])?.ends_with(code, &[text])?;
    }
    Ok(())
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn nodes_that_announce_addresses_may_have_the_certificate_of_the_endpoint() -> Result<()> {
    let _story = Story::begin();
    let directory = tempfile::tempdir()?;
    let public = directory.path().join("public");
    Authority::new()?.write(&public, "localhost")?;
    let port = ports::free()?;
    let options = format!(
        "--cluster-enabled yes --cluster-port {} --cluster-announce-ip 127.0.0.1 --tls-port {port} \
         --tls-auth-clients no --tls-cert-file {1}/tls.crt --tls-key-file {1}/tls.key --dir {1}",
        ports::free()?,
        public.display()
    );
    let redis = Redis::start_current(&options.split(' ').collect::<Vec<_>>());
    let source = Instance::at(redis.port);
    ask::<()>(source, "ACL SETUSER reader on >p@ss ~* &* +@all")?;
    ask::<()>(source, "CLUSTER ADDSLOTSRANGE 0 16383")?;
    wait_for("the cluster", TIMEOUT, || {
        Ok(ask::<()>(source, "SET k v").ok())
    })?;
    let target = Server::start(&[])?;
    let words = format!("copy rediss://reader@localhost:{port} --no-follow");
    let (is_copied, text) = run(directory.path(), target.instance(), &words)?;
    ensure!(is_copied && target.instance().keys()? == 1, text);
    Ok(())
}
