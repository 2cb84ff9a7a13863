//! `JSON.MSET`. As in Redis, it resolves all paths to names and indexes before it writes the first value.

use super::changes::Changes;
use super::document::Document;
use super::edit::Edit;
use super::failure::{Failure, Result};
use super::matches::{find_again, outermost};
use super::packed::Packed;
use super::path::Path;
use super::select::select;
use super::value::Shape;
use super::write::{Mode, new_member, ok_or_null, plan};
use crate::env::Env;
use crate::refusal::Refusal;
use std::collections::BTreeSet;
use tandem_merge::Draft;
use tandem_merge::record::{RECORD_BYTES_MAX, TooLarge};
use tandem_proto::Reply;

struct Write<'a> {
    key: &'a [u8],
    path: Path<'a>,
    value: Packed,
    changes: Changes,
}

/// `JSON.MSET key path value [key path value ...]`
pub(super) fn mset(
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Result {
    let (triples, []) = args[1..].as_chunks::<3>() else {
        return Err(Refusal::Arity("json.mset").into());
    };
    let mut writes = Vec::new();
    let mut bytes = 0;
    for [key, path, value] in triples {
        let path = Path::parse(path)?;
        let value = Packed::parse(value)?;
        let changes = plan(draft, key, &path, &value, Mode::Set)?;
        bytes += changes.bytes();
        if bytes > RECORD_BYTES_MAX {
            return Err(Refusal::TooLarge(TooLarge { bytes }).into());
        }
        writes.push(Write {
            key,
            path,
            value,
            changes,
        });
    }
    plan_repeated_keys(&mut writes, draft, env)?;
    for write in &writes {
        write.changes.apply(write.key, draft, env);
    }
    ok_or_null(writes.iter().all(|write| !write.changes.is_empty()), reply);
    Ok(())
}

/// Plans the later writes to a key again, because an earlier one may have replaced their targets. That can fail, so
/// the earlier ones are applied to a copy of the draft.
fn plan_repeated_keys(writes: &mut [Write<'_>], draft: &Draft<'_>, env: &Env<'_>) -> Result {
    let mut seen = BTreeSet::new();
    let keys = writes.iter().map(|write| write.key);
    let repeated: BTreeSet<_> = keys.filter(|key| !seen.insert(*key)).collect();
    let mut trial = draft.trial(repeated.iter().copied());
    let mut written = BTreeSet::new();
    for write in writes.iter_mut().filter(|it| repeated.contains(it.key)) {
        if !written.insert(write.key) && !write.path.is_root() {
            write.changes = plan_again(write, draft, &trial)?;
        }
        write.changes.apply(write.key, &mut trial, env);
        trial.admit(&[], 0).map_err(Refusal::TooLarge)?;
    }
    Ok(())
}

/// Resolves the path in `draft`, and writes to the same names and indexes in `trial`. It skips a value that is gone by then, and
/// a new member that exists by then.
fn plan_again(write: &Write<'_>, draft: &Draft<'_>, trial: &Draft<'_>) -> Result<Changes> {
    let before = Document::open(draft, write.key)?.ok_or_else(Failure::no_key)?;
    let after = Document::unlimited(trial, write.key);
    let mut edit = Edit::new(&after, trial, write.key);
    let nodes = outermost(select(&before, &write.path)?);
    for node in &nodes {
        if let Some(target) = find_again(&after, node) {
            edit.replace(&target, &write.value)?;
        }
    }
    if nodes.is_empty()
        && let Some((object, name)) = new_member(&before, &write.path)?
        && let Some(object) = find_again(&after, &object)
        && object.item.shape() == Shape::Object
        && object.member(name.as_bytes()).is_none()
    {
        edit.add_member(&object, name, &write.value)?;
    }
    edit.finish()
}
