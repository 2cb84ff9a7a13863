//! The users in backups and in the archived log.

use anyhow::{Result, ensure};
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
