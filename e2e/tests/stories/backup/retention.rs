//! Backups beside the schedule do not shorten the period that `--keep` covers.

use anyhow::{Context as _, Result};
use tandem_e2e::process::ServerProcess;
use tandem_e2e::story::{Server, Story};

use super::store::{Store, moment, wait_for_archive};
use crate::duplication::site::ask;

#[test]
fn repeated_backups_neither_displace_the_regular_one_nor_pile_up() -> Result<()> {
    let _story = Story::begin();
    let (server, store) = (Server::start(&[])?, Store::new()?);
    let at = server.instance();
    ask::<()>(at, "SET k v")?;
    let first = store.run(at, "backup --keep 2")?;
    let id = first.lines().last().and_then(|it| it.split(' ').next());
    ask::<()>(at, "FLUSHALL")?;
    for _ in 0..4 {
        store.run(at, "backup --keep 2")?;
    }
    assert_eq!(store.run(at, "backup --list")?.lines().count(), 1 + 3);
    let new = Server::start(&[("server-id", "9")])?;
    store.run(
        new.instance(),
        &format!("restore --backup {}", id.context("no id")?),
    )?;
    assert_eq!(new.instance().keys()?, 1);
    Ok(())
}

#[test]
#[ignore = "long"]
fn the_moments_between_the_archivers_own_backups_stay_restorable() -> Result<()> {
    let _story = Story::begin();
    let (server, store) = (Server::start(&[])?, Store::new()?);
    let at = server.instance();
    let output = server.directory().join("archiver");
    let (mut moments, mut swapped) = (Vec::new(), moment());
    let _archiver = ServerProcess::spawn(&mut store.command(at, "archive --keep 1")?, &output)?;
    for _ in 0..4 {
        wait_for_archive(at, swapped)?;
        ask::<()>(at, "INCR n")?;
        moments.push(moment());
        wait_for_archive(at, swapped)?;
        ask::<()>(at, "COPY n n DB 1 REPLACE")?;
        swapped = moment();
        ask::<()>(at, "SWAPDB 1 2")?;
    }
    for (count, until) in (1..).zip(moments) {
        assert_eq!(
            ask::<u32>(store.restored(until)?.instance(), "GET n")?,
            count
        );
    }
    Ok(())
}
