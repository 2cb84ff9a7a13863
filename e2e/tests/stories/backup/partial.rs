//! Data that is stale or incomplete is not saved or restored as if it were whole.

use std::io::Write as _;
use std::net::TcpListener;

use anyhow::Result;
use jiff::Timestamp;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Server, Story};

use super::store::{Store, moment, wait_for_archive};
use crate::duplication::site::ask;
use crate::stage::{TIMEOUT, fails, replica_of, succeeds, wait_for_value};

#[test]
#[ignore = "long"]
fn a_replica_without_its_primary_is_saved_only_on_request() -> Result<()> {
    let _story = Story::begin();
    let (mut primary, store) = (Server::start(&[("server-id", "1")])?, Store::new()?);
    let replica = replica_of(primary.port(), &[])?;
    // Its own link stays up.
    let chained = replica_of(replica.port(), &[])?;
    let (at, target) = (chained.instance(), Server::start(&[("server-id", "9")])?);
    let export = format!("export {}", chained.directory().join("dump.rdb").display());
    let state = target.directory().join("state.json");
    let copy = format!(
        "copy {} --no-follow --state {}",
        at.address(),
        state.display()
    );
    ask::<()>(primary.instance(), "SET k v")?;
    wait_for_value(at, "k", "v")?;
    store.run(at, "backup")?;

    primary.kill();
    std::thread::scope(|scope| {
        let checks = [
            scope.spawn(|| store.fails(replica.instance(), "backup", "--allow-stale")),
            scope.spawn(|| store.fails(at, "backup", "--allow-stale")),
            scope.spawn(|| fails(at, &export, "--allow-stale")),
            scope.spawn(|| fails(target.instance(), &copy, "may lack writes")),
        ];
        checks
            .into_iter()
            .try_for_each(|it| it.join().expect("no panic"))
    })?;
    assert_eq!(store.run(at, "backup --list")?.lines().count(), 1 + 1);
    assert_eq!(
        succeeds(at, &format!("{export} --allow-stale"))?,
        "exported 1 keys\n"
    );
    store.run(at, "backup --allow-stale")?;
    let new = Server::start(&[("server-id", "8")])?;
    store.run(new.instance(), "restore")?;
    wait_for_value(new.instance(), "k", "v")
}

#[test]
#[ignore = "long"]
fn half_a_snapshot_of_an_import_is_neither_saved_nor_a_moment_to_restore() -> Result<()> {
    let _story = Story::begin();
    let (server, store) = (Server::start(&[])?, Store::new()?);
    let at = server.instance();
    let _archiver = store.archive_and_wait(at)?;
    let source = TcpListener::bind("127.0.0.1:0")?;
    ask::<()>(
        at,
        &format!("TANDEM IMPORT 127.0.0.1 {}", source.local_addr()?.port()),
    )?;
    let (mut link, _) = source.accept()?;
    let wait_for_info = |name: &str, value: &str| {
        wait_for(name, TIMEOUT, || {
            Ok((at
                .info("replication")?
                .get(name)
                .is_some_and(|it| it == value))
            .then_some(()))
        })
    };
    link.write_all(
        b"+OK\r\n+OK\r\n+OK\r\n$0\r\n\r\n+FULLRESYNC id 0\r\n$28\r\nREDIS0009\0\x01a\x01v",
    )?;
    wait_for_info("import_loaded_keys", "1")?;
    let during = moment();
    store.fails(at, "backup --allow-stale", "is incomplete")?;
    let export = format!("export {}", server.directory().join("dump.rdb").display());
    fails(at, &export, "is incomplete")?;
    link.write_all(b"\0\x01b\x01v\xff\0\0\0\0\0\0\0\0")?;
    wait_for_info("import_state", "streaming")?;
    drop((link, source));
    wait_for_info("import_state", "connecting")?;
    store.fails(at, "backup", "its import is not connected")?;
    ask::<()>(at, "TANDEM IMPORT STOP")?;
    let after = moment();
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;

    let empty = Server::start(&[("server-id", "9")])?;
    store.refuses(empty.instance(), during, "only a part of its data")?;
    assert_eq!(store.restored(after)?.instance().keys()?, 2);
    Ok(())
}
