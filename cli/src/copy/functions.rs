//! Copies the libraries of functions. That happens at the end, so that no earlier version of the copy's own is in the
//! way.

use anyhow::Result;
use tandem_operator_core::view;

use crate::exchange::errors;
use crate::keyspace::remote::Remote;
use crate::libraries::{LIST, in_reply};

/// Loads the libraries that the target lacks, and with `replaces` also those that it has with other code.
pub(super) async fn copy_functions(
    sources: &mut [Remote],
    target: &mut Remote,
    replaces: bool,
) -> Result<()> {
    for source in sources {
        for (name, code) in in_reply(&source.call(&LIST).await?).unwrap_or_default() {
            let lists = target.call_each(&LIST.map(str::as_bytes)).await?;
            let present: Vec<_> = lists.iter().map(|it| in_reply(it)?.remove(&name)).collect();
            let is_taken = present.iter().flatten().any(|it| *it != code);
            if present.iter().all(|it| it.as_ref() == Some(&code)) || (is_taken && !replaces) {
                continue;
            }
            let mut command: Vec<&[u8]> = vec![b"FUNCTION", b"LOAD"];
            // A target that refuses the list may have any version.
            if replaces || errors(&lists).next().is_none() {
                command.push(b"REPLACE");
            }
            command.push(&code);
            let (replies, name) = (target.call_each(&command).await?, name.escape_ascii());
            view::put(&match errors(&replies).next() {
                Some(refusal) => format!("not copied: library {name}: {refusal}\n"),
                None => format!("copied the library {name}\n"),
            });
        }
    }
    Ok(())
}
