//! Backups over connections that break.

use anyhow::{Result, ensure};
use tandem_e2e::story::load::Load;
use tandem_e2e::story::ports::LINK_OFFSET;
use tandem_e2e::story::{Instance, Proxy, Server, Story};

use super::store_of;
use crate::duplication::site::ask;
use crate::stage::{fails, succeeds};

#[test]
fn a_backup_completes_although_no_connection_can_carry_it() -> Result<()> {
    let _story = Story::begin();
    let server = Server::start(&[])?;
    let store = store_of(&server);
    let load = Load::new("k", 0..8_000).with_value_bytes(1000);
    load.write(server.instance(), 1)?;
    let proxy = Proxy::to_port(server.port())?;
    proxy.close_after(1_100_000);
    succeeds(
        Instance::at(proxy.port() + LINK_OFFSET),
        &format!("backup {store}"),
    )?;
    ensure!(proxy.connections() > 1);
    let text = succeeds(server.instance(), &format!("backup {store} --verify"))?;
    ensure!(text.contains("8000 keys are equal"), "{text}");
    Ok(())
}

#[test]
fn another_connection_gets_the_same_piece_and_notices_a_swap() -> Result<()> {
    let _story = Story::begin();
    let server = Server::start(&[])?;
    let at = server.instance();
    ask::<()>(at, "SET k old")?;
    let id: String = ask(at, "TANDEM BACKUP OPEN")?;
    let first = format!("TANDEM BACKUP 0 {id} 0");
    let piece: Vec<u8> = ask(at, &first)?;
    ask::<()>(at, "SET k new")?;
    assert_eq!(ask::<Vec<u8>>(at, &first)?, piece);
    ask::<()>(at, "SWAPDB 0 1")?;
    at.refuses(&["TANDEM", "BACKUP", "1", &id, "0"], "were swapped")
}

#[test]
fn a_backup_beyond_the_limit_is_refused() -> Result<()> {
    let _story = Story::begin();
    let server = Server::start(&[])?;
    let at = server.instance();
    let store = store_of(&server);
    ask::<()>(at, "SET k v")?;
    let mut id = String::new();
    for _ in 0..4 {
        id = ask(at, "TANDEM BACKUP OPEN")?;
    }
    fails(at, &format!("backup {store}"), "too many backups")?;
    ask::<()>(at, &format!("TANDEM BACKUP CLOSE {id}"))?;
    succeeds(at, &format!("backup {store}"))?;
    succeeds(at, &format!("backup {store} --verify")).map(drop)
}
