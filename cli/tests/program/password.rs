//! A server reads its password from the environment as the operator reads it from a Secret, and shows none to `ps`.

use std::time::Duration;

use tandem_e2e::story::{Server, ports};
use tandem_operator_core::instance_client::InstanceClient;
use tandem_plan::Address;

#[tokio::test]
async fn a_server_ignores_the_line_end_of_its_password_and_nothing_else() {
    let password = r#" :"a\n" #b "#;
    let port = ports::free().unwrap();
    let mut server = Server::prepare(port, &[]).unwrap();
    server.run_under(&["env", &format!("TANDEM_PASSWORD={password}\r\n")]);
    server.spawn().unwrap();
    let host = "127.0.0.1".into();
    let (address, limit) = (Address { host, port }, Duration::from_mins(1));
    let log_in = async {
        while let Err(error) = InstanceClient::connect(&address, Some(password), limit).await {
            assert!(!error.is_wrong_password(), "{error}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(limit, log_in).await.unwrap();
}

#[test]
fn no_secret_stays_in_the_command_line() {
    let secrets = [("masterauth", "hunter1"), ("link-secret", "hunter2")];
    let server = Server::start(&secrets).unwrap();
    let shown = std::fs::read_to_string(format!("/proc/{}/cmdline", server.id())).unwrap();
    assert!(
        shown.contains("link-secret") && !shown.contains("hunter"),
        "{shown}"
    );
}
