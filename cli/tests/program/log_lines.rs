//! Log output of the server: to a file, and to a pipe without a reader.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tandem_support::process::ServerProcess;

const TIMEOUT: Duration = Duration::from_mins(1);

/// Connects and waits for a reply.
fn connect(port: u16) -> std::io::Result<TcpStream> {
    let mut socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.write_all(b"PING\r\n")?;
    socket.read_exact(&mut [0; b"+PONG\r\n".len()])?;
    Ok(socket)
}

/// Starts a server whose standard error is closed, and connects to it.
fn start(directory: &Path, options: &[&str]) -> (ServerProcess, TcpStream) {
    let port = tandem_support::ports::free().unwrap();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_tandem"));
    command
        .args(["server", "--port", &port.to_string(), "--dir"])
        .arg(directory)
        .args(options)
        .stderr(writer);
    let mut server = ServerProcess::start(&mut command).unwrap();
    let socket = server.wait_for("the first answer", || Ok(Some(connect(port)?)));
    (server, socket.unwrap())
}

#[test]
fn the_logfile_receives_the_log_and_scripts_cannot_forge_lines() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("server.log");
    let options = ["--logfile", path.to_str().unwrap()];
    let (mut server, mut socket) = start(&directory.path().join("data"), &options);
    let script = br#"EVAL 'redis.log(redis.LOG_WARNING, "a\nforged")' 0"#;
    socket.write_all(script).unwrap();
    socket.write_all(b"\r\nSHUTDOWN\r\n").unwrap();
    // Fails after the timeout if the server keeps running.
    socket.read_to_end(&mut Vec::new()).unwrap();
    server.wait().unwrap();
    let log = std::fs::read_to_string(path).unwrap();
    assert!(log.contains("INFO"), "{log}");
    assert!(log.contains(r"line=a\nforged"), "{log}");
}

#[test]
fn a_server_keeps_serving_and_counts_dropped_lines_when_stderr_is_closed() {
    let directory = tempfile::tempdir().unwrap();
    let (_server, mut socket) = start(directory.path(), &[]);
    socket.write_all(b"INFO stats\r\n").unwrap();
    let mut lines = BufReader::new(socket).lines().map(Result::unwrap);
    let dropped = lines.find_map(|line| {
        let count = line.strip_prefix("log_lines_dropped:")?;
        Some(count.parse::<u64>().unwrap())
    });
    assert!(dropped > Some(0), "{dropped:?}");
}
