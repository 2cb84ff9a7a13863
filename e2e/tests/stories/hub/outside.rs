//! A member in another network, which the hub cannot dial.

use anyhow::Result;
use tandem_e2e::story::ledger::Pace;
use tandem_e2e::story::{Story, Writers, wait_until_equal};

use super::star::Star;
use crate::duplication::site::{KEY, Site, ask, dial, line};
use crate::stage::EQUAL_TIMEOUT;

#[test]
fn a_member_that_can_only_dial_out_sends_and_receives() -> Result<()> {
    let story = Story::begin();
    let (port, line) = line()?;
    let mut star = Star::around(Star::hub(&[("duplication-port", &port)])?, 2, &[])?;
    for command in [
        "DUP CLUSTER shop",
        &format!("DUP REMOTE far KEY {KEY}"),
        "DUP ADD 0 far",
    ] {
        ask::<redis::Value>(star.hub.instance(), command)?;
    }
    let far = Site::start("far", 7, &[])?;
    far.run(&format!("DUP REMOTE shop KEY {KEY} {}", dial(&line)))?;
    far.run("DUP ADD 0 shop")?;
    far.wait_for_log()?;
    let members = [star.member(0), star.member(1), far.at()];
    let writers = Writers::start("load", &members, 3, Pace::default());
    writers.wait_for_more(500)?;
    star.hub.kill();
    star.hub.start_again()?;
    writers.wait_for_more(500)?;
    let ledger = writers.finish()?;
    let lag = wait_until_equal(&members, EQUAL_TIMEOUT)?;
    story.says(format_args!("equal after {} ms", lag.as_millis()));
    ledger.check_all(&members).map(drop)
}
