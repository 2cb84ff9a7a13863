//! `tandem copy --hand-over`: fills a `ShardedCluster` from a single master, which then redirects its clients there.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use tandem_operator_core::view;
use tandem_proto::admin::CutOverCommand;
use tandem_proto::value::Value;
use tandem_proto::{Address, Wording};
use tokio::time::{Instant, sleep};

use super::checks::MARK;
use super::copier::Copier;
use super::settings::{copy_scripts, copy_settings};
use super::succession::{call, cluster_of, ensure_one_database, successor};
use crate::exchange::{Bytes, errors, word, words};
use crate::keyspace::remote::Remote;

/// Number of pauses after which the writes count as too fast.
const ATTEMPTS_MAX: u32 = 10;
/// Time between two pauses, in which the clients catch up.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(3);
/// A pause begins after a poll that was this quick, or else after [`CALM_TIMEOUT`].
const CALM_POLL: Duration = Duration::from_millis(100);
const CALM_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which the source has certainly ended its pause.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Returns the dump of the functions, and the users as lines of an ACL file.
async fn definitions(source: &mut Remote) -> Result<(Bytes, Vec<Bytes>)> {
    let functions = word(source.ask(&["FUNCTION", "DUMP"]).await?)?;
    Ok((functions, words(source.ask(&["ACL", "LIST"]).await?)?))
}

/// Splits a line of `ACL LIST` into the name and the rules.
fn user(line: &[u8]) -> (&[u8], impl Iterator<Item = &[u8]>) {
    let mut words = line.split(|byte| *byte == b' ').skip(1);
    (words.next().unwrap_or_default(), words)
}

async fn define(target: &mut Remote, (functions, users): &(Bytes, Vec<Bytes>)) -> Result<()> {
    let mut replies = target
        .call_each(&[b"FUNCTION", b"RESTORE", functions, b"FLUSH"])
        .await?;
    let present = words(target.ask(&["ACL", "LIST"]).await?)?;
    let own = word(target.ask(&["ACL", "WHOAMI"]).await?)?;
    let is_wanted = |name: &[u8]| name == own || users.iter().any(|line| user(line).0 == name);
    for (name, _) in present
        .iter()
        .map(|line| user(line))
        .filter(|it| !is_wanted(it.0))
    {
        // An earlier attempt may have copied it. A user of the configuration stays, with an error.
        target.call_each(&[b"ACL", b"DELUSER", name]).await?;
    }
    let changed = users.iter().filter(|line| !present.contains(line));
    for (name, rules) in changed
        .map(|line| user(line))
        .filter(|it| it.0 != b"default")
    {
        let mut command = vec![&b"ACL"[..], b"SETUSER", name, b"reset"];
        command.extend(rules);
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
    pub(super) async fn cut_over(
        &mut self,
        redirect_to: Option<&Address>,
        kept_settings: &[String],
    ) -> Result<()> {
        self.state.is_stale = true;
        let mut scripts = BTreeSet::new();
        for _ in 0..ATTEMPTS_MAX {
            let defined = definitions(self.sources.first()).await?;
            define(&mut self.target, &defined).await?;
            self.catch_up().await?;
            copy_settings(self.sources.first(), &mut self.target, kept_settings).await?;
            copy_scripts(self.sources.first(), &mut self.target, &mut scripts).await?;
            self.ensure_whole().await?;
            let begun = Instant::now();
            while begun.elapsed() < CALM_TIMEOUT {
                let polled = Instant::now();
                if !self.poll().await? && polled.elapsed() < CALM_POLL {
                    break;
                }
            }
            let paused = Instant::now();
            match self.switch(&defined, redirect_to).await? {
                Ok(()) => {
                    let time = paused.elapsed().as_millis();
                    view::put(&format!(
                        "handed over: writes paused for {time} ms, and clients are redirected now\n"
                    ));
                    // Clients can load scripts until they are redirected, even during the pause.
                    let last = copy_scripts(self.sources.first(), &mut self.target, &mut scripts);
                    if let Err(error) = last.await {
                        view::complain(&format!(
                            "warning: the newest scripts may be missing: {error:#}\n"
                        ));
                    }
                    return self.target.ask(&[b"DEL", MARK]).await.map(drop);
                }
                Err(reason) => view::put(&format!("not handed over yet: {reason}\n")),
            }
            sleep(ATTEMPT_INTERVAL).await;
        }
        bail!(
            "the last writes cannot be copied within a pause; slow down the writes or raise `repl-backlog-size`, and repeat the command"
        )
    }

    /// Makes one attempt. The inner error is the reason why it came to nothing.
    async fn switch(
        &mut self,
        defined: &(Bytes, Vec<Bytes>),
        redirect_to: Option<&Address>,
    ) -> Result<Result<(), String>> {
        let begun = Instant::now();
        let (id, first) = cluster_of(&self.target)?;
        let address = redirect_to.cloned().unwrap_or(first);
        match call(self.sources.first(), CutOverCommand::Pause).await? {
            Value::Error(text) => return Ok(Err(text)),
            name => self.awaited = Some(word(name)?),
        }
        ensure!(
            successor(self.sources.first())
                .await?
                .is_some_and(|it| it.cluster == id),
            "the source has begun to hand over to another cluster; use only one"
        );
        while (self.awaited.is_some() || self.has_due_keys())
            && !self.state.is_stale
            && begun.elapsed() < PAUSE_MAX
        {
            self.poll().await?;
        }
        ensure_one_database(self.sources.first()).await?;
        let is_exact = self.awaited.take().is_none()
            && !self.state.is_stale
            && self.ledger.lacking_count() == 0;
        if !is_exact
            || self.has_due_keys()
            || self.doubts != self.current_doubts()
            || definitions(self.sources.first()).await? != *defined
        {
            return Ok(Err("the copy was not complete within the pause".to_owned()));
        }
        let reply = call(self.sources.first(), CutOverCommand::To(address)).await?;
        let Some(refusal) = reply.to_refusal() else {
            return Ok(Ok(()));
        };
        // After any other refusal, even a transient one, the source may have stored the redirection.
        ensure!(
            refusal.wording() == Some(Wording::TryAgain),
            "it is unknown whether the cluster has taken over; repeat the command: {refusal}"
        );
        Ok(Err(refusal.to_string()))
    }

    async fn ensure_whole(&mut self) -> Result<()> {
        ensure!(
            self.ledger.lacking_count() == 0,
            "{} keys cannot be copied; change or delete them",
            self.ledger.lacking_count()
        );
        self.caches.ensure_no_evictions().await
    }
}
