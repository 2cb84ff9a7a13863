//! A copy takes all that its source has, or names what it has left and fails.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;

use anyhow::{Result, ensure};
use tandem_e2e::story::{Instance, Server, Story};
use tandem_proto::value::{Value, decode};

use super::{Copying, compare, run_all};
use crate::duplication::site::ask;

#[test]
fn all_databases_and_the_functions_are_copied_and_compared() -> Result<()> {
    let _story = Story::begin();
    let servers = [Server::start(&[])?, Server::start(&[])?];
    let [source, target] = servers.each_ref().map(Server::instance);
    let library = "#!lua name=shop\nredis.register_function('f', function() return 1 end)";
    source.ask::<()>(&["FUNCTION", "LOAD", library])?;
    run_all(source, &["SET k v", "MOVE k 5"])?;
    let (code, text) = compare(source, target)?;
    let expected = ["database 5: 1 keys differ", "different: library shop"];
    ensure!(
        code == 3 && expected.iter().all(|it| text.contains(it)),
        text
    );
    Copying::start(source, &servers[1], &["--no-follow"])?
        .ends_with(0, &["all 1 keys", "can move now."])?;
    ensure!(ask::<u8>(target, "FCALL f 0")? == 1);
    let (code, text) = compare(source, target)?;
    ensure!(
        code == 0 && target.info("keyspace")?.contains_key("db5"),
        text
    );
    Ok(())
}

#[test]
fn other_databases_are_found_without_info() -> Result<()> {
    let _story = Story::begin();
    let servers = [Server::start(&[])?, Server::start(&[])?];
    let [source, target] = servers.each_ref().map(Server::instance);
    run_all(
        source,
        &["SET k v", "MOVE k 5", "ACL SETUSER default -info"],
    )?;
    Copying::start(source, &servers[1], &["--no-follow"])?.ends_with(0, &["all 1 keys"])?;
    ensure!(target.info("keyspace")?.contains_key("db5"));
    Ok(())
}

/// Returns the next value on a connection, and its bytes.
fn receive(stream: &mut TcpStream, buffer: &mut Vec<u8>) -> Result<(Value, Vec<u8>)> {
    loop {
        if let Some((value, length)) = decode(buffer)? {
            return Ok((value, buffer.drain(..length).collect()));
        }
        let mut bytes = [0; 4096];
        let count = stream.read(&mut bytes)?;
        ensure!(count > 0, "the connection is closed");
        buffer.extend(&bytes[..count]);
    }
}

/// Makes a server look like Redis 8.12, in whose sets the member `expiring` expires.
fn relay(mut client: TcpStream, behind: Instance) -> Result<()> {
    let mut server = TcpStream::connect(behind.address())?;
    let (mut requests, mut replies) = (Vec::new(), Vec::new());
    loop {
        let (request, bytes) = receive(&mut client, &mut requests)?;
        let words = request.as_elements().unwrap_or_default();
        let words: Vec<_> = words.iter().filter_map(Value::as_str).collect();
        let reply = match words[..] {
            ["SPEXPIRETIME", _, "MEMBERS", count, ref members @ ..] => {
                let time = |it: &&str| {
                    if *it == "expiring" {
                        ":9999999999000\r\n"
                    } else {
                        ":-1\r\n"
                    }
                };
                format!(
                    "*{count}\r\n{}",
                    members.iter().map(time).collect::<String>()
                )
                .into()
            }
            ["INFO", "server"] => b"+redis_version:8.12.2\r\n".to_vec(),
            ["TANDEM", ..] => b"-ERR unknown command\r\n".to_vec(),
            _ => {
                server.write_all(&bytes)?;
                receive(&mut server, &mut replies)?.1
            }
        };
        client.write_all(&reply)?;
    }
}

#[test]
fn a_set_with_expiring_members_is_named_and_never_equal() -> Result<()> {
    let _story = Story::begin();
    let servers = [Server::start(&[])?, Server::start(&[])?];
    let [behind, target] = servers.each_ref().map(Server::instance);
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let source = Instance::at(listener.local_addr()?.port());
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || relay(client, behind));
        }
    });
    run_all(behind, &["SADD sessions a expiring", "SADD plain a b"])?;
    let named = ["sessions: members of this set expire"];
    Copying::start(source, &servers[1], &["--check"])?.ends_with(3, &named)?;
    Copying::start(source, &servers[1], &["--no-follow"])?.ends_with(3, &named)?;
    ensure!(ask::<Vec<String>>(target, "KEYS *")? == ["plain"]);
    ask::<()>(target, "SADD sessions a expiring")?;
    let (code, text) = compare(source, target)?;
    ensure!(code == 3 && text.contains(named[0]), text);
    Copying::start(source, &servers[1], &["--no-follow"])?.ends_with(1, &["those of sessions"])
}
