//! An object store that has all its objects, but refuses requests or answers them wrongly.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::http::{self, Request};
use tandem_e2e::story::{Server, Story};

use super::object_store::{Objects, parse, respond, variables};
use super::store::{Store, moment, wait_for_archive};
use crate::duplication::site::ask;
use crate::stage::TIMEOUT;

#[derive(Debug, Clone, Copy)]
enum Answer {
    /// This status and error code for a read.
    Status(u16, &'static str),
    /// A body that breaks off.
    Cut,
    /// Half of the object, as if that were all.
    Half,
    /// A listing without the object.
    Unlisted,
    /// A refusal of each listing of the object's folder.
    ListingRefused,
    /// No answer.
    Silence,
}

/// The requests that get the wrong answer, among equal ones.
#[derive(Debug, Clone, Copy)]
enum Turns {
    All,
    Odd,
    Even,
}

struct Fault {
    /// The start of the keys that it concerns.
    prefix: String,
    answer: Answer,
    turns: Turns,
    /// Number of requests so far, by path and query.
    counts: BTreeMap<String, usize>,
}

impl Fault {
    fn strikes(&mut self, request: &Request) -> bool {
        let (key, parameter) = parse(request);
        let is_concerned = match self.answer {
            Answer::Unlisted => key.is_empty(),
            Answer::ListingRefused => parameter("prefix").starts_with(&self.prefix),
            _ => !key.is_empty() && key.starts_with(&self.prefix),
        };
        let count = self.counts.entry(request.target.clone()).or_default();
        *count += 1;
        let is_turn = match self.turns {
            Turns::All => true,
            Turns::Odd => !count.is_multiple_of(2),
            Turns::Even => count.is_multiple_of(2),
        };
        request.method == "GET" && is_concerned && is_turn
    }
}

#[derive(Default)]
struct Bucket {
    objects: Objects,
    fault: Option<Fault>,
    unanswered: Vec<Request>,
}

impl Bucket {
    fn answer(&mut self, request: Request) -> Result<()> {
        let (status, body) = respond(&mut self.objects, &request, 1000);
        let strikes = self.fault.as_mut().is_some_and(|it| it.strikes(&request));
        let Some(fault) = self.fault.as_ref().filter(|_| strikes) else {
            return request.answer(status, &body);
        };
        match fault.answer {
            Answer::Status(status, code) => {
                let error = format!("<Error><Code>{code}</Code></Error>");
                request.answer(status, error.as_bytes())
            }
            Answer::Cut => request.answer_partly(status, &body, body.len() / 2),
            Answer::Half => request.answer(status, &body[..body.len() / 2]),
            Answer::Unlisted => {
                let mut shown = self.objects.clone();
                shown.retain(|key, _| !key.starts_with(&fault.prefix));
                let (status, body) = respond(&mut shown, &request, 1000);
                request.answer(status, &body)
            }
            Answer::ListingRefused => request.answer(403, b""),
            Answer::Silence => {
                self.unanswered.push(request);
                Ok(())
            }
        }
    }
}

fn lock(bucket: &Mutex<Bucket>) -> MutexGuard<'_, Bucket> {
    bucket.lock().expect("no request panics")
}

/// A server, and its store.
struct Setup {
    server: Server,
    store: Store,
    bucket: Arc<Mutex<Bucket>>,
}

impl Setup {
    fn new() -> Result<Self> {
        let bucket = Arc::new(Mutex::new(Bucket::default()));
        let shared = Arc::clone(&bucket);
        let address = http::serve(move |request| lock(&shared).answer(request))?;
        let mut variables = variables(address);
        variables.push(("TANDEM_RETRY_SECONDS", "1".to_owned()));
        Ok(Self {
            server: Server::start(&[("server-id", "1")])?,
            store: Store::with(variables)?,
            bucket,
        })
    }

    /// Sets the key `k`, and takes a backup. Returns the start of its keys.
    fn back_up(&self, value: &str) -> Result<String> {
        let at = self.server.instance();
        at.ask::<()>(&["SET", "k", value])?;
        let table = self.store.run(at, "backup")?;
        let id = table.lines().last().and_then(|row| row.split(' ').next());
        Ok(format!("shop/{}/", id.context("no backup")?))
    }

    fn objects(&self) -> Objects {
        lock(&self.bucket).objects.clone()
    }

    fn begin_fault(&self, prefix: &str, answer: Answer, turns: Turns) {
        lock(&self.bucket).fault = Some(Fault {
            prefix: prefix.to_owned(),
            answer,
            turns,
            counts: BTreeMap::new(),
        });
    }

    fn end_fault(&self) {
        let mut bucket = lock(&self.bucket);
        bucket.fault = None;
        bucket.unanswered.clear();
    }

    fn ensure_kept(&self, before: &Objects) -> Result<()> {
        let now = self.objects();
        let gone = before.keys().find(|key| !now.contains_key(*key));
        ensure!(gone.is_none(), "{gone:?} was deleted");
        Ok(())
    }
}

#[test]
fn one_wrong_answer_hides_no_backup_from_the_tools() -> Result<()> {
    let _story = Story::begin();
    for answer in [
        Answer::Status(404, "NoSuchKey"),
        Answer::Half,
        Answer::Unlisted,
    ] {
        let setup = Setup::new()?;
        let at = setup.server.instance();
        setup.back_up("old")?;
        let newest = setup.back_up("new")?;
        let before = setup.objects();
        let target = Server::start(&[("server-id", "9")])?;
        for (at, command) in [
            (target.instance(), "restore"),
            (at, "backup --verify"),
            (at, "backup --keep 3 --interval 0s"),
        ] {
            setup.begin_fault(&newest, answer, Turns::Odd);
            let output = setup.store.run(at, command);
            output.with_context(|| format!("{answer:?}"))?;
        }
        let restored = ask::<String>(target.instance(), "GET k")?;
        assert_eq!(restored, "new", "{answer:?}");
        setup.ensure_kept(&before)?;
    }
    Ok(())
}

#[test]
fn nothing_is_deleted_or_chosen_while_a_manifest_is_refused() -> Result<()> {
    let _story = Story::begin();
    let setup = Setup::new()?;
    let at = setup.server.instance();
    let oldest = setup.back_up("old")?;
    // Without its manifest, the time of a backup is known only to the second.
    let second = Timestamp::now().as_second();
    wait_for("the next second", TIMEOUT, || {
        Ok((Timestamp::now().as_second() > second).then_some(()))
    })?;
    setup.back_up("new")?;
    let before = setup.objects();
    let target = Server::start(&[("server-id", "9")])?;
    for answer in [
        Answer::Status(404, "NoSuchKey"),
        Answer::Status(403, "AccessDenied"),
    ] {
        setup.begin_fault(&oldest, answer, Turns::All);
        for (at, command) in [
            (at, "backup --keep 1 --interval 0s"),
            (at, "backup --verify"),
            (target.instance(), "restore"),
        ] {
            setup.store.fails(at, command, "the list is incomplete")?;
        }
        setup.ensure_kept(&before)?;
    }
    setup.store.run(at, "backup --verify --last 1").map(drop)
}

/// The object that a fault concerns.
#[derive(Debug, Clone, Copy)]
enum Victim {
    Chunk,
    OldestBackup,
    Everything,
}

/// Restarts an archiver during a fault, because it reviews the store at its start.
fn review_during(victim: Victim, answer: Answer, turns: Turns) -> Result<()> {
    let setup = Setup::new()?;
    let at = setup.server.instance();
    let status = || anyhow::Ok(at.status()?.archive.unwrap_or_default());
    let oldest = setup.back_up("old")?;
    let archiver = setup.store.archive_and_wait(at)?;
    ask::<()>(at, "SET k needle")?;
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
    setup.back_up("new")?;
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
    drop(archiver);
    let earliest_ms = status()?.earliest_ms;
    let before = setup.objects();

    let has_needle = |bytes: &[u8]| bytes.windows(6).any(|some| some == b"needle");
    let chunk = before.iter().find(|(_, bytes)| has_needle(bytes));
    let prefix: &str = match victim {
        Victim::Chunk => chunk.context("no chunk")?.0,
        Victim::OldestBackup => &oldest,
        Victim::Everything => "",
    };
    setup.begin_fault(prefix, answer, turns);
    let _archiver = setup.store.archive(at)?;
    if let Turns::All = turns {
        wait_for("the status to show the failed review", 2 * TIMEOUT, || {
            Ok(status()?.unreviewed_since_ms)
        })?;
        setup.end_fault();
    }
    let now_ms = moment().as_millisecond() as u64;
    wait_for("a review", 2 * TIMEOUT, || {
        ask::<()>(at, "INCR tick")?;
        let status = status()?;
        let is_reviewed = status.earliest_ms > 0 && status.unreviewed_since_ms.is_none();
        Ok((is_reviewed && status.latest_ms > now_ms).then_some(()))
    })?;
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
    ensure!(
        status()?.earliest_ms == earliest_ms,
        "the period has changed"
    );
    let objects = setup.objects();
    let manifests = objects.keys().filter(|key| key.ends_with("manifest.json"));
    ensure!(manifests.count() == 2, "the backups have changed");
    setup.ensure_kept(&before)
}

/// Runs the faults side by side, because each mostly waits.
fn review_during_each(faults: &[(Victim, Answer, Turns)]) {
    let failures: Vec<String> = std::thread::scope(|scope| {
        let start = |&(victim, answer, turns)| {
            scope.spawn(move || {
                let error = review_during(victim, answer, turns).err()?;
                Some(format!("{victim:?}, {answer:?}, {turns:?}: {error:#}"))
            })
        };
        let threads: Vec<_> = faults.iter().map(start).collect();
        let ended = threads
            .into_iter()
            .map(|thread| thread.join().expect("no fault panics"));
        ended.flatten().collect()
    });
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
#[ignore = "slow"]
fn a_failed_review_shows_in_the_status_and_changes_nothing() {
    let _story = Story::begin();
    let faults = [
        (Victim::Chunk, Answer::Status(403, "AccessDenied")),
        (Victim::Chunk, Answer::Status(400, "ExpiredToken")),
        (Victim::Chunk, Answer::Status(503, "SlowDown")),
        (Victim::Chunk, Answer::Status(404, "NoSuchKey")),
        (Victim::Chunk, Answer::Cut),
        (Victim::Chunk, Answer::Silence),
        (Victim::Chunk, Answer::Unlisted),
        (Victim::OldestBackup, Answer::Status(403, "AccessDenied")),
        (Victim::OldestBackup, Answer::ListingRefused),
    ];
    review_during_each(&faults.map(|(victim, answer)| (victim, answer, Turns::All)));
}

#[test]
#[ignore = "long"]
fn a_wrong_answer_that_is_not_repeated_costs_the_archive_nothing() {
    let _story = Story::begin();
    let missing = Answer::Status(404, "NoSuchKey");
    review_during_each(&[
        (Victim::Everything, missing, Turns::Odd),
        (Victim::Chunk, Answer::Half, Turns::Odd),
        (Victim::OldestBackup, Answer::Half, Turns::Even),
        (Victim::OldestBackup, Answer::Unlisted, Turns::Even),
        (Victim::Everything, Answer::Unlisted, Turns::Odd),
        (Victim::Everything, Answer::Unlisted, Turns::Even),
    ]);
}
