//! Client-side caching: every kind of change invalidates, and no invalidation is lost.

use super::support::{Client, Site, pair, primary_with_replica, until};
use tandem_support::reference::Redis;

fn tracking(site: &Site, options: &str) -> Client {
    let mut client = site.client();
    client.line("HELLO 3");
    client.expect(&[(&format!("CLIENT TRACKING ON {options}"), "OK")]);
    client
}

/// Returns the messages that arrive before the reply to a new request.
fn messages(client: &mut Client) -> Vec<String> {
    client.ask(&["PING"]);
    let lines = std::iter::repeat_with(|| client.next_line());
    lines.take_while(|line| line != "PONG").collect()
}

#[test]
#[ignore = "needs redis-server"]
fn replies_and_invalidations_are_those_of_redis() {
    let redis = Redis::start();
    let site = Site::start(&[]);
    let mut clients = [site.client(), Client::connect(redis.port)];
    for client in &mut clients {
        client.line("HELLO 3");
    }
    let lines = "CLIENT CACHING YES; CLIENT TRACKING x; CLIENT TRACKING ON PREFIX a; \
        CLIENT TRACKING ON REDIRECT 999; CLIENT TRACKING ON OPTIN OPTOUT; CLIENT GETREDIR; \
        CLIENT TRACKING ON; CLIENT TRACKING ON BCAST; MGET a b; INCR a; INCR a; DEL b; GET a; \
        GET b; MSET b 1 a 1; GET a; \
        EXPIRE a 99; GET a; RENAME a c; RENAME c b; GET b; MOVE b 1; FLUSHDB; \
        CLIENT TRACKING ON OPTIN; CLIENT TRACKING ON OPTOUT; CLIENT CACHING NO; GET a; INCR a; \
        CLIENT CACHING YES; CLIENT TRACKINGINFO; MULTI; GET a; GET b; EXEC; GET c; INCR b; INCR c; \
        INCR a; CLIENT TRACKING OFF; CLIENT TRACKING ON OPTOUT; CLIENT CACHING NO; GET a; GET b; \
        MSET a 1 b 1; CLIENT TRACKING OFF; CLIENT TRACKING ON BCAST PREFIX ab PREFIX a; \
        CLIENT TRACKING ON BCAST PREFIX a; CLIENT TRACKING ON BCAST PREFIX ab; CLIENT TRACKINGINFO; \
        MSET a1 1 a2 1 b 1; CLIENT TRACKING ON BCAST PREFIX b NOLOOP; INCR a; RESET; CLIENT GETREDIR";
    for line in lines.split("; ") {
        let [ours, theirs] = clients.each_mut().map(|client| {
            let mut received = vec![client.line(line)];
            while received[received.len() - 1].starts_with("[invalidate") {
                received.push(client.next_line());
            }
            received
        });
        assert_eq!(ours, theirs, "{line}");
    }
}

#[test]
fn a_replica_invalidates_after_writes_flushes_and_full_resyncs() {
    let (primary, replica) = primary_with_replica(&[]);
    let (mut writer, mut reader) = (primary.client(), tracking(&replica, ""));
    reader.ok(&["SELECT", "3"]);
    writer.ok(&["SELECT", "3"]);
    for (line, keys) in [("HSET k f v", "[k]"), ("DEL k", "[k]"), ("FLUSHDB", "nil")] {
        reader.line("EXISTS k");
        writer.line(line);
        assert_eq!(reader.next_line(), format!("[invalidate {keys}]"));
    }
    let other = Site::start(&[]);
    other.client().ok(&["SET", "k", "discarded"]);
    let mut reader = tracking(&other, "");
    reader.line("GET k");
    other
        .client()
        .ok(&["REPLICAOF", "127.0.0.1", &primary.port_text(), "FORCE"]);
    assert_eq!(reader.next_line(), "[invalidate nil]");
}

#[test]
fn an_expired_key_is_invalidated_although_it_is_kept_for_an_absent_master() {
    let (one, mut two) = pair(&[]);
    let mut client = tracking(&one, "BCAST NOLOOP");
    two.client().ok(&["SET", "k", "v"]);
    assert_eq!(client.next_line(), "[invalidate [k]]");
    two.end();
    client.expect(&[("PEXPIRE k 50", "1")]);
    assert_eq!(client.next_line(), "[invalidate [k]]");
    client.expect(&[("GET k", "nil")]);
}

#[test]
fn a_hash_is_invalidated_although_its_expired_field_is_kept_for_an_absent_master() {
    let (one, mut two) = pair(&[]);
    let mut client = tracking(&one, "BCAST NOLOOP");
    two.end();
    let reply = client.line("HSETEX k PX 50 FIELDS 1 f v");
    // On a slow machine, the field expires before the reply is sent.
    let mut lines = [reply, client.next_line()];
    lines.sort();
    assert_eq!(lines[1], "[invalidate [k]]");
}

#[test]
fn an_expired_field_is_invalidated_but_kept_while_a_replica_is_silent() {
    let primary = Site::start(&["--server-id", "1"]);
    let mut replica = primary.start_replica(&[]);
    let mut writer = primary.client();
    until("the primary has stored its replica", || {
        !primary.status().siblings.is_empty()
    });
    writer.line("HSETEX first PX 50 FIELDS 1 f v");
    until("the field is removed", || writer.line("DBSIZE") == "0");
    replica.end();
    let mut client = tracking(&primary, "BCAST NOLOOP");
    client.line("HSETEX k PX 1000 FIELDS 1 f v");
    client.next_line();
    writer.expect(&[("EXISTS k", "0"), ("DBSIZE", "1")]);
}

#[test]
fn noloop_omits_only_the_writes_of_the_client_itself() {
    let site = Site::start(&[]);
    let (mut client, mut other) = (tracking(&site, "NOLOOP"), site.client());
    let script = "redis.call('set','k',1) return redis.call('get','k')";
    client.call(&["EVAL", script, "0"]);
    client.expect(&[("LLEN target", "0")]);
    other.line("INCR k");
    assert_eq!(messages(&mut client), ["[invalidate [k]]"]);
    other.ask(&["BRPOPLPUSH", "source", "target", "0"]);
    site.wait_for_blocked(1);
    client.line("RPUSH source x");
    assert_eq!(messages(&mut client), ["[invalidate [target]]"]);
}

#[test]
fn evicted_keys_are_invalidated_and_a_broken_redirect_is_reported() {
    let site = Site::start(&["--tracking-table-max-keys", "2"]);
    let mut target = site.client();
    let id = target.line("CLIENT ID");
    target.line("SUBSCRIBE __redis__:invalidate");
    let mut client = tracking(&site, &format!("REDIRECT {id}"));
    client.line("MGET k1 k2 k3");
    assert!(
        target
            .next_line()
            .starts_with("[message __redis__:invalidate [k")
    );
    assert_eq!(
        client.info("stats", "tracking_total_keys").as_deref(),
        Some("2")
    );
    drop(target);
    until("the redirect is broken", || {
        client
            .line("CLIENT TRACKINGINFO")
            .contains("broken_redirect")
    });
    client.line("MSET k1 v k2 v");
    assert_eq!(
        messages(&mut client),
        [format!("[tracking-redir-broken {id}]")]
    );
}

#[test]
fn a_read_that_races_with_a_write_is_current_or_invalidated() {
    let site = Site::start(&[]);
    let (mut reader, mut writer) = (tracking(&site, ""), site.client());
    for round in 0..2000 {
        let key = round.to_string();
        reader.ask(&["GET", &key]);
        writer.ok(&["SET", &key, "new"]);
        let (value, later) = (reader.next_line(), messages(&mut reader));
        assert!(
            value == "new" || later == [format!("[invalidate [{key}]]")],
            "{value} {later:?}"
        );
    }
}

#[test]
fn invalidations_arrive_before_a_job_that_was_pushed_after_the_change() {
    let site = Site::start(&[]);
    let (mut consumer, mut producer) = (tracking(&site, ""), site.client());
    for _ in 0..50 {
        consumer.line("GET k");
        consumer.ask(&["BLPOP", "jobs", "0"]);
        site.wait_for_blocked(1);
        producer.expect(&[
            ("MULTI", "OK"),
            ("INCR k", "QUEUED"),
            ("LPUSH jobs job", "QUEUED"),
        ]);
        producer.line("EXEC");
        assert_eq!(consumer.next_line(), "[invalidate [k]]");
        assert_eq!(consumer.next_line(), "[jobs job]");
    }
}
