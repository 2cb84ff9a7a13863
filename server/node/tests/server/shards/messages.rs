//! `PUBLISH` across shards.

use super::commands::replica_of;
use super::{Cluster, words};
use crate::support::{Site, until};

#[test]
fn a_message_reaches_every_instance_once_and_in_order_while_a_shard_is_down() {
    let [one, two, mut down] = ["1", "2", "3"].map(|id| Site::start(&words(id)));
    Cluster::new(&[&one, &two, &down]);
    let replica = replica_of(&two);
    down.end();
    let sites = [&one, &two, &replica];
    let mut subscribers = sites.map(Site::client);
    for client in &mut subscribers {
        client.line("SUBSCRIBE news");
    }
    for site in sites {
        let mut publisher = site.client();
        for number in 0..100 {
            assert_eq!(publisher.line(&format!("PUBLISH news {number}")), "1");
        }
        publisher.expect(&[
            ("MULTI", "OK"),
            ("PUBLISH news 100", "QUEUED"),
            ("EXEC", "[1]"),
        ]);
        for client in &mut subscribers {
            for number in 0..=100 {
                assert_eq!(client.next_line(), format!("[message news {number}]"));
            }
        }
    }
    down.begin();
    let mut late = down.client();
    late.line("SUBSCRIBE late");
    late.socket().set_nonblocking(true).unwrap();
    until("the shard gets messages again", || {
        one.client().line("PUBLISH late x");
        late.socket().peek(&mut [0]).is_ok()
    });
    let foreign = one.client().line("TANDEM SHARDS PUBLISH other news x");
    assert!(
        foreign.contains("not a primary of that cluster"),
        "{foreign}"
    );
}

#[test]
fn another_shard_hears_of_a_write_only_when_a_majority_has_it() {
    let [primary, _second, _third] = crate::quorum::group(&words("1"));
    let other = Site::start(&words("2"));
    Cluster::new(&[&primary, &other]);
    let mut subscriber = other.client();
    subscriber.line("SUBSCRIBE news");
    crate::quorum::write_alone(&primary, "SET {b}order paid\r\nPUBLISH news paid");
    other.client().line("PUBLISH news meanwhile");
    assert_eq!(subscriber.next_line(), "[message news meanwhile]");
    primary.client().ok(&["DEBUG", "CUT-LINKS", "1"]);
    assert_eq!(subscriber.next_line(), "[message news paid]");
}
