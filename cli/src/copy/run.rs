//! The phases of a copy, which all its databases go through side by side.
//!
//! ```text
//! scan ─▶ compare all keys ─▶ follow, until SIGINT ─▶ verify
//!                ▲             │
//!                └──── gap ────┘
//! ```
//!
//! Changes are copied between the batches of every phase.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;
use tandem_operator_core::tools::compare::EXIT_DIFFERENT;
use tandem_operator_core::view;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::sleep;

use super::chore::Chore;
use super::copier::{Copier, POLL_INTERVAL};
use super::functions::copy_functions;
use super::inspection;
use super::options::CopyOptions;
use super::survey::{Occasion, Survey};
use super::verification::Verdict;
use crate::keyspace::databases::{DATABASES_MAX, all_databases, other_databases};
use crate::keyspace::pair::Place;
use crate::keyspace::remote::Remote;

/// Interval at which the sources are checked for lost links and new databases.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// How far the copy of a database has come.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum CopyState {
    Copying,
    /// It has all changes that the source has reported, but there may be others.
    Following,
    CaughtUp,
}

/// Runs `tandem copy`.
pub(crate) async fn run(options: CopyOptions) -> Result<ExitCode> {
    let (here, others) = options.pair.clone().resolve()?;
    if options.check {
        return inspection::run(&others, options.takes_all()).await;
    }
    if options.hand_over {
        return hand_over(&options, &here, &others).await;
    }
    let mut copiers = open_all(&options, &here, &others).await?;
    survey(&mut copiers, Occasion::Start).await?.print();
    let is_complete = copy(&mut copiers, &options).await;
    if is_complete.context("the copy is incomplete; the same command resumes it")? {
        return Ok(view::exit_code());
    }
    view::put("The same command resumes the copy, until clients write to the target.\n");
    Ok(EXIT_DIFFERENT.into())
}

async fn hand_over(options: &CopyOptions, here: &Place, others: &[Place]) -> Result<ExitCode> {
    ensure!(
        others.len() == 1,
        "--hand-over takes one source; leave out the others"
    );
    let Some(mut copier) = Copier::open(options, here, others, false).await? else {
        view::put("the cluster has taken over already\n");
        return Ok(view::exit_code());
    };
    let handing = async {
        copier.scan().await?;
        copier
            .cut_over(options.redirect_to.as_ref(), &options.keep_settings)
            .await
    };
    handing
        .await
        .context("the cut-over is incomplete; the same command resumes it")?;
    Ok(view::exit_code())
}

/// Returns a copier for each database, and so at least one.
async fn open_all(options: &CopyOptions, here: &Place, others: &[Place]) -> Result<Vec<Copier>> {
    if !options.takes_all() {
        return Ok(Vec::from_iter(
            Copier::open(options, here, others, false).await?,
        ));
    }
    ensure!(
        others.iter().chain([here]).all(|it| it.database == 0),
        "a URL names a database; leave its number out, or leave out --all-databases"
    );
    // The source may have emptied a database since an earlier run copied it.
    let begun = (0..DATABASES_MAX).filter(|it| options.state_path(*it).exists());
    let mut numbers: BTreeSet<u32> = begun.collect();
    for place in others {
        numbers.extend(all_databases(&mut Remote::open(place).await?).await?);
    }
    let (mut copiers, are_several) = (Vec::new(), numbers.len() > 1);
    for number in numbers {
        let others: Vec<_> = others.iter().map(|it| it.with_database(number)).collect();
        let opened = Copier::open(options, &here.with_database(number), &others, are_several).await;
        copiers.extend(match opened {
            Err(error) if number != 0 => {
                return Err(error.context(format!(
                    "database {number} cannot be copied; to leave it out, name each other one with --database"
                )));
            }
            opened => opened?,
        });
    }
    Ok(copiers)
}

/// Returns the numbers of the sources' databases that are being copied.
fn covered_databases(copiers: &mut [Copier]) -> BTreeSet<u32> {
    let mut covered = BTreeSet::new();
    for copier in copiers.iter_mut() {
        covered.extend(copier.sources.all().iter().map(|it| it.database));
    }
    covered
}

async fn survey(copiers: &mut [Copier], occasion: Occasion) -> Result<Survey> {
    let covered = covered_databases(copiers);
    let first = &mut copiers[0];
    let mut survey = Survey::of(first.sources.all(), &mut first.target, &covered, occasion).await?;
    for copier in copiers {
        for source in copier.sources.all() {
            survey.add_shared_names(source);
        }
    }
    Ok(survey)
}

/// Returns whether the target equals the source.
async fn copy(copiers: &mut [Copier], options: &CopyOptions) -> Result<bool> {
    let needs_all_databases = options.takes_all();
    let verdicts = if copiers.iter().all(|it| it.feeds.is_empty()) {
        try_join_all(copiers.iter_mut().map(Copier::scan)).await?;
        try_join_all(copiers.iter_mut().map(Copier::verify)).await?
    } else {
        let mut interrupt = follow(copiers, needs_all_databases).await?;
        tokio::select! {
            verdicts = try_join_all(copiers.iter_mut().map(Copier::verify)) => verdicts?,
            _ = interrupt.recv() => bail!("the verification was interrupted"),
        }
    };
    let first = &mut copiers[0];
    copy_functions(first.sources.all(), &mut first.target, options.replace).await?;
    let survey = survey(copiers, Occasion::End).await?;
    let mut key_count = Some(0);
    for verdict in verdicts {
        match verdict {
            Verdict::Equal(count) => {
                key_count = key_count.zip(count).map(|(sum, count)| sum + count);
            }
            Verdict::Incomplete => {
                survey.print();
                return Ok(false);
            }
        }
    }
    if needs_all_databases && survey.has_other_databases {
        survey.print();
        view::put("A database has got its first keys during the copy.\n");
        return Ok(false);
    }
    let is_complete = !survey.has_left_data();
    for copier in copiers.iter().filter(|_| is_complete) {
        copier.file.remove()?;
    }
    survey.conclude(key_count);
    Ok(is_complete)
}

/// Copies all keys, and then their changes until the user asks for the cut-over.
async fn follow(copiers: &mut [Copier], needs_all_databases: bool) -> Result<Signal> {
    let standings = vec![Cell::new(CopyState::Copying); copiers.len()];
    let is_stopped = Cell::new(false);
    let covered = covered_databases(copiers);
    let follow_one = async |(copier, standing): (&mut Copier, &Cell<CopyState>)| {
        copier.scan().await?;
        copier.verify_early().await;
        copier.check_links().await;
        let mut checking = Chore::every(CHECK_INTERVAL);
        while !is_stopped.get() {
            copier.catch_up().await?;
            if checking.is_due() {
                let begun = Instant::now();
                copier.check_links().await;
                if needs_all_databases && copier.target.database == 0 {
                    warn_of_new_databases(copier, &covered).await?;
                }
                checking.done(begun);
            }
            standing.set(if copier.is_current() {
                CopyState::CaughtUp
            } else {
                CopyState::Following
            });
            sleep(POLL_INTERVAL).await;
        }
        anyhow::Ok(())
    };
    let following = copiers.iter_mut().zip(&standings).map(&follow_one);
    let waiting = async {
        let interrupt = await_cut_over(&standings).await?;
        is_stopped.set(true);
        Ok(interrupt)
    };
    let (_, interrupt) = tokio::try_join!(try_join_all(following), waiting)?;
    Ok(interrupt)
}

async fn warn_of_new_databases(copier: &mut Copier, covered: &BTreeSet<u32>) -> Result<()> {
    for source in copier.sources.all() {
        for number in other_databases(source, covered).await?.unwrap_or_default() {
            copier.progress.say_once(format!(
                "warning: database {number} has got its first keys, and is not being copied; before the cut-over, run \
                 `kill {}`, and start the same command again",
                std::process::id()
            ));
        }
    }
    Ok(())
}

/// Tells the user when to cut over, and waits for SIGINT. Until then, that signal ends the process.
async fn await_cut_over(standings: &[Cell<CopyState>]) -> Result<Signal> {
    let has_reached = |wanted| standings.iter().all(|it| it.get() >= wanted);
    let reach = async |wanted| {
        while !has_reached(wanted) {
            sleep(POLL_INTERVAL).await;
        }
    };
    reach(CopyState::Following).await;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let steps = format!(
        "To cut over, stop the writes to the source, press Ctrl-C (or run `kill -INT {}`), and wait for the \
         verification. Then move the clients.",
        std::process::id()
    );
    if !has_reached(CopyState::CaughtUp) {
        view::put(&format!(
            "The copy is ready, but may lack changes that the source has not reported. {steps}\n"
        ));
    }
    tokio::select! {
        _ = interrupt.recv() => {}
        () = reach(CopyState::CaughtUp) => {
            view::put(&format!("The copy has caught up. {steps}\n"));
            interrupt.recv().await;
        }
    }
    Ok(interrupt)
}
