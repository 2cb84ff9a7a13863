//! A copy, an import and an export replace data only when they are told to.

use std::fs;

use anyhow::{Result, ensure};
use tandem_e2e::story::{Server, Story, wait_until_equal};

use super::{CAUGHT_UP, Copying, compare, fill, run_all};
use crate::duplication::site::ask;
use crate::stage::{EQUAL_TIMEOUT, Pair, fails, succeeds};

const LIBRARY: &str = "#!lua name=shop\nredis.register_function('f', function() return 1 end)";

#[test]
fn a_killed_copy_does_not_resume_over_the_writes_of_clients() -> Result<()> {
    let _story = Story::begin();
    let servers = [Server::start(&[])?, Server::start(&[])?];
    let [source, target] = servers.each_ref().map(Server::instance);
    let copy = |options: &[&str]| Copying::start(source, &servers[1], options);
    run_all(
        source,
        &[
            "MSET a 1 b 1",
            "SET expiring 1 PXAT 99999999999000",
            "HSET h f 1",
        ],
    )?;
    copy(&["--follow"])?.wait_for(CAUGHT_UP)?;
    run_all(source, &["SET b 2", "DEL h", "SET c 1"])?;
    for (key, write, undo) in [
        ("a", "SET a live", "SET a 1"),
        ("a", "DEL a", "SET a 1"),
        ("new", "SET new live", "DEL new"),
        ("h", "HSET h g live", "HDEL h g"),
        (
            "expiring",
            "PERSIST expiring",
            "PEXPIREAT expiring 99999999999000",
        ),
    ] {
        ask::<()>(target, write)?;
        let before = target.digest(0)?;
        copy(&["--no-follow"])?.ends_with(1, &[&format!("those of {key},"), "--replace"])?;
        ensure!(target.digest(0)? == before, "`{write}` is undone");
        ask::<()>(target, undo)?;
    }
    // The changes of the source are no obstacle.
    copy(&["--follow"])?.wait_for(CAUGHT_UP)?;
    ask::<()>(target, "SET a live")?;
    copy(&["--no-follow", "--replace"])?.ends_with(0, &["all 4 keys"])?;
    ensure!(compare(source, target)?.0 == 0);
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_copy_knows_its_own_values_of_every_type() -> Result<()> {
    let _story = Story::begin();
    let servers = [Server::start(&[])?, Server::start(&[])?];
    let source = servers[0].instance();
    fill_all(&servers[0])?;
    Copying::start(source, &servers[1], &["--follow"])?.wait_for(CAUGHT_UP)?;
    ask::<()>(source, "FLUSHALL")?;
    Copying::start(source, &servers[1], &["--no-follow", "--allow-deletions"])?
        .ends_with(0, &["all 0 keys"])
}

fn fill_all(server: &Server) -> Result<()> {
    fill(server.instance())?;
    run_all(
        server.instance(),
        &[
            "HPEXPIREAT hash 9999999999000 FIELDS 1 7",
            r#"JSON.SET j $ {"b":[0.1],"a":2}"#,
            "BF.ADD filter a",
            "COPY small small DB 3",
        ],
    )
}

#[test]
fn imports_at_two_masters_replace_a_list_once() -> Result<()> {
    let _story = Story::begin();
    let (source, pair) = (Server::start(&[])?, Pair::start(&[])?);
    let file = source.directory().join("dump.rdb");
    run_all(source.instance(), &["RPUSH menu tea coffee"])?;
    succeeds(source.instance(), &format!("export {}", file.display()))?;
    pair.cut();
    for master in pair.instances() {
        succeeds(master, &format!("import {}", file.display()))?;
    }
    pair.heal();
    wait_until_equal(&pair.instances(), EQUAL_TIMEOUT)?;
    for master in pair.instances() {
        ensure!(ask::<Vec<String>>(master, "LRANGE menu 0 -1")? == ["tea", "coffee"]);
    }
    Ok(())
}

#[test]
fn an_import_completes_an_earlier_one_and_replaces_nothing_else() -> Result<()> {
    let _story = Story::begin();
    let servers = [Server::start(&[])?, Server::start(&[])?];
    let [source, target] = servers.each_ref().map(Server::instance);
    let file = servers[0].directory().join("dump.rdb");
    let import = format!("import {}", file.display());
    fill_all(&servers[0])?;
    source.ask::<()>(&["FUNCTION", "LOAD", LIBRARY])?;
    succeeds(source, &format!("export {}", file.display()))?;

    // An import is interrupted within the list.
    let printed = std::process::Command::new(tandem_e2e::story::binary::path()?)
        .args(["import", "--print"])
        .arg(&file)
        .output()?;
    let (mut rest, mut connection) = (&printed.stdout[..], target.connect()?);
    while let Some((command, length)) = tandem_proto::value::decode(rest)? {
        redis::ConnectionLike::req_packed_command(&mut connection, &rest[..length])?;
        rest = &rest[length..];
        if command.as_elements().and_then(|it| it[0].as_str()) == Some("RPUSH") {
            break;
        }
    }
    ensure!((1..super::LIST_LENGTH).contains(&ask(target, "LLEN list")?));
    for _ in 0..2 {
        succeeds(target, &import)?;
    }
    ensure!(compare(source, target)?.0 == 0);

    for (write, name) in [
        ("SET key:7 live", "key:7"),
        ("COPY long small DB 3 REPLACE", "small"),
    ] {
        ask::<()>(target, write)?;
        let before = [target.digest(0)?, target.digest(3)?];
        fails(target, &import, name)?;
        ensure!(
            [target.digest(0)?, target.digest(3)?] == before,
            "`{write}` is undone"
        );
    }
    target.ask::<()>(&["FUNCTION", "LOAD", "REPLACE", &LIBRARY.replace('1', "2")])?;
    fails(target, &import, "the library shop")?;
    succeeds(target, &format!("{import} --replace"))?;
    ensure!(compare(source, target)?.0 == 0);
    Ok(())
}

#[test]
fn an_import_undoes_no_change_that_looks_like_its_interruption() -> Result<()> {
    let _story = Story::begin();
    let servers = [Server::start(&[])?, Server::start(&[])?];
    let [source, target] = servers.each_ref().map(Server::instance);
    let files = ["1.rdb", "2.rdb"].map(|it| servers[0].directory().join(it).display().to_string());
    for (value, file) in ["one", "two"].iter().zip(&files) {
        ask::<()>(source, &format!("SET session {value} EX 1000"))?;
        succeeds(source, &format!("export {file}"))?;
    }
    fails(
        target,
        &format!("import {}", files.join(" ")),
        "different values of session",
    )?;
    let import = format!("import {}", files[0]);
    succeeds(target, &import)?;
    ask::<()>(target, "PERSIST session")?;
    fails(target, &import, "session")?;
    ensure!(ask::<i64>(target, "TTL session")? == -1);
    Ok(())
}

#[test]
fn an_export_replaces_a_file_only_on_request() -> Result<()> {
    let (_story, server) = (Story::begin(), Server::start(&[])?);
    let file = server.directory().join("dump.rdb");
    let export = format!("export {}", file.display());
    fs::write(&file, "original")?;
    fails(server.instance(), &export, "add --replace")?;
    ensure!(fs::read(&file)? == b"original");
    succeeds(server.instance(), &format!("{export} --replace"))?;
    ensure!(fs::read(&file)?.starts_with(b"REDIS"));
    Ok(())
}
