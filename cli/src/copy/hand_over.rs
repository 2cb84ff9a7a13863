//! `tandem copy --hand-over`: fills a `ShardedCluster` from a single master, which then redirects its clients there.
//!
//! The source records that the target was empty, so this needs no file, and can be repeated from anywhere.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use tandem_operator_core::view;
use tandem_proto::Address;
use tandem_proto::admin::{AdminCommand, HandOverCommand};
use tandem_proto::shards::Successor;
use tandem_proto::value::Value;
use tokio::time::{Instant, sleep};

use super::checks::{ensure_empty, other_databases};
use super::run::Copier;
use crate::exchange::{Bytes, errors, word, words};
use crate::keyspace::remote::Remote;
use crate::keyspace::router::Topology;

/// Number of pauses after which the writes count as too fast.
const ATTEMPTS_MAX: u32 = 10;
/// Time between two pauses, in which the clients catch up.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(3);
/// A pause begins after a poll that was this quick, or else after [`CALM_TIMEOUT`].
const CALM_POLL: Duration = Duration::from_millis(100);
const CALM_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which the source has certainly ended its pause.
const PAUSE_MAX: Duration = Duration::from_secs(1);

async fn call(source: &mut Remote, command: HandOverCommand) -> Result<Value> {
    source
        .call(&AdminCommand::HandOver(command).to_args())
        .await
}

/// Returns the id of the target, and an address that outlasts its failovers and moves.
fn cluster_of(target: &Remote) -> Result<(String, Address)> {
    let Some(Topology::Shards(cluster)) = target.router.as_ref().map(|it| &it.topology) else {
        bail!("--hand-over needs a ShardedCluster at --server");
    };
    let first = cluster
        .map
        .shards
        .values()
        .next()
        .context("the map has no shard")?;
    Ok((cluster.map.id.clone(), first.primary.clone()))
}

/// Returns the cluster that a Tandem server has recorded, or the reason why it cannot tell.
async fn successor(source: &mut Remote) -> Result<Option<Successor>> {
    match call(source, HandOverCommand::Status).await? {
        Value::Error(text) => bail!(
            "{} cannot hand over its keys; it has to be a current Tandem: {text}",
            source.address
        ),
        reply => Ok(serde_json::from_slice(&word(reply)?)?),
    }
}

/// Makes sure that the target has no keys but those of an earlier attempt. Returns whether that was completed.
pub(super) async fn begin(source: &mut Remote, target: &mut Remote) -> Result<bool> {
    let (id, _) = cluster_of(target)?;
    match successor(source).await?.filter(|it| it.cluster == id) {
        Some(Successor {
            address: Some(_), ..
        }) => return Ok(true),
        Some(_) => return ensure_one_database(source).await.map(|()| false),
        None => {}
    }
    ensure_one_database(source).await?;
    ensure_empty(target).await?;
    source
        .ask(&AdminCommand::HandOver(HandOverCommand::Begin(id)).to_args())
        .await?;
    Ok(false)
}

async fn ensure_one_database(source: &mut Remote) -> Result<()> {
    let others = other_databases(source)
        .await?
        .context("the source refuses INFO; allow it")?;
    ensure!(
        source.database == 0 && others.is_empty(),
        "a cluster has only database 0; move or delete the source's keys in the others"
    );
    Ok(())
}

/// Returns the dump of the functions, and the users as lines of an ACL file.
async fn definitions(source: &mut Remote) -> Result<(Bytes, Vec<Bytes>)> {
    let functions = word(source.ask(&["FUNCTION", "DUMP"]).await?)?;
    Ok((functions, words(source.ask(&["ACL", "LIST"]).await?)?))
}

async fn define(target: &mut Remote, (functions, users): &(Bytes, Vec<Bytes>)) -> Result<()> {
    let mut replies = target
        .call_each(&[b"FUNCTION", b"RESTORE", functions, b"FLUSH"])
        .await?;
    let present = words(target.ask(&["ACL", "LIST"]).await?)?;
    for line in users
        .iter()
        .filter(|line| !present.contains(line) && !line.starts_with(b"user default "))
    {
        let mut words = line.split(|byte| *byte == b' ').skip(1);
        let mut command = vec![
            &b"ACL"[..],
            b"SETUSER",
            words.next().unwrap_or_default(),
            b"reset",
        ];
        command.extend(words);
        replies.extend(target.call_each(&command).await?);
    }
    let refusal = errors(&replies).next();
    ensure!(
        refusal.is_none(),
        "the cluster refuses a user or the functions: {}",
        refusal.unwrap_or_default()
    );
    Ok(())
}

impl Copier {
    /// Compares all keys once, and then tries to move the clients within a pause of their writes.
    pub(super) async fn hand_over(&mut self) -> Result<()> {
        self.state.is_stale = true;
        for _ in 0..ATTEMPTS_MAX {
            let defined = definitions(&mut self.source).await?;
            define(&mut self.target, &defined).await?;
            self.catch_up().await?;
            self.ensure_whole().await?;
            let begun = Instant::now();
            while begun.elapsed() < CALM_TIMEOUT {
                let polled = Instant::now();
                if !self.poll().await? && polled.elapsed() < CALM_POLL {
                    break;
                }
            }
            let paused = Instant::now();
            match self.switch(&defined).await? {
                Ok(()) => {
                    let time = paused.elapsed().as_millis();
                    view::put(&format!(
                        "handed over: writes paused for {time} ms, and clients are redirected now\n"
                    ));
                    return Ok(());
                }
                Err(reason) => view::put(&format!("not handed over yet: {reason}\n")),
            }
            sleep(ATTEMPT_INTERVAL).await;
        }
        bail!(
            "the last writes cannot be copied within a pause; slow down the writes to large keys, and repeat the command"
        )
    }

    /// Makes one attempt. The inner error is the reason why it came to nothing.
    async fn switch(&mut self, defined: &(Bytes, Vec<Bytes>)) -> Result<Result<(), String>> {
        let (begun, (_, address)) = (Instant::now(), cluster_of(&self.target)?);
        match call(&mut self.source, HandOverCommand::Pause).await? {
            Value::Error(text) => return Ok(Err(text)),
            name => self.awaited = Some(word(name)?),
        }
        while self.awaited.is_some() && !self.state.is_stale && begun.elapsed() < PAUSE_MAX {
            self.poll().await?;
        }
        ensure_one_database(&mut self.source).await?;
        let is_exact =
            self.awaited.take().is_none() && !self.state.is_stale && self.failed.is_empty();
        if !is_exact
            || self.doubts != self.target.doubts()
            || definitions(&mut self.source).await? != *defined
        {
            return Ok(Err("the copy was not complete within the pause".to_owned()));
        }
        Ok(
            match call(&mut self.source, HandOverCommand::To(address)).await? {
                Value::Error(text) if text.contains("try again") => Err(text),
                Value::Error(text) => bail!(
                    "it is unknown whether the cluster has taken over; repeat the command: {text}"
                ),
                _ => Ok(()),
            },
        )
    }

    async fn ensure_whole(&mut self) -> Result<()> {
        ensure!(
            self.failed.is_empty(),
            "{} keys cannot be copied; change or delete them",
            self.failed.len()
        );
        self.caches.ensure_no_evictions().await
    }
}
