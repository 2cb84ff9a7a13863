//! `tandem copy` and `tandem compare` against a real Redis and a real Kvrocks.

mod files;
mod floats;
mod following;
mod hosted;
mod kvrocks;
mod late;
mod pika;
mod replacing;
mod survey;
mod wholeness;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::ServerProcess;
use tandem_e2e::story::{Instance, Server, Story, binary, ports};
use tandem_support::reference::Redis;
use tandem_support::stop::Stop;

use crate::duplication::site::ask;
use crate::stage::{EQUAL_TIMEOUT, fails, tool, wait_for_value};

const LIST_LENGTH: usize = 30_000;
pub(crate) const CAUGHT_UP: &str = "The copy has caught up";

/// A running `tandem copy`, whose state and output are in the target's directory.
pub(crate) struct Copying {
    pub(crate) process: ServerProcess,
    output: PathBuf,
}

impl Copying {
    fn start(source: Instance, target: &Server, options: &[&str]) -> Result<Self> {
        Self::start_in(target.directory(), source, target.instance(), options)
    }

    pub(crate) fn start_in(
        directory: &Path,
        source: Instance,
        target: Instance,
        options: &[&str],
    ) -> Result<Self> {
        let (_, output) = tempfile::NamedTempFile::new_in(directory)?.keep()?;
        let mut command = Command::new(binary::path()?);
        command
            .args(["copy", &source.address().to_string()])
            .args(options)
            .env("TANDEM_SERVER", target.address().to_string())
            .current_dir(directory);
        let process = ServerProcess::spawn(&mut command, &output)?;
        Ok(Self { process, output })
    }

    pub(crate) fn wait_for(&self, text: &str) -> Result<()> {
        wait_for(text, EQUAL_TIMEOUT, || {
            let output = fs::read_to_string(&self.output)?;
            ensure!(output.contains(text), "the output is {output}");
            Ok(Some(()))
        })
    }

    pub(crate) fn ends_with(mut self, code: i32, texts: &[&str]) -> Result<()> {
        let status = wait_for("the end of the copy", EQUAL_TIMEOUT, || {
            Ok(self.process.ended())
        })?;
        let output = fs::read_to_string(&self.output)?;
        let is_expected =
            status.code() == Some(code) && texts.iter().all(|text| output.contains(text));
        ensure!(is_expected, "{status}: {output}");
        Ok(())
    }
}

fn run_all(at: Instance, commands: &[&str]) -> Result<()> {
    commands.iter().try_for_each(|command| ask(at, command))
}

/// Writes small and large keys of every type.
fn fill(source: Instance) -> Result<()> {
    run_all(
        source,
        &[
            "SET text value PXAT 99999999999000",
            "SETBIT bits 100001 1",
            "HSET small a 1 b 2",
            "ZADD scores 0.1 a inf b -1.2345678901234567e-30 c",
            "XADD empty 5-1 f v",
            "XDEL empty 5-1",
        ],
    )?;
    let mut pipeline = redis::pipe();
    pipeline
        .set(b"\xff\r\n binary", "")
        .set("long", "0123456789".repeat(250_000));
    pipeline.rpush("list", (0..LIST_LENGTH).collect::<Vec<_>>());
    for number in 1..=300 {
        pipeline
            .set(format!("key:{number}"), number)
            .sadd("set", number);
        pipeline.hset("hash", number, "v".repeat(200)).zadd(
            "sorted",
            number,
            f64::from(number) / 7.0,
        );
        pipeline
            .cmd("XADD")
            .arg("stream")
            .arg(format!("{number}-1"))
            .arg("f")
            .arg(number);
    }
    pipeline.exec(&mut source.connect()?)?;
    run_all(
        source,
        &[
            "PEXPIREAT list 99999999999000",
            "XGROUP CREATE stream group 0",
            "XREADGROUP GROUP group reader COUNT 40 STREAMS stream >",
            "XGROUP CREATECONSUMER stream group idle",
        ],
    )
}

/// Checks the result of [`fill`] without the code that copies and compares.
fn ensure_same_replies(source: Instance, target: Instance) -> Result<()> {
    for command in [
        "GET text",
        "PEXPIRETIME text",
        "GET bits",
        "GET long",
        "HGETALL small",
        "HLEN hash",
        "SCARD set",
        "SCARD renamed",
        "ZRANGE scores 0 -1",
        "ZRANGEBYSCORE sorted 3 (9",
        "LRANGE list 0 -1",
        "PEXPIRETIME list",
        "XRANGE stream - +",
        "EXISTS empty",
        "GET counter",
        "LRANGE queue 0 -1",
        "XREADGROUP GROUP group reader COUNT 99 STREAMS stream 0",
        "XREADGROUP GROUP group idle COUNT 1 STREAMS stream >",
    ] {
        let replies: [redis::Value; 2] = [ask(source, command)?, ask(target, command)?];
        ensure!(replies[0] == replies[1], "`{command}` differs");
    }
    Ok(())
}

fn compare(source: Instance, target: Instance) -> Result<(i32, String)> {
    tool(target, &format!("compare {} --timeout 0", source.address()))
}

/// Runs `body` while a client writes to the source.
fn under_writes<T>(source: Instance, body: impl FnOnce() -> Result<T>) -> Result<T> {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut connection = source.connect()?;
            for number in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                let mut pipeline = redis::pipe();
                pipeline
                    .incr("counter", 1)
                    .rpush("queue", number)
                    .ltrim("queue", -50, -1);
                pipeline.del(format!("key:{}", number % 300)).hset(
                    format!("key:{}", number % 300),
                    "f",
                    number,
                );
                pipeline.exec(&mut connection)?;
                // Limits the load.
                std::thread::sleep(Duration::from_millis(5));
            }
            anyhow::Ok(())
        });
        let stop = Stop(&is_done);
        let result = body();
        drop(stop);
        writer
            .join()
            .expect("the writer does not panic")
            .and(result)
    })
}

/// Kills a copy as soon as the long list appears, resumes it under writes, and cuts over.
fn kill_resume_and_cut_over(source: Instance, way: &str) -> Result<()> {
    let server = Server::start(&[])?;
    let target = server.instance();
    fill(source)?;
    let copying = under_writes(source, || {
        let killed = Copying::start(source, &server, &[])?;
        wait_for("the list", EQUAL_TIMEOUT, || {
            Ok(ask::<bool>(target, "EXISTS list")?.then_some(()))
        })?;
        drop(killed);
        run_all(
            source,
            &[
                "RENAME set renamed",
                "LSET list 7 changed",
                "ZREM sorted 30",
            ],
        )?;
        let copying = Copying::start(source, &server, &[])?;
        copying.wait_for(CAUGHT_UP)?;
        Ok(copying)
    })?;
    run_all(
        source,
        &[
            "XADD stream 999-1 f v",
            "HSET small a 3",
            "SETBIT bits 9 1",
            "SET last 1",
        ],
    )?;
    // All of this must arrive before the verification could repair it.
    wait_for("equal keys", EQUAL_TIMEOUT, || {
        let (code, text) = compare(source, target)?;
        ensure!(code == 0, text);
        Ok(Some(()))
    })?;
    copying.process.signal(Signal::INT)?;
    copying.ends_with(0, &["resuming", way, "verified"])?;
    ensure_same_replies(source, target)?;
    Copying::start(source, &server, &[])?.ends_with(1, &["is not empty"])
}

/// Flushes the source of a copy that has caught up.
fn follow_a_flush(source: Instance, target: &Server) -> Result<Copying> {
    ask::<()>(source, "SET old 1")?;
    let copying = Copying::start(source, target, &[])?;
    copying.wait_for(CAUGHT_UP)?;
    run_all(source, &["FLUSHALL", "SET new 1"])?;
    wait_for("the flush", EQUAL_TIMEOUT, || {
        Ok((ask::<Vec<String>>(target.instance(), "KEYS *")? == ["new"]).then_some(()))
    })?;
    Ok(copying)
}

#[test]
#[ignore = "needs Kvrocks"]
fn a_killed_copy_from_kvrocks_resumes_under_writes() -> Result<()> {
    let (_story, directory) = (Story::begin(), tempfile::tempdir()?);
    let kvrocks = Redis::start_kvrocks(directory.path());
    kill_resume_and_cut_over(Instance::at(kvrocks.port), "with POLLUPDATES")
}

#[test]
#[ignore = "needs redis-server"]
fn a_killed_copy_from_redis_resumes_under_writes() -> Result<()> {
    let _story = Story::begin();
    let redis = Redis::start_with(&["--notify-keyspace-events", "KAm"]);
    kill_resume_and_cut_over(Instance::at(redis.port), "with keyspace notifications")
}

#[test]
#[ignore = "needs Kvrocks"]
fn a_copy_from_kvrocks_follows_a_flush_and_reports_unknown_types() -> Result<()> {
    let (_story, directory) = (Story::begin(), tempfile::tempdir()?);
    let (kvrocks, target) = (Redis::start_kvrocks(directory.path()), Server::start(&[])?);
    let source = Instance::at(kvrocks.port);
    let copying = follow_a_flush(source, &target)?;
    run_all(
        source,
        &[
            "SIADD numbers 1",
            "BF.ADD filter a",
            r#"JSON.SET document $ {"b":[0.1,1e21],"a":"é"}"#,
        ],
    )?;
    copying.process.signal(Signal::INT)?;
    copying.ends_with(
        3,
        &[
            "not copied: numbers: the type `sortedint`",
            "not copied: filter: Kvrocks cannot export a Bloom filter",
            "2 keys cannot be copied",
        ],
    )?;
    ensure!(
        ask::<String>(target.instance(), "JSON.GET document $..*")?
            == r#"["é",[0.1,1e21],0.1,1e21]"#
    );
    let (code, text) = compare(source, target.instance())?;
    ensure!(code == 3 && text.contains("not compared: numbers"), text);
    Copying::start(source, &target, &["--database", "1"])?.ends_with(1, &["ignores SELECT"])
}

#[test]
fn documents_and_filters_are_copied_and_compared() -> Result<()> {
    let _story = Story::begin();
    let servers = [Server::start(&[])?, Server::start(&[])?];
    let [source, target] = servers.each_ref().map(Server::instance);
    run_all(
        source,
        &[
            r#"JSON.SET j $ {"b":[1],"a":2}"#,
            "JSON.ARRINSERT j $.b 0 0",
            "JSON.ARRPOP j $.b 1",
            "BF.INSERT f CAPACITY 2000000 ITEMS a b",
        ],
    )?;
    Copying::start(source, &servers[1], &["--no-follow"])?.ends_with(0, &["verified"])?;
    ensure!(ask::<String>(target, "JSON.GET j")? == r#"{"b":[0],"a":2}"#);
    ensure!(ask::<Vec<bool>>(target, "BF.MEXISTS f a b c")? == [true, true, false]);
    for change in ["JSON.SET j $.b[0] 3", "BF.ADD f c"] {
        ask::<()>(target, change)?;
        ensure!(compare(source, target)?.0 != 0, "`{change}` is not noticed");
        ask::<()>(source, change)?;
        ensure!(compare(source, target)?.0 == 0);
    }
    Ok(())
}

#[test]
#[ignore = "needs redis-server"]
fn a_copy_repairs_what_notifications_do_not_report() -> Result<()> {
    let _story = Story::begin();
    let (redis, target) = (
        Redis::start_with(&["--notify-keyspace-events", "EA"]),
        Server::start(&[])?,
    );
    let source = Instance::at(redis.port);
    let copying = follow_a_flush(source, &target)?;
    Copying::start(source, &target, &[])?.ends_with(1, &["another copy is using"])?;

    copying.process.signal(Signal::STOP)?;
    run_all(
        source,
        &[
            "CLIENT KILL TYPE pubsub",
            "XADD s 1-1 f v",
            "XGROUP CREATE s g 0",
            "XREADGROUP GROUP g c STREAMS s >",
            "SET lost 1",
        ],
    )?;
    copying.process.signal(Signal::CONT)?;
    wait_for_value(target.instance(), "lost", "1")?;
    let pending = || ask::<Vec<redis::Value>>(target.instance(), "XPENDING s g - + 9");
    wait_for("the pending entry", EQUAL_TIMEOUT, || Ok(pending()?.pop()))?;
    ask::<()>(source, "XACK s g 1-1")?;
    copying.process.signal(Signal::INT)?;
    copying.ends_with(0, &["verified"])?;
    ensure!(pending()?.is_empty());
    Ok(())
}

#[test]
#[ignore = "needs Redis 8 and Valkey 9"]
fn a_copy_without_notifications_says_so_and_compare_finds_later_changes() -> Result<()> {
    let _story = Story::begin();
    let (redis, server) = (Redis::start_current(&[]), Server::start(&[])?);
    let (source, target) = (Instance::at(redis.port), server.instance());
    fill(source)?;
    run_all(
        source,
        &[
            "HPEXPIREAT hash 9999999999000 FIELDS 1 7",
            "PFADD visitors a b c",
            "XADD jobs 1-1 f v",
            "XADD jobs 2-1 f v",
            "XGROUP CREATE jobs g 0",
            "XREADGROUP GROUP g c STREAMS jobs >",
            "XDEL jobs 1-1",
            "XNACK jobs g FAIL IDS 1 2-1",
            "COPY text text DB 2",
        ],
    )?;
    let messages = [
        "writes to the source must stop",
        "database 2: copying",
        "note: jobs: pending",
        "verified",
    ];
    Copying::start(source, &server, &[])?.ends_with(0, &messages)?;
    ensure_same_replies(source, target)?;
    ensure!(ask::<Vec<i64>>(target, "HPEXPIRETIME hash FIELDS 2 7 8")? == [9_999_999_999_000, -1]);

    run_all(
        target,
        &[
            "SET extra 1",
            "DEL small",
            "LSET list 20000 x",
            "PERSIST text",
            "HPERSIST hash FIELDS 1 7",
            "SETRANGE long 2000000 x",
            "XACK stream group 30-1",
            "ZINCRBY sorted 1 5",
        ],
    )?;
    let (code, text) = compare(source, target)?;
    let expected = "only here: extra\ndifferent: hash\ndifferent: jobs: pending ids of deleted entries\n\
                    different: list\ndifferent: long\nonly there: small\n\
                    different: sorted\ndifferent: stream\ndifferent: text\ndatabase 0: 9 keys differ";
    ensure!(code == 3 && text.starts_with(expected), text);

    let options = ["--database", "5", "--other-database", "2"];
    let state = server.directory().join("tandem-copy-5.json");
    fs::write(&state, "{")?;
    Copying::start(source, &server, &options)?.ends_with(1, &["is not the state of a copy"])?;
    fs::remove_file(state)?;
    Copying::start(source, &server, &options)?
        .ends_with(0, &["all 1 keys are equal", "database 0 has keys too"])
}

#[test]
#[ignore = "needs redis-server"]
fn a_copy_does_not_resume_from_a_source_that_has_lost_its_data() -> Result<()> {
    let _story = Story::begin();
    let redis = Redis::start_with(&["--notify-keyspace-events", "KA"]);
    let (source, target) = (Instance::at(redis.port), Server::start(&[])?);
    ask::<()>(source, "SET only 1")?;
    Copying::start(source, &target, &[])?.wait_for(CAUGHT_UP)?;
    ask::<()>(source, "FLUSHALL")?;
    Copying::start(source, &target, &[])?.ends_with(1, &["--allow-deletions"])?;
    ensure!(ask::<bool>(target.instance(), "EXISTS only")?);
    let options = ["--allow-deletions", "--no-follow"];
    Copying::start(source, &target, &options)?.ends_with(0, &["all 0 keys"])
}

#[test]
#[ignore = "needs Kvrocks"]
fn a_scan_of_kvrocks_that_ends_early_is_reported() -> Result<()> {
    let (_story, directory) = (Story::begin(), tempfile::tempdir()?);
    let (kvrocks, target) = (Redis::start_kvrocks(directory.path()), Server::start(&[])?);
    let source = Instance::at(kvrocks.port);
    ask::<()>(source, "CONFIG SET redis-cursor-compatible no")?;
    let members: Vec<_> = (-15..100).map(|number: i32| number.to_string()).collect();
    ask::<()>(source, &format!("SADD s {}", members.join(" ")))?;
    Copying::start(source, &target, &["--no-follow"])?.ends_with(3, &["redis-cursor-compatible"])
}

#[test]
#[ignore = "needs Kvrocks"]
fn one_kvrocks_under_two_names_is_refused() -> Result<()> {
    let _story = Story::begin();
    let directories = [tempfile::tempdir()?, tempfile::tempdir()?];
    let servers = directories
        .each_ref()
        .map(|it| Redis::start_kvrocks(it.path()));
    let [one, other] = servers.each_ref().map(|it| Instance::at(it.port));
    fails(
        one,
        &format!("compare localhost:{}", one.port),
        "the same instance",
    )?;
    let (code, text) = compare(other, one)?;
    ensure!(code == 0, text);
    Ok(())
}

#[test]
#[ignore = "needs redis-server"]
fn a_copy_names_changing_keys_and_verifies_only_after_a_quiet_second() -> Result<()> {
    let _story = Story::begin();
    let redis = Redis::start_with(&["--notify-keyspace-events", "KA"]);
    let (source, target) = (Instance::at(redis.port), Server::start(&[])?);
    let cut_over = |code, texts: &[&str]| {
        let copying = Copying::start(source, &target, &[])?;
        copying.wait_for(CAUGHT_UP)?;
        let begun = Instant::now();
        copying.process.signal(Signal::INT)?;
        copying.ends_with(code, texts)?;
        anyhow::Ok(begun.elapsed())
    };
    under_writes(source, || {
        cut_over(3, &["changing: counter\n", "keep changing"])
    })?;
    let elapsed = cut_over(0, &["verified"])?;
    ensure!(elapsed >= Duration::from_secs(1), "it took {elapsed:?}");
    Ok(())
}

#[test]
#[ignore = "needs redis-server"]
fn a_copy_from_a_disconnected_replica_is_not_verified() -> Result<()> {
    let _story = Story::begin();
    let (redis, target) = (Redis::start(), Server::start(&[])?);
    let source = Instance::at(redis.port);
    let detach = format!("REPLICAOF 127.0.0.1 {}", ports::free()?);
    run_all(source, &["SET stale 1", &detach])?;
    Copying::start(source, &target, &[])?.ends_with(1, &["a replica without a link"])?;
    ask::<()>(source, "REPLICAOF NO ONE")?;
    Copying::start(source, &target, &[])?.ends_with(0, &["all 1 keys are equal"])
}
