//! The port for Sentinel clients.

use super::rw::{open, route, rw_port};
use super::support::{Client, Site, free_port, until, wait_for_replica};
use std::collections::BTreeMap;
use tandem_proto::status::quorum::Charter;
use tandem_proto::value::Value;
use tandem_support::ports;
use tandem_support::reference::Redis;

const QUESTION: &str = "SENTINEL get-master-addr-by-name mymaster";

/// A server and its Sentinel port.
struct Watched {
    site: Site,
    port: u16,
}

impl Watched {
    fn start(words: &[&str]) -> Self {
        let mut watched = Self::prepare(words);
        watched.site.begin();
        watched
    }

    fn prepare(words: &[&str]) -> Self {
        let port = free_port();
        let own = ["--server-id", "1", "--sentinel-port", &port.to_string()];
        let site = Site::prepare(&[&own, words].concat());
        Self { site, port }
    }

    fn client(&self) -> Client {
        Client::connect(self.port)
    }

    fn follow(&self, primary: &Self) {
        self.site.follow(&primary.site);
        wait_for_replica(&primary.site, &self.site);
    }

    fn wait_until_it_names(&self, port: Option<u16>) {
        let expected = port.map_or("nil".to_owned(), |port| format!("[127.0.0.1 {port}]"));
        until(&format!("the master is {expected}"), || {
            self.client().line(QUESTION) == expected
        });
    }

    fn subscriber(&self) -> Client {
        let mut client = self.client();
        client.expect(&[("SUBSCRIBE +switch-master", "[subscribe +switch-master 1]")]);
        client
    }
}

/// Starts a primary and its replicas, and waits until the primary has stored their addresses.
fn group<const N: usize>(words: &[&str]) -> [Watched; N] {
    let all = [(); N].map(|()| Watched::start(words));
    for replica in &all[1..] {
        replica.follow(&all[0]);
    }
    until("the primary knows its replicas", || {
        all[0].site.status().siblings.len() == N - 1
    });
    all
}

fn switch(from: u16, to: u16) -> String {
    format!("[message +switch-master mymaster 127.0.0.1 {from} 127.0.0.1 {to}]")
}

/// Returns the fields of each entry of a list in RESP2.
fn entries(client: &mut Client, question: &str) -> Vec<BTreeMap<String, String>> {
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    let fields = |entry: &Value| {
        let pairs = entry.as_elements().expect("fields").chunks(2);
        pairs.map(|pair| (text(&pair[0]), text(&pair[1]))).collect()
    };
    let list = client.call_line(question);
    let list = list.as_elements().expect("a list");
    list.iter().map(fields).collect()
}

#[test]
fn every_instance_names_the_primary_and_all_replicas() {
    let all = group::<3>(&["--replica-priority", "7"]);
    for instance in &all {
        instance.wait_until_it_names(Some(all[0].site.port));
        let mut client = instance.client();
        until("both replicas are listed", || {
            let listed = entries(&mut client, "SENTINEL replicas mymaster");
            all[1..].iter().all(|replica| {
                let port = replica.site.port_text();
                let mut own = listed.iter().filter(|it| it["port"] == port);
                own.any(|it| it["flags"] == "slave" && it["slave-priority"] == "7")
            })
        });
        let masters = entries(&mut client, "SENTINEL masters");
        assert_eq!(masters[0]["num-slaves"], "2");
    }
}

#[test]
fn a_failed_instance_is_flagged_and_counted_until_it_is_removed() {
    let [primary, mut failing, mut last] = group(&[]);
    let mut client = primary.client();
    let flags = |client: &mut Client, what: &str, port: u16| {
        let all = entries(client, &format!("SENTINEL {what} mymaster"));
        let found = all.iter().find(|it| it["port"] == port.to_string());
        found.map(|it| (it["flags"].clone(), it.contains_key("s-down-time")))
    };
    until("the others are listed", || {
        [failing.port, last.port].map(|port| flags(&mut client, "sentinels", port))
            == [(); 2].map(|()| Some(("sentinel".to_owned(), false)))
    });
    assert!(
        client
            .line("SENTINEL CKQUORUM mymaster")
            .starts_with("OK 3 usable")
    );
    let id = last.site.status().instance_id;

    failing.site.end();
    until("it is down", || {
        flags(&mut client, "replicas", failing.site.port)
            == Some(("s_down,slave,disconnected".into(), true))
            && flags(&mut client, "sentinels", failing.port)
                == Some(("s_down,sentinel,disconnected".into(), true))
    });
    let master = entries(&mut client, "SENTINEL masters").remove(0);
    assert_eq!(
        (&*master["num-slaves"], &*master["num-other-sentinels"]),
        ("2", "2")
    );
    last.site.end();
    until("there is no quorum", || {
        client
            .line("SENTINEL CKQUORUM mymaster")
            .starts_with("NOQUORUM 1 usable")
    });

    primary.site.client().ok(&["TANDEM", "INSTANCES", &id]);
    until("it is gone", || {
        flags(&mut client, "sentinels", failing.port).is_none()
    });
    assert!(flags(&mut client, "sentinels", last.port).is_some());
}

#[test]
fn replicas_still_know_each_other_without_their_primary() {
    let [mut primary, mut one, other] = group(&[]);
    let mut client = one.client();
    let mut counts = |usable: &str| {
        client
            .line("SENTINEL CKQUORUM mymaster")
            .starts_with(usable)
    };
    until("all are known", || counts("OK 3 usable"));
    primary.site.end();
    one.wait_until_it_names(None);
    until("two are left", || counts("OK 2 usable"));
    drop(other);
    until("one is left", || counts("NOQUORUM 1 usable"));
    one.site.restart();
    until("it still misses the others", || {
        one.client()
            .line("SENTINEL CKQUORUM mymaster")
            .starts_with("NOQUORUM 1 usable")
    });
}

#[test]
fn external_clients_need_the_password_and_get_the_external_addresses() {
    let words = ["--requirepass", "secret", "--masterauth", "secret"];
    let all = ["a.example", "b.example"].map(|host| {
        // Room for the ports of both sides.
        let base = ports::free_base().unwrap();
        let mut site = Site::prepare(&words);
        site.port = base;
        site.configure(&[
            "--server-id",
            "1",
            "--sentinel-port",
            &(base + 2).to_string(),
        ]);
        site.configure(&[
            "--external-port-offset",
            "1",
            "--external-address",
            &format!("{host} 1 2 3"),
        ]);
        site.begin();
        site
    });
    let login = |port| Client::log_in(port, "secret");
    login(all[1].port + 1).ok(&["REPLICAOF", "127.0.0.1", &all[0].port_text()]);
    let refusal = "NOAUTH Authentication required.";
    Client::connect(all[1].port + 3).expect(&[
        (QUESTION, refusal),
        ("HELLO 3", refusal),
        ("SUBSCRIBE a", refusal),
    ]);
    until("the master is known", || {
        login(all[1].port + 3).line(QUESTION) == "[a.example 1]"
    });
    let mut outside = login(all[1].port + 3);
    let mut first = |what: &str, fields: [&str; 2]| {
        let entry = entries(&mut outside, &format!("SENTINEL {what} mymaster")).remove(0);
        fields.map(|field| entry[field].clone()).join(":")
    };
    assert_eq!(first("replicas", ["ip", "port"]), "b.example:1");
    assert_eq!(
        first("replicas", ["master-host", "master-port"]),
        "a.example:1"
    );
    assert_eq!(first("sentinels", ["ip", "port"]), "a.example:3");
    let inside = format!("[127.0.0.1 {}]", all[0].port);
    Client::connect(all[1].port + 2).expect(&[(QUESTION, &inside)]);
}

#[test]
fn a_dead_primary_is_not_named_and_its_successor_is_announced() {
    let [mut old, new] = group(&[]);
    new.wait_until_it_names(Some(old.site.port));
    let mut subscriber = new.subscriber();
    old.site.end();
    new.wait_until_it_names(None);
    let mut asking = new.client();
    asking.expect(&[("SENTINEL masters", "[]")]);
    assert_eq!(asking.next_reply(), None, "the client looks elsewhere");
    assert_eq!(subscriber.next_reply(), None, "so does the subscriber");

    let mut subscriber = new.subscriber();
    new.site.client().ok(&["REPLICAOF", "NO", "ONE"]);
    let port = new.site.port;
    assert_eq!(subscriber.next_line(), switch(old.site.port, port));
    let mut late = new.client();
    late.expect(&[("PSUBSCRIBE *", "[psubscribe * 1]")]);
    let reset = format!("[pmessage * +reset-master master mymaster 127.0.0.1 {port}]");
    assert_eq!(late.next_line(), reset);

    old.site.begin();
    let first = old.client().line(QUESTION);
    assert!(!first.contains(&old.site.port_text()), "{first}");
    old.wait_until_it_names(Some(port));
}

#[test]
fn a_deposed_primary_that_was_not_told_names_its_successor() {
    let [old, new] = group(&[]);
    old.wait_until_it_names(Some(old.site.port));
    let mut subscriber = old.subscriber();
    new.site.client().ok(&["REPLICAOF", "NO", "ONE"]);
    assert_eq!(subscriber.next_line(), switch(old.site.port, new.site.port));
}

#[test]
fn with_an_operator_the_master_is_the_open_port_of_the_holder() {
    let [primary, mut replica] = group(&["--rw-port", "auto"]);
    let port = rw_port(&primary.site);
    let set = route("SET", 1, &primary.site);
    primary.site.client().expect(&[(&set, "OK")]);
    replica.client().expect(&[(QUESTION, "nil")]);
    open(&primary.site, 1);
    replica.wait_until_it_names(Some(port));
    primary.wait_until_it_names(Some(port));

    let replicas = entries(&mut replica.client(), "SENTINEL replicas mymaster");
    assert_eq!(replicas[0]["master-port"], port.to_string());

    // Cut off from all others, it may have been replaced, unless the operator reaches it.
    replica.site.end();
    primary.wait_until_it_names(None);
    until("a probed primary names itself", || {
        primary
            .site
            .client()
            .text(&["TANDEM", "STATUS", "PROBE", "5000"]);
        primary.client().line(QUESTION) != "nil"
    });
}

/// Starts three voters. The first is the primary.
fn quorum(words: &[&str]) -> [Watched; 3] {
    let mut all = [(); 3].map(|()| Watched::prepare(words));
    let voters = all
        .each_ref()
        .map(|it| format!("127.0.0.1:{}", it.site.port));
    for (at, Watched { site, .. }) in all.iter_mut().enumerate() {
        site.configure(&["--sync-voters", &voters.join(" ")]);
        if at > 0 {
            site.configure(&["--replicaof", &voters[0]]);
        }
        site.begin();
    }
    all
}

#[test]
fn subscribers_learn_of_an_election_with_and_without_an_rw_port() {
    for setting in ["0", "auto"] {
        let [primary, others @ ..] = quorum(&["--rw-port", setting, "--election-timeout", "5000"]);
        let port_of = |it: &Watched| it.site.status().rw.map_or(it.site.port, |rw| rw.port);
        until("the voters can elect", || {
            let status = primary.site.status();
            status.charter().is_some_and(Charter::is_binding)
                && status
                    .leader()
                    .is_some_and(|it| it.is_settled && it.in_sync.len() == 3)
        });
        let from = port_of(&primary);
        let subscribers = others.each_ref().map(|other| {
            other.wait_until_it_names(Some(from));
            other.subscriber()
        });

        drop(primary);
        let winner = || others.iter().find(|it| it.site.status().writable);
        until("a voter is elected", || winner().is_some());
        let to = port_of(winner().expect("a primary"));
        for mut subscriber in subscribers {
            assert_eq!(subscriber.next_line(), switch(from, to));
        }
    }
}

#[test]
fn a_primary_that_has_lost_its_quorum_is_not_named() {
    let [primary, replicas @ ..] = quorum(&["--quorum-timeout", "1500", "--election-timeout", "0"]);
    replicas[1].wait_until_it_names(Some(primary.site.port));
    primary.wait_until_it_names(Some(primary.site.port));
    drop(replicas);
    primary.wait_until_it_names(None);
}

#[test]
fn a_password_is_optional_but_checked() {
    let instance = Watched::start(&["--requirepass", "secret", "--sentinel-master-name", "shop"]);
    let wrong = "WRONGPASS invalid username-password pair or user is disabled.";
    let address = format!("[127.0.0.1 {}]", instance.site.port);
    instance.client().expect(&[
        ("SENTINEL get-master-addr-by-name shop", &address),
        (QUESTION, "nil"),
        ("AUTH guess", wrong),
        ("HELLO 3 AUTH default guess", wrong),
        ("AUTH secret", "OK"),
        (
            "GET k",
            "ERR unknown command 'GET', with args beginning with: 'k' ",
        ),
    ]);
}

#[test]
fn clients_have_the_limits_of_unauthenticated_ones() {
    let instance = Watched::start(&["--maxclients", "8"]);
    for (request, what) in [("*65\r\n", "multibulk"), ("*1\r\n$2049\r\n", "bulk")] {
        let mut client = instance.client();
        client.send(request.as_bytes());
        let expected = format!("ERR Protocol error: unauthenticated {what} length");
        assert_eq!((client.next_line(), client.next_reply()), (expected, None));
    }
    let mut oldest = instance.client();
    let replies: Vec<String> = (0..65)
        .map(|n| oldest.line(&format!("SUBSCRIBE c{n}")))
        .collect();
    assert_eq!(replies[63], "[subscribe c63 64]");
    assert!(
        replies[64].contains("allows 64 subscriptions"),
        "{replies:?}"
    );
    let [_second, mut third] = [instance.subscriber(), instance.client()];
    third.expect(&[("PING", "PONG")]);
    assert_eq!(oldest.next_reply(), None);
}

#[test]
#[ignore = "needs redis-server"]
fn replies_are_those_of_a_real_sentinel() {
    let [primary, _replica] = group(&[]);
    let file = primary.site.directory().with_file_name("sentinel.conf");
    let monitor = format!(
        "sentinel monitor mymaster 127.0.0.1 {} 1\n",
        primary.site.port
    );
    std::fs::write(&file, monitor).unwrap();
    let sentinel = Redis::start_sentinel(&file);
    let (mut real, mut own) = (Client::connect(sentinel.port), primary.client());
    for question in [
        "SENTINEL replicas mymaster",
        "SENTINEL slaves mymaster",
        "SENTINEL masters",
    ] {
        until(&format!("equal fields in {question}"), || {
            let (real, own) = (entries(&mut real, question), entries(&mut own, question));
            let differing = ["runid", "config-epoch", "num-other-sentinels", "quorum"];
            let is_shared = |name: &str| !differing.contains(&name);
            let mut fields = own.iter().flatten().filter(|(name, _)| is_shared(name));
            (real.len(), own.len()) == (1, 1)
                && fields.all(|(name, value)| real[0].get(name) == Some(value))
        });
    }
    let lines = [
        QUESTION,
        "SENTINEL get-master-addr-by-name other",
        "SENTINEL ckquorum other",
        "SENTINEL master other",
        "SENTINEL replicas other",
        "SENTINEL master",
        "SENTINEL",
        "ROLE",
        "PING a",
        "PING a b",
        "AUTH x",
        "AUTH default x",
        "AUTH nobody x",
        "HELLO 4",
        "CLIENT SETNAME n",
        "CLIENT GETNAME",
        "CLIENT TRACKING ON OPTIN",
        "SET k v",
        "UNSUBSCRIBE",
        "SUBSCRIBE a",
        "PSUBSCRIBE b*",
        "PING",
        "ROLE",
        "PUNSUBSCRIBE",
        "UNSUBSCRIBE a",
    ];
    for protocol in ["2", "3"] {
        let greetings = [&mut real, &mut own].map(|it| it.line(&format!("HELLO {protocol}")));
        assert!(
            greetings
                .iter()
                .all(|it| it.ends_with("mode sentinel modules []]")),
            "{greetings:?}"
        );
        for line in lines {
            let words: Vec<&str> = line.split(' ').collect();
            let [real, own] =
                [&mut real, &mut own].map(|it| it.call_bytes(&words).escape_ascii().to_string());
            assert_eq!(own, real, "{line} in RESP{protocol}");
        }
    }
}
