//! A source with the peculiar replies of Kvrocks 2.15, which is not packaged.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;

use anyhow::Result;
use tandem_e2e::story::{Instance, Server, Story};
use tandem_support::reference::Redis;

use super::{Copying, run_all};

/// Parts of Redis' replies, and replacements of the same length.
type Changes = &'static [(&'static str, &'static str)];

const KVROCKS: Changes = &[
    ("redis_git_dirty:", "kvrocks_version:"),
    (":keys=1,", ":keys=0,"),
];

/// Relays one connection, and changes the replies. They must be short and in ASCII.
fn relay(mut client: TcpStream, port: u16, changes: Changes) -> io::Result<()> {
    let mut redis = TcpStream::connect(("127.0.0.1", port))?;
    let (mut from, mut to) = (client.try_clone()?, redis.try_clone()?);
    thread::spawn(move || io::copy(&mut from, &mut to));
    let mut buffer = vec![0; 1 << 16];
    while let count @ 1.. = redis.read(&mut buffer)? {
        let reply = String::from_utf8_lossy(&buffer[..count]).into_owned();
        let change = |reply: String, (old, new): &(&str, &str)| reply.replace(old, new);
        client.write_all(changes.iter().fold(reply, change).as_bytes())?;
    }
    Ok(())
}

/// Returns the address of a relay to Redis.
fn disguise(port: u16, changes: Changes) -> Result<Instance> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let source = Instance::at(listener.local_addr()?.port());
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || relay(client, port, changes));
        }
    });
    Ok(source)
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn numbered_databases_of_kvrocks_are_copied_and_reported() -> Result<()> {
    let _story = Story::begin();
    let redis = Redis::start_current(&[]);
    let target = Server::start(&[])?;
    run_all(
        Instance::at(redis.port),
        &["SET k two", "MOVE k 2", "SET k five", "MOVE k 5"],
    )?;
    let source = disguise(redis.port, KVROCKS)?;
    Copying::start(source, &target, &["--no-follow", "--other-database", "2"])?
        .ends_with(0, &["database 5 has keys too", "all 1 keys are equal"])?;
    assert_eq!(target.instance().ask::<String>(&["GET", "k"])?, "two");
    Ok(())
}
