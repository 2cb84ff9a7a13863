//! A member leaves the data set, and its old volume is started later.

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::Story;
use tandem_e2e::story::load::Load;
use tandem_proto::ServerId;
use tandem_proto::status::Role;

use super::star::{HUB_ID, Star};
use crate::stage::{TIMEOUT, wait_for_role};

#[test]
fn a_removed_member_hands_over_and_does_not_come_back_with_its_data() -> Result<()> {
    let _story = Story::begin();
    let mut star = Star::start(3, &[])?;
    let last = Load::new("last", 0..1_000);
    last.write(star.member(2), 1)?;
    let hub = star.hub.instance();
    // The command contacts the member on its client port, which the proxies do not forward.
    let mut peers = vec!["TANDEM".to_owned(), "PEERS".to_owned()];
    for (id, member) in (1..).zip(&star.members) {
        peers.extend([
            "127.0.0.1".to_owned(),
            member.port().to_string(),
            id.to_string(),
        ]);
    }
    let peers: Vec<&str> = peers.iter().map(String::as_str).collect();
    hub.ask::<String>(&peers)?;
    star.wait_until_streaming()?;
    wait_for("the removal", TIMEOUT, || {
        hub.ask::<String>(&["TANDEM", "REMOVE", "3"]).map(Some)
    })?;
    for at in 0..2 {
        star.member(at).ask::<String>(&["TANDEM", "REMOVE", "3"])?;
        ensure!(star.member(at).status()?.members == [HUB_ID, 1, 2].map(ServerId));
    }
    last.check(hub, &[])?;

    // An administrator restarts the old volume, and adds it to the hub. The member remembers its former line,
    // over which it would learn of its removal before the write.
    star.cut(2);
    let mut gone = star.members.remove(2);
    gone.restart()?;
    let (hub_port, hub_id) = (hub.port.to_string(), HUB_ID.to_string());
    let old = gone.instance();
    old.ask::<String>(&["SLAVEOF", "NO", "ONE"])?;
    old.ask::<String>(&["SET", "late", "1"])?;
    old.ask::<String>(&["TANDEM", "PEERS", "127.0.0.1", &hub_port, &hub_id])?;
    wait_for_role(old, Role::Waiting)?;
    wait_for("the remedy in its log", TIMEOUT, || {
        Ok(gone.output().contains("empty data directory").then_some(()))
    })?;
    let late: Option<String> = hub.ask(&["GET", "late"])?;
    ensure!(late.is_none(), "the hub has accepted a late write");
    Ok(())
}
