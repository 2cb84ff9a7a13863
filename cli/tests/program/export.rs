//! `tandem export`, and the servers that load its files.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::{Command, Output};

use tandem_e2e::story::Server;
use tandem_support::client::Client;
use tandem_support::reference::Redis;

fn export(port: u16, file: &Path, options: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tandem"));
    command.args([
        "export",
        "--replace",
        "--server",
        &format!("127.0.0.1:{port}"),
    ]);
    command.arg(file).args(options).output().unwrap()
}

fn call(client: &mut Client, line: &str) -> Option<i64> {
    let words: Vec<_> = line.split(' ').collect();
    client.ask(words).unwrap().as_integer()
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn redis_and_valkey_load_an_export_with_its_expiry_times() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let server = Server::start(&[]).unwrap();
    let port = server.port();
    let connect = |port| Client::connect((Ipv4Addr::LOCALHOST, port).into());
    let mut client = connect(port).unwrap();
    call(&mut client, "HSET h f 1");
    call(&mut client, "HSET h lasting 2");
    call(&mut client, "HPEXPIREAT h 4000000000500 FIELDS 1 f");
    call(&mut client, "SET s v PXAT 4000000000500");
    let starts = [Redis::start_current, Redis::start_valkey];
    for (start, options) in starts.into_iter().zip([&[][..], &["--valkey"]]) {
        let output = export(port, &path.join("dump.rdb"), options);
        assert!(
            output.stdout.starts_with(b"exported 2 keys\n"),
            "{output:?}"
        );
        let target = start(&["--dir", path.to_str().unwrap()]);
        let mut client = connect(target.port).unwrap();
        let seconds = |ms: Option<i64>| ms.unwrap() / 1000;
        assert_eq!(seconds(call(&mut client, "PEXPIRETIME s")), 4_000_000_000);
        let times = client.ask(["HPEXPIRETIME", "h", "FIELDS", "2", "f", "lasting"]);
        let times = times.unwrap().as_elements().unwrap().to_vec();
        assert_eq!(seconds(times[0].as_integer()), 4_000_000_000);
        assert_eq!(times[1].as_integer(), Some(-1));
    }
}

#[test]
fn a_cut_or_damaged_snapshot_leaves_the_old_file() {
    let mark = "m".repeat(40);
    let damaged = [b"\xff12345678", mark.as_bytes()].concat();
    for (end, expected) in [(&b""[..], "early"), (&damaged[..], "damaged")] {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("dump.rdb");
        std::fs::write(&file, "old").unwrap();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        let snapshot = [format!("$EOF:{mark}\r\nREDIS0010").as_bytes(), end].concat();
        std::thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            for reply in [&b"-ERR not a shard\r\n"[..], b"+OK\r\n", &snapshot] {
                assert!(socket.read(&mut [0; 1024]).unwrap() > 0);
                socket.write_all(reply).unwrap();
            }
        });
        let output = export(port, &file, &[]);
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && text.contains(expected),
            "{text}"
        );
        assert_eq!(std::fs::read(&file).unwrap(), b"old");
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
