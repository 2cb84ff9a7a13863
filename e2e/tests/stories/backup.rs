//! `tandem backup` and `tandem restore`, alone and as the first copy of a duplication.
//!
//! The story of the first copy uses the object store in `TANDEM_TEST_STORE` if that is set, and a directory otherwise.

mod archive;
mod azurite;
mod object_store;
mod partial;
mod resume;
mod retention;
mod seaweed;
mod sharded;
pub(crate) mod store;
mod upkeep;
mod users;
mod verify;
mod wrong_answers;
mod year;

use std::os::unix::fs::MetadataExt as _;

use anyhow::{Context as _, Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Server, Story, Writers, scaled, wait_until_equal};

use crate::duplication::site::{Site, ask};
use crate::stage::{EQUAL_TIMEOUT, Pair, TIMEOUT, fails, replica_of, succeeds, tool};

fn store_of(server: &Server) -> String {
    server.directory().join("backups").display().to_string()
}

#[test]
#[ignore = "long"]
fn all_types_and_the_functions_reach_every_instance_of_a_new_pair() -> Result<()> {
    let _story = Story::begin();
    let old = Server::start(&[("server-id", "7")])?;
    let (at, store) = (old.instance(), store_of(&old));
    for command in [
        "SET s v EX 9999",
        "INCRBY n 5",
        "HSET h f v",
        "HEXPIRE h 9999 FIELDS 1 f",
        "RPUSH l a b",
        "SADD t m",
        "ZADD z 1 m",
        "JSON.SET j $ [1,{}]",
        "BF.ADD f item",
        "XADD x * f v",
        "XGROUP CREATE x g 0",
        "SETRANGE long 20000000 x",
        "COPY l l DB 3",
    ] {
        ask::<()>(at, command)?;
    }
    let library = "#!lua name=l\nredis.register_function('fill', function(k) \
                   for i = 1, 50000 do redis.call('HSET', k[1], i, i) end end)";
    at.ask::<()>(&["FUNCTION", "LOAD", library])?;
    ask::<()>(at, "FCALL fill 1 large")?;
    std::fs::create_dir_all(&store)?;
    for _ in 0..3 {
        succeeds(at, &format!("backup {store} --keep 2 --interval 0s"))?;
    }
    for folder in std::fs::read_dir(&store)? {
        ensure!(folder?.metadata()?.mode() & 0o777 == 0o700);
    }
    ensure!(std::fs::read_dir(&store)?.count() == 2);

    let mut pair = Pair::start(&[])?;
    let [a, b] = pair.instances();
    let replica = replica_of(a.port, &[])?;
    fails(
        replica.instance(),
        &format!("restore {store}"),
        "not a master",
    )?;
    succeeds(a, &format!("backup {store} --keep 1"))?;
    succeeds(a, &format!("restore {store} --database 3"))?;
    succeeds(a, &format!("restore {store}"))?;
    pair.masters[0].kill();
    pair.masters[0].start_again()?;
    wait_until_equal(&[a, b, replica.instance()], EQUAL_TIMEOUT)?;
    ensure!([b.digest(0)?, b.digest(3)?] == [at.digest(0)?, at.digest(3)?]);
    ensure!(ask::<u8>(b, "INCR n")? == 6);
    ask::<()>(b, "FCALL fill 1 other")?;
    ask::<()>(a, "FLUSHALL")?;
    succeeds(a, &format!("restore {store} --if-missing"))?;
    fails(a, &format!("restore {store}"), "nothing was restored")?;
    ask::<()>(a, "FUNCTION FLUSH")?;
    fails(a, &format!("restore {store}"), "nothing was restored")
}

#[test]
fn a_backup_is_a_point_in_time_snapshot() -> Result<()> {
    let _story = Story::begin();
    let old = Server::start(&[("binlog-file-size", "1mb"), ("expire-logs-nums", "1")])?;
    let new = Server::start(&[])?;
    let load = Load::new("k", 0..4_000).with_value_bytes(1000);
    load.write(old.instance(), 1)?;
    let (mut from, mut to) = (old.instance().connect()?, new.instance().connect()?);
    let mut copy_piece = || -> Result<bool> {
        let piece: Vec<u8> = redis::cmd("TANDEM").arg(("BACKUP", 0)).query(&mut from)?;
        Ok(redis::cmd("TANDEM")
            .arg(("RESTORE", 0, 0, piece))
            .query::<String>(&mut to)?
            == "done")
    };
    ensure!(!copy_piece()?);
    load.tagged("later").write(old.instance(), 1)?;
    ask::<()>(old.instance(), "SAVE")?;
    wait_for("the end of the backup", TIMEOUT, || {
        assert_eq!(new.instance().keys()?, 0);
        Ok(copy_piece()?.then_some(()))
    })?;
    load.tagged("later").check(new.instance(), &[])
}

#[test]
fn a_restore_that_cannot_reproduce_the_data_changes_nothing() -> Result<()> {
    let _story = Story::begin();
    let [old, new] = [
        Server::start(&[("server-id", "1")])?,
        Server::start(&[("server-id", "1")])?,
    ];
    let (at, store) = (new.instance(), store_of(&old));
    let restore = format!("restore {store}");
    ask::<()>(old.instance(), "SET k v")?;
    succeeds(old.instance(), &format!("backup {store}"))?;
    fails(old.instance(), &restore, "restore into a new")?;
    fails(at, &restore, "CONFIG SET server-id")?;
    fails(
        at,
        &format!("{restore} --database 0 --into 1"),
        "keep the number",
    )?;
    ask::<()>(at, "SET own 1")?;
    fails(at, &restore, "has keys")?;
    let folder = std::fs::read_dir(&store)?.next().context("no backup")??;
    for file in std::fs::read_dir(folder.path())? {
        let path = file?.path();
        if !path.ends_with("manifest.json") {
            std::fs::write(&path, &std::fs::read(&path)?[1..])?;
        }
    }
    fails(at, &restore, "is damaged")?;
    ensure!(at.keys()? == 1);
    Ok(())
}

#[test]
fn an_instance_that_lacks_data_displaces_no_backup() -> Result<()> {
    let _story = Story::begin();
    let id = "a".repeat(40);
    let data_set = ("cluster-id", id.as_str());
    let old = Server::start(&[data_set])?;
    let store = store_of(&old);
    let backup = format!("backup {store} --keep 1 --interval 0s");
    ask::<()>(old.instance(), "SET k v")?;
    succeeds(old.instance(), &backup)?;

    let waiting = Server::start(&[data_set, ("boot-role", "waiting")])?;
    fails(waiting.instance(), &backup, "back up its primary")?;
    let emptied = Server::start(&[data_set])?;
    ask::<()>(emptied.instance(), "SET other v")?;
    ensure!(succeeds(emptied.instance(), &backup)?.contains("is kept"));
    ensure!(std::fs::read_dir(&store)?.count() == 2);
    let new = Server::start(&[])?;
    fails(new.instance(), &format!("restore {store}"), "lacks writes")
}

#[test]
fn a_repeated_restore_adds_the_missing_functions() -> Result<()> {
    let _story = Story::begin();
    let [old, new] = [Server::start(&[])?, Server::start(&[])?];
    let store = store_of(&old);
    let library = "#!lua name=l\nredis.register_function('f', function() return 1 end)";
    old.instance().ask::<()>(&["FUNCTION", "LOAD", library])?;
    ask::<()>(old.instance(), "SET k v")?;
    succeeds(old.instance(), &format!("backup {store}"))?;
    succeeds(new.instance(), &format!("restore {store} --database 0"))?;
    succeeds(new.instance(), &format!("restore {store}"))?;
    ask(new.instance(), "FCALL f 0")
}

#[test]
fn a_database_that_does_not_exist_is_not_reported_as_equal() -> Result<()> {
    let _story = Story::begin();
    let server = Server::start(&[])?;
    let at = server.instance();
    fails(
        at,
        &format!("compare {} --database 99 --other-database 0", at.address()),
        "does not exist",
    )
}

#[test]
fn unrelated_servers_are_compared_as_their_clients_see_them() -> Result<()> {
    let _story = Story::begin();
    let servers = [Server::start(&[])?, Server::start(&[])?];
    let [here, there] = servers.each_ref().map(Server::instance);
    for command in ["MSET old 1 new 1", "MOVE new 1", "SWAPDB 0 1"] {
        ask::<()>(here, command)?;
    }
    for command in ["MSET old 1 new 1", "MOVE old 1"] {
        ask::<()>(there, command)?;
    }
    let compare = format!("compare {} --timeout 0", there.address());
    succeeds(here, &compare)?;
    let (code, text) = tool(here, &format!("{compare} --other-database 1"))?;
    ensure!(
        code == 3 && text.contains("only here: new") && text.contains("only there: old"),
        text
    );
    Ok(())
}

#[test]
fn a_cache_keeps_what_it_is_sent_or_the_tool_fails() -> Result<()> {
    let _story = Story::begin();
    let old = Server::start(&[("server-id", "7")])?;
    let (store, file) = (store_of(&old), old.directory().join("dump.rdb"));
    Load::new("k", 0..3000)
        .with_value_bytes(1000)
        .write(old.instance(), 1)?;
    succeeds(old.instance(), &format!("backup {store}"))?;
    succeeds(old.instance(), &format!("export {}", file.display()))?;
    let cache = |bound| Server::start(&[("maxmemory-policy", "allkeys-lru"), (bound, "2mb")]);
    let (restore, small) = (format!("restore {store}"), cache("maxmemory")?);
    ensure!(succeeds(small.instance(), &restore)?.contains("until you set `maxdata`"));

    let (import, copy) = (
        format!("import {} --server", file.display()),
        format!("copy {} --no-follow", old.instance().address()),
    );
    let copy = format!("{copy} --state {store}/state --server");
    for (bound, command) in [
        ("maxdata", format!("{restore} --server")),
        ("maxmemory", import),
        ("maxdata", copy),
    ] {
        let full = cache(bound)?;
        let (code, text) = tool(
            full.instance(),
            &format!("{command} {}", full.instance().address()),
        )?;
        ensure!(
            code == 3 && text.contains("is evicting"),
            "{command}: {text}"
        );
    }
    wait_for("the policy to be suspended", TIMEOUT, || {
        Ok(small.output().contains("is not applied").then_some(()))
    })?;
    assert_eq!(small.instance().keys()?, 3000);
    Ok(())
}

#[test]
#[ignore = "long"]
fn the_first_copy_goes_through_a_store_while_clients_write() -> Result<()> {
    let story = Story::begin();
    let [east, west] = Site::two(&[])?;
    let store = match std::env::var("TANDEM_TEST_STORE") {
        Ok(url) => format!("{url}/{}", east.master.id()),
        Err(_) => store_of(&east.master),
    };
    let load = Load::new("old", 0..scaled(400_000)).with_value_bytes(1000);
    load.write(east.at(), 2)?;
    let writers = Writers::start("live", &[east.at()], 2, Pace::default());
    let (begun, id) = (story.elapsed(), east.add(&west, "FREEZED")?);
    east.wait_for("a position", |one| one.confirmed.is_some())?;
    story.says(format_args!(
        "confirmed is known after {:?}",
        story.elapsed().saturating_sub(begun)
    ));
    west.wait_for_reason("has paused")?;
    succeeds(east.at(), &format!("backup {store} --keep 1"))?;
    succeeds(west.at(), &format!("restore {store}"))?;
    east.run(&format!("DUP START 0 {id}"))?;
    east.wait_for_log()?;
    let ledger = writers.finish()?;
    east.equals(&west)?;
    ledger.check(west.at())?;
    load.check(west.at(), &[])?;
    let traffic = east.status()?.traffic;
    ensure!(
        traffic.copies == 0 && traffic.shipped_records < ledger.acknowledged(),
        "{traffic:?}"
    );
    Ok(())
}

#[test]
fn a_restored_cluster_brings_back_neither_deleted_keys_nor_its_role() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[])?;
    let store = store_of(&east.master);
    east.duplicate(&west, "")?;
    east.run("MSET kept 1 gone 1")?;
    west.run("INCR n")?;
    west.run("DUP WRITER 0 west FORCE")?;
    east.equals(&west)?;
    succeeds(west.at(), &format!("backup {store}"))?;
    drop(west);
    east.run("DUP WRITER 0 east FORCE")?;
    east.run("DEL gone n")?;

    let west = Site::start("west", 3, &[])?;
    succeeds(west.at(), &format!("restore {store}"))?;
    ensure!(west.at().keys()? == 3);
    east.dial(&west)?;
    west.duplicate(&east, "MERGE")?;
    east.equals(&west)?;
    ensure!(ask::<Vec<String>>(west.at(), "KEYS *")? == ["kept"]);
    west.refuses("SET k 1", "written in another cluster")
}
