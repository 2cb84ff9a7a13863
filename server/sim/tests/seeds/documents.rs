//! Checks that no merge has mixed two records of a JSON array (merge-model.md, rule 22).
//!
//! The workload writes each record with one member, and changes only that member. A record with several has therefore
//! received a write to another.

use crate::commands;
use crate::failure::Failure;
use serde_json::Value as Json;
use std::sync::Arc;
use tandem_execute::{Env, Style, execute};
use tandem_merge::stamp::ms_of;
use tandem_merge::{Concurrency, Stamp};
use tandem_proto::value::decode;
use tandem_proto::{Protocol, Reply, command};
use tandem_store::Database;

/// Reads every document of a database as a client does.
pub(crate) fn check(database: &Arc<Database>, now: Stamp) -> Result<(), Failure> {
    let spec = command::lookup(b"JSON.GET").expect("a command");
    for key in commands::keys() {
        let args = [&b"JSON.GET"[..], key.as_bytes()];
        let mut output = Vec::new();
        let reply = &mut Reply::new(&mut output, Protocol::Resp2);
        let locked = database.lock_one(key.as_bytes(), now)?;
        let env = &mut Env {
            now: locked.now(),
            wall_ms: ms_of(now),
            concurrency: Concurrency::Always,
            writer: 1,
            style: Style::USUAL,
            random: &mut || 0,
        };
        locked.read(|view| {
            execute(spec, &args, &mut view.draft(), env, reply);
        })?;
        let value = decode(&output).expect("a reply").expect("all of it").0;
        if let Some(text) = value.as_bytes()
            && !serde_json::from_slice::<Json>(text).is_ok_and(|it| is_unmixed(&it))
        {
            return Err(Failure::new(
                "mixed document",
                format!("{key}: {}", text.escape_ascii()),
            ));
        }
    }
    Ok(())
}

fn is_unmixed(value: &Json) -> bool {
    let has_one_member = |element: &Json| element.as_object().is_none_or(|it| it.len() <= 1);
    match value {
        Json::Array(elements) => elements
            .iter()
            .all(|it| has_one_member(it) && is_unmixed(it)),
        Json::Object(members) => members.values().all(is_unmixed),
        _ => true,
    }
}
