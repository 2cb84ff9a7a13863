//! The scan of Pika, one type after the other.
//!
//! `SCAN` would skip keys, because all clients share its cursors. The position of `SCANX` is a name, which no other
//! client can move. `KEYS` lists the types that `SCANX` refuses: streams, and everything in Pika 2.

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use tandem_merge::Kind;

use super::pika::{KINDS, Pika, SeveralTypes, renamed};
use super::remote::Remote;
use crate::exchange::{Bytes, Request, page, words};

/// Beginnings of the keys that Pika keeps for itself with `slotmigrate yes`.
const INTERNAL: [&[u8]; 2] = [
    b"_internal:slotkey:4migrate:",
    b"_internal:slottag:4migrate:",
];
/// Size up to which a page grows to get past names that Pika 4.0 has shortened to the same one.
const COUNT_MAX: usize = 1 << 22;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct PikaScan {
    /// Index in [`KINDS`].
    kind: usize,
    /// The name at which the next page begins.
    start: Bytes,
}

impl PikaScan {
    /// Returns the next keys, which may be none; `None` at the end.
    pub(super) async fn next(
        &mut self,
        remote: &mut Remote,
        pika: Pika,
    ) -> Result<Option<Vec<Bytes>>> {
        let kind = match KINDS.get(self.kind) {
            Some(kind) if *kind != Kind::Stream || pika.has_streams() => *kind,
            _ => return Ok(None),
        };
        let (next, names) = self.page(remote, kind).await?;
        self.kind += usize::from(next.is_empty());
        self.start = next;
        let is_internal = |name: &Bytes| INTERNAL.iter().any(|it| name.starts_with(it));
        let (internal, names): (Vec<_>, Vec<_>) = names.into_iter().partition(is_internal);
        remote.extras.internal.extend(internal);
        if kind == Kind::String || pika.has_strict_types() {
            return Ok(Some(names));
        }
        keys_of(remote, pika, kind, names).await.map(Some)
    }

    /// Returns the start of the next page, which is empty at the end, and the names in this one.
    async fn page(&self, remote: &mut Remote, kind: Kind) -> Result<(Bytes, Vec<Bytes>)> {
        let name = kind.name().as_bytes();
        let mut count = remote.pace.keys();
        loop {
            let text = count.to_string();
            let command = [b"SCANX", name, &self.start, b"COUNT", text.as_bytes()];
            let reply = remote.call(&command).await?;
            if reply.as_error().is_some() {
                let all = remote.ask(&[b"KEYS".as_slice(), b"*", name]).await;
                let all = all.context(
                    "failed to list the keys of Pika; use the password in `requirepass`",
                )?;
                return Ok((Bytes::new(), words(all)?));
            }
            let (next, names) = page(reply)?;
            if next.is_empty() || next > self.start {
                return Ok((next, names));
            }
            count *= 4;
            ensure!(
                count <= COUNT_MAX,
                "the scan of {} does not get past `{}`; delete the keys that begin so",
                remote.address,
                self.start.escape_ascii()
            );
        }
    }
}

/// Returns the keys for names that have a value of this type. A name that has an earlier type was listed with that.
async fn keys_of(
    remote: &mut Remote,
    pika: Pika,
    kind: Kind,
    names: Vec<Bytes>,
) -> Result<Vec<Bytes>> {
    let mut request = Request::default();
    for name in &names {
        request.push(&[b"TYPE", name]);
    }
    let mut keys = Vec::new();
    for (name, first) in names.into_iter().zip(remote.read(&request).await?) {
        let mut earlier = KINDS.iter().take_while(|it| **it != kind);
        if !earlier.any(|it| first.as_str() == Some(it.name())) {
            keys.push(name);
        } else if pika.several_types == SeveralTypes::Rename {
            keys.push(renamed(&name, kind));
        }
    }
    Ok(keys)
}
