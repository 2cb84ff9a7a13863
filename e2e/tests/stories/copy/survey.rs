//! The report of the data and commands that applications would miss after a copy.

use anyhow::{Result, ensure};
use rustix::process::Signal;
use tandem_e2e::story::{Instance, Server, Story};
use tandem_support::reference::Redis;

use super::{CAUGHT_UP, Copying, run_all};

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn a_check_names_unsupported_keys_and_commands_and_copies_nothing() -> Result<()> {
    let _story = Story::begin();
    let redis = Redis::start_current(&[]);
    let target = Server::start(&[])?;
    let source = Instance::at(redis.port);
    run_all(source, &["SET k v"])?;
    Copying::start(source, &target, &["--check"])?.ends_with(0, &["0 cannot be copied"])?;
    run_all(
        source,
        &[
            "ARSET sparse 0 x",
            "VADD vectors VALUES 1 1 e",
            "MOVE vectors 2",
        ],
    )?;
    source.ask::<()>(&["SET", &"k".repeat(70_000), "v"])?;
    let findings = [
        "has 70000 bytes",
        "lacks: ARSET (1), VADD (1)",
        "unsupported: sparse",
        "unsupported: vectors",
    ];
    Copying::start(source, &target, &["--check"])?.ends_with(3, &findings)?;
    ensure!(target.instance().keys()? == 0);
    Ok(())
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn clients_can_move_only_when_the_target_has_the_functions() -> Result<()> {
    let _story = Story::begin();
    let redis = Redis::start_current(&[]);
    let target = Server::start(&[])?;
    let source = Instance::at(redis.port);
    let library = "#!lua name=shop\nredis.register_function('f', function() end)";
    source.ask::<()>(&["FUNCTION", "LOAD", library])?;
    let load = |code: &str| {
        target
            .instance()
            .ask::<()>(&["FUNCTION", "LOAD", "REPLACE", code])
    };
    load(&library.replace("'f'", "'older'"))?;
    Copying::start(source, &target, &[])?
        .ends_with(3, &["equal. Resolve", "LOAD REPLACE: shop"])?;
    load(library)?;
    Copying::start(source, &target, &[])?.ends_with(0, &["Clients can move now."])?;
    run_all(source, &["ACL SETUSER app"])?;
    Copying::start(source, &target, &[])?
        .ends_with(0, &["below applies.\nnote: users are not copied"])
}

#[test]
#[ignore = "needs Kvrocks"]
fn an_index_that_is_created_during_a_copy_holds_the_clients_back() -> Result<()> {
    let _story = Story::begin();
    let directory = tempfile::tempdir()?;
    let kvrocks = Redis::start_kvrocks(directory.path());
    let target = Server::start(&[])?;
    let source = Instance::at(kvrocks.port);
    Copying::start(source, &target, &["--database", "1"])?.ends_with(1, &["ignores SELECT"])?;
    let copying = Copying::start(source, &target, &[])?;
    copying.wait_for(CAUGHT_UP)?;
    run_all(
        source,
        &["FT.CREATE products ON HASH PREFIX 1 p: SCHEMA name TAG"],
    )?;
    copying.process.signal(Signal::INT)?;
    copying.ends_with(
        3,
        &[
            "equal. Resolve",
            "search indexes, which Tandem lacks: products",
        ],
    )
}
