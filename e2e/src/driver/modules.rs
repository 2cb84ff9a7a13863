//! A JSON document and a Bloom filter that grow before each fault, and must have all of it afterwards.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::client::wait_for;
use crate::story::Instance;
use crate::story::instance::command;

const WRITE_LIMIT: Duration = Duration::from_secs(90);
/// Enough for both keys to be stored in pages after a few rounds.
const ITEMS: usize = 600;

fn items(round: usize) -> Vec<String> {
    (0..ITEMS).map(|item| format!("{round}-{item}")).collect()
}

/// Adds the items of a round. Repeating that changes nothing.
pub fn write(at: Instance, tag: &str, round: usize) -> Result<()> {
    let mut pipeline = redis::pipe();
    let patch = serde_json::json!({ format!("r{round}"): items(round) });
    pipeline
        .cmd("JSON.MERGE")
        .arg(format!("{tag}document"))
        .arg("$")
        .arg(patch.to_string());
    pipeline.cmd("BF.INSERT").arg(format!("{tag}filter"));
    pipeline
        .arg(&["CAPACITY", "500", "EXPANSION", "200", "ITEMS"])
        .arg(items(round));
    wait_for("a document and a filter", WRITE_LIMIT, || {
        Ok(Some(pipeline.exec(&mut at.connect()?)?))
    })
}

/// Fails unless an instance has the items of all rounds up to this one.
pub fn check(at: Instance, tag: &str, last_round: usize) -> Result<()> {
    let mut connection = at.connect()?;
    command(&["READONLY"]).exec(&mut connection).ok();
    for round in 0..=last_round {
        let get = command(&["JSON.GET", &format!("{tag}document"), &format!("r{round}")]);
        let text: String = get.query(&mut connection)?;
        ensure!(
            text == serde_json::to_string(&items(round))?,
            "{at} has {text} for round {round}"
        );
        let mut exist = command(&["BF.MEXISTS", &format!("{tag}filter")]);
        let found: Vec<bool> = exist.arg(items(round)).query(&mut connection)?;
        ensure!(
            found == [true; ITEMS],
            "the filter of {at} lacks items of round {round}"
        );
    }
    Ok(())
}
