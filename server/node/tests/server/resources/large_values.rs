//! Large documents and filters take a few times their size, and do not hold up other clients.

use super::counting::Account;
use crate::support::{Client, Site, until};
use tandem_proto::StoredDatabase;
use tandem_proto::value::Value;
use tandem_store::hash::{hash_key, stripe_of};
use tandem_support::child::isolated;

const MIB: usize = 1 << 20;

/// Returns an array of small objects.
fn document(bytes: usize) -> String {
    let user = r#"{"id":7,"tags":["a","b"]}"#;
    format!("[{}]", vec![user; bytes / user.len()].join(","))
}

/// Creates a filter. Returns random bits for its first MiB, and their iterator.
fn reserve(client: &mut Client, key: &str) -> (Vec<u8>, String) {
    client.ok(&["BF.RESERVE", key, "0.01", "1000000"]);
    let mut bits = vec![0; MIB];
    fastrand::Rng::with_seed(1).fill(&mut bits);
    (bits, (MIB + 1).to_string())
}

#[test]
fn a_document_is_saved_and_loaded_in_a_few_times_its_size() {
    isolated(|| {
        let mut account = Account::open();
        let site = Site::start(&[]);
        let mut client = site.client();
        let text = document(MIB);
        account.begin();
        client.ok(&["JSON.SET", "k", "$", &text]);
        assert_eq!(client.text(&["JSON.GET", "k"]), text);
        // The buffers of the client count too.
        assert!(account.peak() < 16 * MIB, "{} bytes", account.peak());
    });
}

#[test]
#[ignore = "long"]
fn a_filter_is_loaded_in_a_few_times_its_size() {
    isolated(|| {
        let mut account = Account::open();
        let site = Site::start(&[]);
        let mut client = site.client();
        let (bits, iterator) = reserve(&mut client, "f");
        account.begin();
        client.ok(&[&b"BF.LOADCHUNK"[..], b"f", iterator.as_bytes(), &bits]);
        assert!(account.peak() < 14 * MIB, "{} bytes", account.peak());
        let dumped = client.call_bytes(&["BF.SCANDUMP", "f", "1"]);
        assert!(dumped[..dumped.len() - 2].ends_with(&bits));
    });
}

#[test]
fn a_transaction_sees_and_changes_the_bits_that_it_has_loaded() {
    let site = Site::start(&[]);
    let mut client = site.client();
    let mut results = Vec::new();
    for is_transaction in [false, true] {
        client.ok(&["FLUSHDB"]);
        let (bits, _) = reserve(&mut client, "f");
        if is_transaction {
            client.ok(&["MULTI"]);
        }
        let mut replies = Value::Array(vec![
            client.call(&[&b"BF.LOADCHUNK"[..], b"f", b"20001", &bits[..20_000]]),
            client.call(&[&b"BF.LOADCHUNK"[..], b"f", b"30004", &bits[..20_000]]),
            client.call(&["BF.SCANDUMP", "f", "1"]),
        ]);
        if is_transaction {
            replies = client.call(&["EXEC"]);
        }
        results.push((replies, client.call(&["DUMP", "f"])));
    }
    assert_eq!(results[0], results[1]);
}

#[test]
fn effects_on_a_copy_are_void_after_any_change_of_a_key() {
    let site = Site::start(&[]);
    let mut client = site.client();
    let keys: [&[u8]; 2] = [b"j", b"k"];
    for (line, later, is_current) in [
        ("SET other 1", 0, true),
        ("JSON.SET j $ 1", 0, false),
        ("JSON.SET k $.a 2", 0, false),
        ("RENAME k other", 0, false),
        ("PERSIST k", 0, false),
        ("FLUSHDB", 0, false),
        ("PING", u64::MAX - 1, false),
    ] {
        client.ok(&["JSON.SET", "k", "$", "{}"]);
        client.call_line("EXPIRE k 1000");
        let database = site.database(StoredDatabase(0));
        let locked = database.lock_keys(keys.into_iter(), 0).unwrap();
        let version = locked.detach(&keys).unwrap().read(|_| {}).unwrap();
        client.call_line(line);
        let locked = database.lock_keys(keys.into_iter(), later).unwrap();
        assert_eq!(locked.is_at(&keys, &version).unwrap(), is_current, "{line}");
    }
}

#[test]
fn a_long_write_leaves_its_thread_to_other_clients() {
    let site = Site::start(&["--io-threads", "1"]);
    let mut writer = site.client();
    let mut other = site.client();
    let text = document(300 << 10);
    other.ok(&["SET", "other", "1"]);
    let database = site.database(StoredDatabase(0));
    // The lock makes the command last for as long as the test needs.
    let locked = database.lock_one(b"k", 0).unwrap();
    writer.ask(&["JSON.SET", "k", "$", &text]);
    until("has begun", || {
        other.text(&["CLIENT", "LIST"]).contains("cmd=json.set")
    });
    drop(locked);
    assert_eq!(writer.reply_bytes(), b"+OK\r\n");
    assert_eq!(other.text(&["JSON.GET", "k"]), text);
}

#[test]
fn long_commands_on_several_keys_leave_their_thread_to_other_clients() {
    let site = Site::start(&["--io-threads", "1"]);
    let mut client = site.client();
    let mut other = site.client();
    let text = document(MIB);
    // The stripe of the small document comes first, so no thread holds the other one while it waits.
    let mut keys = ["j", "k"];
    keys.sort_by_key(|key| stripe_of(hash_key(key.as_bytes())));
    let [small, large] = keys;
    other.ok(&["SET", "other", "1"]);
    let database = site.database(StoredDatabase(0));
    let mut run_beside_other = |args: &[&str]| {
        let locked = database.lock_one(small.as_bytes(), 0).unwrap();
        client.ask(args);
        let shown = format!("cmd={}", args[0]);
        until("has begun", || {
            other.text(&["CLIENT", "LIST"]).contains(&shown)
        });
        drop(locked);
        String::from_utf8(client.reply_bytes()).unwrap()
    };
    let written = run_beside_other(&["json.mset", small, "$", "7", large, "$", &text]);
    assert_eq!(written, "+OK\r\n");
    let read = run_beside_other(&["json.mget", large, small, "missing", "."]);
    let length = text.len();
    let expected = format!("*3\r\n${length}\r\n{text}\r\n$1\r\n7\r\n$-1\r\n");
    assert_eq!(read, expected);
}

#[test]
fn a_long_write_to_several_keys_changes_none_if_one_has_another_type() {
    let site = Site::start(&[]);
    let mut client = site.client();
    let text = document(300 << 10);
    client.ok(&["SET", "j", "1"]);
    let refused = client.call_bytes(&["JSON.MSET", "k", "$", &text, "j", "$", "2"]);
    assert_eq!(refused.first(), Some(&b'-'));
    assert_eq!(client.call_bytes(&["EXISTS", "k"]), b":0\r\n");
    assert_eq!(client.text(&["GET", "j"]), "1");
}
