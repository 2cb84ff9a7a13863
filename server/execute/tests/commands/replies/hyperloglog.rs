//! Tests of HyperLogLogs.

use crate::site::{Site, shown};

#[test]
fn counts_are_those_of_redis() {
    let mut site = Site::new();
    let ask = |site: &mut Site, line: &str| shown(&site.run(line));
    assert_eq!(ask(&mut site, "PFADD h"), ":1");
    assert_eq!(ask(&mut site, "PFCOUNT h"), ":0");
    assert_eq!(ask(&mut site, "PFADD h a b c"), ":1");
    assert_eq!(ask(&mut site, "PFADD h a b c"), ":0");
    assert_eq!(ask(&mut site, "PFCOUNT h"), ":3");
    for number in 0..2000 {
        site.run(&format!("PFADD many {number}"));
    }
    assert_eq!(ask(&mut site, "PFDEBUG ENCODING many"), "+dense");
    assert_eq!(ask(&mut site, "PFMERGE all h many"), "+OK");
    assert_eq!(
        ask(&mut site, "PFCOUNT all"),
        ask(&mut site, "PFCOUNT h many")
    );
}

#[test]
fn values_that_are_not_hyperloglogs_are_refused() {
    let mut site = Site::new();
    site.run("SET s text");
    site.run("RPUSH l x");
    site.run("PFADD h a b c");
    site.run("APPEND h hello");
    site.check(&[
        (
            "PFADD s a",
            "-WRONGTYPE Key is not a valid HyperLogLog string value.",
        ),
        (
            "PFCOUNT l",
            "-WRONGTYPE Operation against a key holding the wrong kind of value",
        ),
        ("PFCOUNT h", "-INVALIDOBJ Corrupted HLL object detected"),
        (
            "PFDEBUG GETREG none",
            "-ERR The specified key does not exist",
        ),
    ]);
}
