//! Clients, transactions and scripts are admitted by the same stages, each with its own order and wording.

use super::support::{Client, Site};

const RELAY: &str = "return redis.pcall(unpack(ARGV))";

/// Returns a client that may use only the keys that begin with `own`.
fn restricted(site: &Site) -> Client {
    let mut client = site.client();
    client.expect(&[
        ("ACL SETUSER app on >secret +@all ~own*", "OK"),
        ("AUTH app secret", "OK"),
    ]);
    client
}

#[test]
fn each_caller_words_a_missing_permission_in_its_own_way() {
    let site = Site::start(&[]);
    let mut client = restricted(&site);
    let reason = "No permissions to access a key";
    assert_eq!(client.line("GET other"), format!("NOPERM {reason}"));
    assert_eq!(
        client.error(&["EVAL", RELAY, "0", "GET", "other"]),
        format!("ERR ACL failure in script: {reason}")
    );

    client.expect(&[("MULTI", "OK"), ("GET own", "QUEUED")]);
    site.client().ok(&["ACL", "SETUSER", "app", "resetkeys"]);
    assert_eq!(
        client.line("EXEC"),
        format!("EXECABORT Transaction discarded because of: NOPERM {reason}")
    );
}

#[test]
fn the_size_of_a_key_is_checked_first_for_a_client_and_last_for_a_script() {
    let site = Site::start(&[]);
    let mut client = restricted(&site);
    let other = "k".repeat(70_000);
    let own = format!("own{other}");
    client.fails_with(&["GET", &other], "ERR key is 70000 bytes long");
    client.fails_with(&["EVAL", RELAY, "0", "GET", &other], "ERR ACL failure");
    client.fails_with(
        &["EVAL", RELAY, "0", "GET", &own],
        "ERR key is 70003 bytes long",
    );
}

#[test]
fn the_table_bars_commands_and_subcommands_from_scripts() {
    let site = Site::start(&[]);
    let mut client = site.client();
    for line in ["MULTI", "SWAPDB 0 1", "CLUSTER RESET", "CONFIG GET port"] {
        let mut args = vec!["EVAL", RELAY, "0"];
        args.extend(line.split(' '));
        client.fails_with(&args, "ERR This Redis command is not allowed from script");
    }
}
