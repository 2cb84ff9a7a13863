//! `SET` of long strings that are only on the disk.

use anyhow::{Context, Result};
use tandem_e2e::client::Client;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Server, Story};
use tandem_proto::Value;

const KEYS: usize = 1000;
const VALUE_BYTES: usize = 5000;

fn cold_server() -> Result<(Server, Load)> {
    let mut server = Server::start(&[("scrub-rate", "0")])?;
    let load = Load::new("k", 0..KEYS).with_value_bytes(VALUE_BYTES);
    load.write(server.instance(), 4)?;
    server.instance().ask::<()>(&["SAVE"])?;
    server.restart()?;
    Ok((server, load))
}

fn read_bytes(server: &Server) -> Result<usize> {
    let text = std::fs::read_to_string(format!("/proc/{}/io", server.id()))?;
    let count = text.lines().find_map(|line| line.strip_prefix("rchar: "));
    Ok(count.context("no rchar")?.parse()?)
}

#[test]
fn set_does_not_read_the_values_that_it_replaces() -> Result<()> {
    let _story = Story::begin();
    let (server, load) = cold_server()?;
    let mut client = Client::connect(server.instance().address())?;
    let before = read_bytes(&server)?;
    for index in 0..KEYS {
        client.ask(["SET", &load.key(index), "new", "EX", "1000"])?;
    }
    let read = read_bytes(&server)? - before;
    assert!(read < KEYS * VALUE_BYTES / 5, "{read} bytes were read");
    let info = server.instance().ask::<String>(&["INFO", "keyspace"])?;
    assert!(info.contains("keys=1000,expires=1000"), "{info}");
    Ok(())
}

#[test]
fn a_set_that_depends_on_the_old_value_sees_it() -> Result<()> {
    let _story = Story::begin();
    let (server, load) = cold_server()?;
    let mut client = Client::connect(server.instance().address())?;
    let old = |index| Value::Bulk(load.value(index).into_bytes());
    assert_eq!(
        client.ask(["SET", &load.key(0), "new", "NX", "GET"])?,
        old(0)
    );
    assert_eq!(
        client.ask(["SET", &load.key(1), "new", "XX", "GET"])?,
        old(1)
    );
    client.ask(["SET", &load.key(2), "new", "EXAT", "1"])?;
    assert_eq!(client.ask(["GET", &load.key(2)])?, Value::Null);
    assert_eq!(client.ask(["GET", &load.key(0)])?, old(0));
    Ok(())
}
