//! Users and functions that travel with a duplication.

use anyhow::{Context as _, Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Story, binary};
use tandem_proto::status::duplication::DefinitionKind::{self, Functions, Users};

use super::site::{Site, ask};
use crate::stage::{TIMEOUT, succeeds, wait_for_value};

fn load(site: &Site, result: u32) -> Result<()> {
    let code = format!(
        "#!lua name=shop\nredis.register_function('price', function() return {result} end)"
    );
    site.at().ask(&["FUNCTION", "LOAD", "REPLACE", &code])
}

fn differing(site: &Site) -> Result<Option<Vec<DefinitionKind>>> {
    let mut cluster = site.at().status()?.cluster.context("no cluster")?;
    let remote = cluster.remotes.pop().context("no remote")?;
    Ok(remote.differing.map(Vec::from_iter))
}

fn wait_for_differences(site: &Site, expected: &[DefinitionKind]) -> Result<()> {
    wait_for(&format!("differences in {expected:?}"), TIMEOUT, || {
        let found = differing(site)?;
        ensure!(found.as_deref() == Some(expected), "{found:?}");
        Ok(Some(()))
    })
}

fn wait_for_users(site: &Site, expected: &[&str]) -> Result<()> {
    wait_for(&format!("the users {expected:?}"), TIMEOUT, || {
        let found: Vec<String> = ask(site.at(), "ACL USERS")?;
        ensure!(found == expected, "{found:?}");
        Ok(Some(()))
    })
}

fn share(east: &Site, west: &Site) -> Result<()> {
    east.run("DUP SHARE west USERS FUNCTIONS")?;
    west.run("DUP SHARE east USERS FUNCTIONS")
}

#[test]
fn logins_and_functions_work_after_a_forced_switchover_if_both_sides_share_them() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[])?;
    east.lead(&west)?;
    wait_for_differences(&west, &[])?;
    east.run("ACL SETUSER app on >secret ~* +@all")?;
    east.run("ACL SETUSER default -lolwut")?;
    load(&east, 7)?;
    load(&west, 1)?;
    wait_for_differences(&west, &[Users, Functions])?;
    let list: Vec<String> = ask(west.at(), "DUP LIST")?;
    ensure!(list[0].contains(r#""differing":["users","functions"]"#));

    east.refuses("DUP SHARE north USERS", "north is unknown")?;
    east.refuses("DUP SHARE west KEYS", "use DUP SHARE")?;
    east.run("DUP SHARE west USERS FUNCTIONS")?;
    west.run("DUP SHARE east FUNCTIONS")?;
    wait_for_differences(&west, &[Users])?;
    west.refuses("AUTH app secret", "invalid username-password")?;
    share(&east, &west)?;
    east.dial(&west)?;
    wait_for_differences(&west, &[])?;

    drop(east);
    west.run("DUP WRITER 0 west FORCE")?;
    west.run("AUTH app secret")?;
    west.run("LOLWUT")?;
    ensure!(ask::<u32>(west.at(), "FCALL price 0")? == 7);
    Ok(())
}

#[test]
fn what_was_revoked_returns_neither_with_a_cut_off_cluster_nor_with_a_backup() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[])?;
    let store = west.master.directory().join("backups");
    for name in ["app", "leaver"] {
        east.run(&format!("ACL SETUSER {name} on >old ~* +get"))?;
    }
    load(&east, 1)?;
    east.run("SET k 1")?;
    share(&east, &west)?;
    east.lead(&west)?;
    wait_for_users(&west, &["app", "default", "leaver"])?;
    wait_for_differences(&west, &[])?;
    succeeds(east.at(), &format!("backup {}", store.display()))?;

    west.line.cut();
    west.wait_for_reason("not connected")?;
    ensure!(differing(&west)?.is_none());
    west.run("ACL DELUSER leaver")?;
    west.run("ACL SETUSER app <old >new +set")?;
    load(&west, 2)?;
    east.run("ACL SETUSER leaver +set")?;
    east.run("ACL SETUSER app +ping")?;
    west.line.heal();
    let check = |east: &Site| {
        wait_for_users(east, &["app", "default"])?;
        wait_for_differences(east, &[])?;
        for site in [east, &west] {
            site.refuses("AUTH app old", "invalid username-password")?;
            site.run("AUTH app new")?;
            ensure!(ask::<String>(site.at(), "ACL DRYRUN app SET k 1")? == "OK");
            ensure!(ask::<u32>(site.at(), "FCALL price 0")? == 2);
        }
        Ok(())
    };
    check(&east)?;

    drop(east);
    let east = Site::start("east", 3, &[])?;
    succeeds(east.at(), &format!("restore {}", store.display()))?;
    east.run("AUTH leaver old")?;
    east.dial(&west)?;
    share(&east, &west)?;
    east.duplicate(&west, "WRITER east")?;
    check(&east)
}

#[test]
fn a_read_only_copy_cannot_change_the_users_of_its_source() -> Result<()> {
    let _story = Story::begin();
    let [east, west] = Site::two(&[])?;
    share(&east, &west)?;
    west.run("ACL SETUSER analyst on >secret")?;
    east.run("DUP ADD 0 west DIRECTION out")?;
    west.run("DUP ADD 0 east DIRECTION in")?;
    east.run("ACL SETUSER app on >secret")?;
    wait_for_users(&west, &["analyst", "app", "default"])?;
    east.run("ACL DELUSER app")?;
    wait_for_users(&west, &["analyst", "default"])?;
    wait_for_users(&east, &["default"])?;
    wait_for_differences(&east, &[Users])
}

#[test]
#[ignore = "needs TANDEM_PREVIOUS_BINARY"]
fn the_previous_release_connects_to_a_cluster_with_an_initial_writer_and_sharing() -> Result<()> {
    let _story = Story::begin();
    let previous = binary::previous()?;
    let east = Site::start_binary(Some(previous), "east", 1, &[])?;
    let west = Site::start("west", 2, &[])?;
    east.dial(&west)?;
    west.run("DUP SHARE east USERS FUNCTIONS")?;
    for round in ["1", "2"] {
        east.run(&format!("SET k {round}"))?;
        west.run("DUP ADD 0 east WRITER east")?;
        east.duplicate(&west, "")?;
        wait_for_value(west.at(), "k", round)?;
        east.wait_for("the writer", |one| one.writer.cluster.is_some())?;
        west.run(&format!("DUP REMOVE 0 {}", west.status()?.id))?;
        east.wait_for_reason("no matching duplication")?;
    }
    Ok(())
}
