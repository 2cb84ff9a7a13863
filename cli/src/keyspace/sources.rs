//! One or more servers that hold the keys of one database between them, like the shards behind Codis.

use anyhow::{Result, bail};

use super::pair::Place;
use super::reading::are_readable;
use super::remote::Remote;
use crate::exchange::{Bytes, Request};

/// The reason why the keys in [`Located::contested`] cannot be copied.
pub(crate) const CONTESTED: &str = "several sources have it; delete all but one";

/// The servers, of which there is at least one.
pub(crate) struct Sources(Vec<Remote>);

/// Keys by their sources.
pub(crate) struct Located {
    /// The keys of each source. Those that no source has count as keys of the first.
    pub(crate) groups: Vec<Vec<Bytes>>,
    /// The keys that several sources have.
    pub(crate) contested: Vec<Bytes>,
}

impl Sources {
    pub(crate) async fn open(places: &[Place]) -> Result<Self> {
        assert!(!places.is_empty(), "the command line needs a source");
        let mut remotes: Vec<Remote> = Vec::new();
        for place in places {
            let mut remote = Remote::open(place).await?;
            for earlier in &mut remotes {
                earlier.ensure_distinct(&mut remote).await?;
            }
            remotes.push(remote);
        }
        Ok(Self(remotes))
    }

    pub(crate) fn all(&mut self) -> &mut [Remote] {
        &mut self.0
    }

    pub(crate) fn first(&mut self) -> &mut Remote {
        &mut self.0[0]
    }

    /// Returns the number of times that a connection was opened again.
    pub(crate) fn reconnections(&self) -> usize {
        self.0.iter().map(|it| it.reconnections).sum()
    }

    /// Returns the number of keys; 0 if it is unknown.
    pub(crate) async fn key_count(&mut self) -> Result<u64> {
        let mut count = 0;
        for remote in &mut self.0 {
            count += remote.key_count().await?;
        }
        Ok(count)
    }

    pub(crate) async fn locate(&mut self, keys: &[Bytes]) -> Result<Located> {
        let mut located = Located {
            groups: vec![Vec::new(); self.0.len()],
            contested: Vec::new(),
        };
        if let [only] = &mut located.groups[..] {
            *only = keys.to_vec();
            return Ok(located);
        }
        for (key, holders) in keys.iter().zip(self.holders(keys).await?) {
            match holders[..] {
                [] => located.groups[0].push(key.clone()),
                [holder] => located.groups[holder].push(key.clone()),
                _ => located.contested.push(key.clone()),
            }
        }
        Ok(located)
    }

    /// Returns the keys that no source has.
    pub(crate) async fn missing(&mut self, mut keys: Vec<Bytes>) -> Result<Vec<Bytes>> {
        let mut holders = self.holders(&keys).await?.into_iter();
        keys.retain(|_| holders.next().is_some_and(|it| it.is_empty()));
        Ok(keys)
    }

    /// Returns for each key the indexes of the sources that have it.
    async fn holders(&mut self, keys: &[Bytes]) -> Result<Vec<Vec<usize>>> {
        let mut holders = vec![Vec::new(); keys.len()];
        for (index, remote) in self.0.iter_mut().enumerate() {
            for (holders, exists) in holders.iter_mut().zip(exist(remote, keys).await?) {
                if exists {
                    holders.push(index);
                }
            }
        }
        Ok(holders)
    }
}

async fn exist(remote: &mut Remote, keys: &[Bytes]) -> Result<Vec<bool>> {
    // The `EXISTS` of Pika 3 overlooks streams.
    if remote.dialect.pika().is_some() {
        return are_readable(remote, keys).await;
    }
    let mut request = Request::default();
    for key in keys {
        request.push(&[b"EXISTS", key]);
    }
    let replies = remote.send(&request).await?;
    if let Some(refusal) = remote.refusal(&replies)? {
        bail!(refusal);
    }
    Ok(replies
        .iter()
        .map(|it| it.as_integer() != Some(0))
        .collect())
}
