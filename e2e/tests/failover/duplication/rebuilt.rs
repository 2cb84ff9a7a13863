//! A cluster loses all its disks, and starts again from its manifest while the other one is out of reach.

use anyhow::{Result, ensure};
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Story};

use super::Site;
use crate::support::HEAL_TIMEOUT;

const LOCK: [&str; 4] = ["SET", "balance", "0", "NX"];

/// Waits until an endpoint refuses clients for this reason, and checks that it grants no lock meanwhile.
fn wait_for_refusal(at: Instance, reason: &str) -> Result<()> {
    wait_for("a refusal", HEAL_TIMEOUT, || {
        let granted = at.ask::<Option<String>>(&LOCK);
        assert!(granted.is_err(), "{granted:?}");
        at.refuses(&["PING"], reason).map(Some)
    })
}

#[test]
#[ignore = "long"]
fn a_rebuilt_cluster_gets_no_clients_until_it_is_filled() -> Result<()> {
    let _story = Story::begin();
    let (bj, mut tj) = (Site::pair(0), Site::pair(0));
    let line = bj.line();
    bj.rw.ask::<()>(&["SET", "balance", "500"])?;
    bj.invite(&tj, &line, "");
    tj.wait_for("Streaming");

    tj.local.stop()?;
    line.cut();
    tj.local.start_runtime(true)?;
    wait_for_refusal(tj.rw, "first copy")?;
    tj.local.stop()?;
    tj.local.start_runtime(false)?;
    wait_for_refusal(tj.rw, "first copy")?;
    ensure!(!tj.local.report()?.is("Ready"));

    line.heal();
    let first: Option<String> = wait_for("an answer", HEAL_TIMEOUT, || tj.rw.ask(&LOCK).map(Some))?;
    assert_eq!(first, None);
    tj.local.wait_until_ready()?;
    assert_eq!(tj.rw.ask::<u32>(&["GET", "balance"])?, 500);
    Ok(())
}
