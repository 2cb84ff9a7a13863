//! The users in backups and in the archived log.

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use tandem_e2e::story::{Instance, Server, Story};

use super::store::{Store, moment, wait_for_archive};
use crate::duplication::site::ask;

fn names(at: Instance) -> Result<Vec<String>> {
    ask(at, "ACL USERS")
}

fn definition(at: Instance, name: &str) -> Result<redis::Value> {
    at.ask(&["ACL", "GETUSER", name])
}

#[test]
fn a_restore_creates_the_stored_users_that_the_target_lacks() -> Result<()> {
    let _story = Story::begin();
    let old = Server::start(&[("user", "configured")])?;
    let new = Server::start(&[("acl-pubsub-default", "allchannels")])?;
    let from = old.instance();
    let to = new.instance();
    let store = Store::new()?;
    ask::<()>(from, "SET k v")?;
    ask::<()>(
        from,
        "ACL SETUSER app on >secret &news +@read (~other:* +set)",
    )?;
    redis::cmd("ACL")
        .arg(("SETUSER", "app", b"~\xff*".as_slice()))
        .exec(&mut from.connect()?)?;
    ask::<()>(from, "ACL SETUSER both on >old")?;
    ask::<()>(to, "ACL SETUSER both on >new")?;
    let own = definition(to, "both")?;

    store.run(from, "backup")?;
    store.run(to, "restore")?;
    assert_eq!(names(to)?, ["app", "both", "default"]);
    assert_eq!(definition(to, "app")?, definition(from, "app")?);
    assert_eq!(definition(to, "both")?, own);

    ask::<()>(to, "ACL DELUSER app")?;
    store.fails(to, "restore", "lacks the user app")?;
    store.run(to, "restore --database 0 --if-missing")?;
    assert_eq!(names(to)?, ["both", "default"]);
    store.run(to, "restore --if-missing")?;
    ask(to, "AUTH app secret")
}

#[test]
fn a_restore_to_a_moment_has_the_users_of_that_moment() -> Result<()> {
    let _story = Story::begin();
    let old = Server::start(&[])?;
    let at = old.instance();
    let store = Store::new()?;
    ask::<()>(at, "ACL SETUSER saved")?;
    let _archiver = store.archive_and_wait(at)?;
    let before = moment();
    ask::<()>(at, "ACL DELUSER saved")?;
    ask::<()>(at, "ACL SETUSER logged")?;
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
    let after = moment();
    ask::<()>(at, "ACL SETUSER late")?;
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;

    for (until, user) in [(before, "saved"), (after, "logged")] {
        let restored = store.restored(until)?;
        assert_eq!(names(restored.instance())?, ["default", user]);
    }
    ensure!(store.run(at, "log")?.contains("users changed"));
    Ok(())
}

fn load_version(at: Instance, version: u32) -> Result<()> {
    let code = format!(
        "#!lua name=l\nredis.register_function('version', function() return {version} end)"
    );
    at.ask(&["FUNCTION", "LOAD", "REPLACE", &code])
}

#[test]
fn definitions_that_change_between_two_chunks_are_restored_by_their_time() -> Result<()> {
    let _story = Story::begin();
    let (mut old, store) = (Server::start(&[])?, Store::new()?);
    let at = old.instance();
    ask::<()>(at, "ACL SETUSER user0")?;
    load_version(at, 0)?;
    drop(store.archive_and_wait(at)?);
    let mut moments = Vec::new();
    for version in 1..=2 {
        ask::<()>(at, &format!("ACL DELUSER user{}", version - 1))?;
        ask::<()>(at, &format!("ACL SETUSER user{version}"))?;
        load_version(at, version)?;
        moments.push(moment());
    }
    ask::<()>(at, "FUNCTION FLUSH")?;
    let flushed = moment();
    load_version(at, 3)?;
    old.restart()?;
    let _archiver = store.archive_and_wait(at)?;

    for (version, until) in (1..).zip(moments) {
        let restored = store.restored(until)?;
        assert_eq!(
            names(restored.instance())?,
            ["default", &format!("user{version}")]
        );
        assert_eq!(ask::<u32>(restored.instance(), "FCALL version 0")?, version);
    }
    store
        .restored(flushed)?
        .instance()
        .refuses(&["FCALL", "version", "0"], "not found")?;
    // The time in the log undoes the deletion.
    let log = store.run(at, "log")?;
    let line = log
        .lines()
        .rfind(|it| it.ends_with("users changed: delete all"));
    let time = line
        .and_then(|it| it.split(' ').next())
        .context(log.clone())?;
    assert_eq!(
        names(store.restored(time)?.instance())?,
        ["default", "user1"]
    );
    Ok(())
}

#[test]
fn a_restore_does_not_replace_a_library() -> Result<()> {
    let _story = Story::begin();
    let [old, new] = [Server::start(&[])?, Server::start(&[("server-id", "9")])?];
    let store = Store::new()?;
    ask::<()>(old.instance(), "SET k v")?;
    load_version(old.instance(), 1)?;
    load_version(new.instance(), 2)?;
    store.run(old.instance(), "backup")?;
    store.fails(
        new.instance(),
        "restore",
        "its own version of the libraries l",
    )?;
    store.run(new.instance(), "restore --if-missing")?;
    assert_eq!(ask::<u32>(new.instance(), "FCALL version 0")?, 2);
    Ok(())
}
