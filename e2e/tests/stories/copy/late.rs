//! Copies of a consumer group that has yet to read late entries.

use anyhow::{Result, ensure};
use tandem_e2e::story::{Instance, Server, Story};
use tandem_support::reference::Redis;

use super::{Copying, compare, run_all};
use crate::duplication::site::ask;

const READ: &str = "XREADGROUP GROUP g c NOACK STREAMS s >";

/// Starts a server whose group has read the second and the fourth of five entries.
fn start_source() -> Result<Server> {
    let server = Server::start(&[])?;
    for id in 1..=5 {
        ask::<()>(server.instance(), &format!("XADD s {id} f v"))?;
    }
    let group = [
        "XGROUP CREATE s g 0",
        "XGROUP SETID s g 4 UNREAD 1 1 UNREAD 3 3",
    ];
    run_all(server.instance(), &group)?;
    Ok(server)
}

#[test]
fn a_group_gets_the_same_entries_from_a_copy() -> Result<()> {
    let _story = Story::begin();
    let servers = [start_source()?, Server::start(&[])?];
    let [source, target] = servers.each_ref().map(Server::instance);
    Copying::start(source, &servers[1], &["--no-follow"])?.ends_with(0, &["verified"])?;
    ensure!(ask::<redis::Value>(target, READ)? == ask::<redis::Value>(source, READ)?);
    Ok(())
}

#[test]
#[ignore = "needs redis-server"]
fn a_copy_to_redis_reports_a_rewound_group() -> Result<()> {
    let _story = Story::begin();
    let server = start_source()?;
    let redis = Redis::start_with(&[]);
    let source = server.instance();
    let target = Instance::at(redis.port);
    let copy = || Copying::start_in(server.directory(), source, target, &["--no-follow"]);
    copy()?.ends_with(3, &["rewound: s:", "can get entries twice"])?;
    ensure!(compare(source, target)?.0 != 0);
    ask::<()>(source, READ)?;
    copy()?.ends_with(0, &["verified"])
}
