//! Three real Sentinels manage a primary and two replicas.

use std::process::Command;

use anyhow::Result;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::{ScratchDirectory, ServerProcess};
use tandem_e2e::story::{Instance, Server, Story, ports, wait_until_equal};

use crate::stage::{EQUAL_TIMEOUT, replica_of, wait_for_value};

/// Starts a Sentinel. `TANDEM_SENTINEL` names another program than `redis-server`.
fn sentinel(directory: &ScratchDirectory, primary: u16) -> Result<(Instance, ServerProcess)> {
    let port = ports::free()?;
    let file = directory.path().join(format!("{port}.conf"));
    let settings = [
        format!("port {port}\nbind 127.0.0.1\nsentinel monitor main 127.0.0.1 {primary} 2"),
        "sentinel down-after-milliseconds main 2000\nsentinel failover-timeout main 8000\n".into(),
    ];
    std::fs::write(&file, settings.join("\n"))?;
    let program = std::env::var_os("TANDEM_SENTINEL").unwrap_or("redis-server".into());
    let mut command = Command::new(program);
    command.arg(&file).arg("--sentinel");
    let process = ServerProcess::spawn(&mut command, &file.with_extension("log"))?;
    Ok((Instance::at(port), process))
}

#[test]
#[ignore = "needs redis-server"]
fn sentinels_promote_a_replica_and_the_old_primary_follows_it() -> Result<()> {
    let _story = Story::begin();
    let directory = ScratchDirectory::new(None)?;
    let mut old = Server::start(&[("server-id", "1")])?;
    let replicas = [replica_of(old.port(), &[])?, replica_of(old.port(), &[])?];
    let sentinels = (0..3).map(|_| sentinel(&directory, old.port()));
    let sentinels = sentinels.collect::<Result<Vec<_>>>()?;
    for (sentinel, _) in &sentinels {
        wait_for("the discovery of all processes", EQUAL_TIMEOUT, || {
            let info: String = sentinel.ask(&["INFO", "sentinel"])?;
            Ok(info.contains("slaves=2,sentinels=3").then_some(()))
        })?;
    }
    old.instance().ask::<()>(&["SET", "before", "1"])?;
    for replica in &replicas {
        wait_for_value(replica.instance(), "before", "1")?;
    }

    old.kill();
    let new = wait_for("a new primary", EQUAL_TIMEOUT, || {
        let question = ["SENTINEL", "get-master-addr-by-name", "main"];
        let (_, port): (String, u16) = sentinels[0].0.ask(&question)?;
        Ok((port != old.port()).then_some(Instance::at(port)))
    })?;
    new.ask::<()>(&["SET", "after", "1"])?;
    old.start_again()?;
    let all = [&old, &replicas[0], &replicas[1]].map(Server::instance);
    wait_until_equal(&all, EQUAL_TIMEOUT)?;
    for instance in all {
        wait_for_value(instance, "before", "1")?;
        wait_for_value(instance, "after", "1")?;
    }
    Ok(())
}
