//! `tandem ping` succeeds only if a server accepts the login.

use std::process::Stdio;

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

fn tandem(password: &str, words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tandem"));
    command
        .args(words)
        .env("TANDEM_PASSWORD", password)
        .kill_on_drop(true);
    command
}

#[tokio::test]
async fn ping_waits_for_a_server_and_needs_its_password() {
    let directory = tempfile::tempdir().unwrap();
    let port = tandem_support::ports::free().unwrap().to_string();
    let server = format!("--server=127.0.0.1:{port}");
    let mut waiting = tandem("secret", &["ping", &server, "--wait=120"])
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut errors = BufReader::new(waiting.stderr.take().unwrap()).lines();
    let first = errors.next_line().await.unwrap().unwrap();
    assert!(first.starts_with("waiting: failed to connect"), "{first}");

    let _process = tandem("secret", &["server", "--port", &port, "--dir"])
        .arg(directory.path())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    assert!(waiting.wait().await.unwrap().success());
    for password in ["", "wrong"] {
        let output = tandem(password, &["ping", &server]).output().await.unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
    }
}
