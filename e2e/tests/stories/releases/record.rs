//! Records the archive of a release. It is kept if `TANDEM_RECORD_RELEASE` is set to the version.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use redis::Value;
use serde_json::json;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::ServerProcess;
use tandem_e2e::story::local::copy_directory;
use tandem_e2e::story::{Instance, Local, Server, Sharded, Story, binary, ports, wait_until_equal};

use crate::backup::store::{moment, wait_for_archive};
use crate::stage::{TIMEOUT, streams_from_primary, succeeds, wait_for_purge};

pub(super) const ARCHIVES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../e2e/tests/stories/releases/archives"
);
pub(super) const OPTIONS: &[(&str, &str)] = &[
    ("server-id", "7"),
    ("binlog-file-size", "1mb"),
    ("expire-logs-nums", "1"),
];
const WORKLOAD: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../e2e/tests/stories/releases/workload.txt"
);

/// The part of the archive, the example that it runs, and the Service of each master.
type Deployment = (&'static str, &'static str, &'static [&'static str]);
pub(super) const PAIR: Deployment = ("local", "double-master.yaml", &["a", "b"]);
pub(super) const QUORUM: Deployment = ("quorum", "single-master.yaml", &["rw"]);

/// One key in each of four partitions.
pub(super) const SHARDED_KEYS: [&str; 4] = ["b", "c", "d", "a"];

/// Reads a key of a database that was swapped.
const SWAPPED_QUERY: &str =
    "EVAL redis.call('SELECT',6);return(redis.call('GET',KEYS[1])) 1 swapped";

/// For `tandem local`, which must not fail over because the machine is busy.
pub(super) const TIMEOUT_FACTOR: u64 = 10;

/// Fills collections beyond 64 KiB, the size from which every type is stored in pages, and writes a string with a stub.
/// The last hash has pages only because it exceeds 4 KiB.
const LIBRARY: &str = "#!lua name=%
redis.register_function('%_fill', function(keys)
  for i = 1, 400 do
    local element = i .. string.rep('.', 200)
    redis.call('HSET', keys[1], i, element)
    redis.call('RPUSH', keys[2], element)
    redis.call('SADD', keys[3], element)
    redis.call('ZADD', keys[4], i, element)
    redis.call('XADD', keys[5], i, 'f', element)
  end
  for i = 1, 50 do
    redis.call('HSET', keys[7], 100 - i, string.rep('.', 200))
  end
  redis.call('SET', keys[6], string.rep('.', 600))
end)
redis.register_function{function_name='%_name', callback=function() return '%' end, flags={'no-writes'}}";

pub(super) fn tar(mode: &str, archive: &Path, directory: &Path) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.arg(mode)
        .arg(archive)
        .args(["--exclude=*.log", "."])
        .current_dir(directory);
    ensure!(tar.status()?.success(), "{tar:?} failed");
    Ok(())
}

/// Runs a command, and returns its reply as text.
pub(super) fn reply(at: Instance, command: &str) -> Result<String> {
    text(at.ask(&command.split(' ').collect::<Vec<_>>())?)
}

fn text(value: Value) -> Result<String> {
    Ok(match value {
        Value::Nil => "nil".to_owned(),
        Value::Array(items) => {
            let items: Result<Vec<_>> = items.into_iter().map(text).collect();
            format!("[{}]", items?.join(" "))
        }
        other => redis::from_redis_value(other)?,
    })
}

/// Starts an empty replica. Returns it with the link port of its source.
pub(super) fn dialling_replica() -> Result<(Server, TcpListener)> {
    let port = ports::free()?;
    let listener = TcpListener::bind(("127.0.0.1", port + ports::LINK_OFFSET))?;
    listener.set_nonblocking(true)?;
    let replica =
        Server::start(&[OPTIONS, &[("replicaof", &format!("127.0.0.1 {port}"))]].concat())?;
    Ok((replica, listener))
}

pub(super) fn accept(listener: &TcpListener) -> Result<TcpStream> {
    let (link, _) = wait_for("a link", TIMEOUT, || Ok(listener.accept().ok()))?;
    link.set_write_timeout(Some(TIMEOUT))?;
    Ok(link)
}

/// Forwards bytes until the connection ends. The thread returns them.
fn tap(mut from: TcpStream, mut to: TcpStream) -> JoinHandle<Vec<u8>> {
    std::thread::spawn(move || {
        let (mut bytes, mut buffer) = (Vec::new(), [0; 8192]);
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            bytes.extend(&buffer[..count]);
            to.write_all(&buffer[..count]).ok();
        }
        to.shutdown(Shutdown::Both).ok();
        bytes
    })
}

/// Runs the writes of the workload, and returns its queries.
fn write(at: Instance, prefix: &str) -> Result<Vec<String>> {
    at.ask::<()>(&["FUNCTION", "LOAD", &LIBRARY.replace('%', prefix)])?;
    let mut queries = Vec::new();
    for line in fs::read_to_string(WORKLOAD)?.replace('%', prefix).lines() {
        if let Some(query) = line.strip_prefix("? ") {
            queries.push(query.to_owned());
        } else if !line.is_empty() && !line.starts_with('#') {
            reply(at, line)?;
        }
    }
    Ok(queries)
}

fn record_replies(at: Instance, queries: &[String], file: &Path) -> Result<()> {
    let mut replies = BTreeMap::new();
    for query in queries {
        replies.insert(query, reply(at, query)?);
    }
    Ok(fs::write(file, serde_json::to_vec_pretty(&replies)?)?)
}

/// Lets two writes of one master lose, and waits until all journals of conflicts have folded them into one entry.
fn overrule_twice(loser: Instance, winner: Instance, instances: &[Instance]) -> Result<()> {
    for command in ["DEBUG CUT-LINKS 60000", "SET hot first", "SET hot second"] {
        reply(loser, command)?;
    }
    // The winner must have the later time, and the clocks of servers differ by a few milliseconds.
    std::thread::sleep(Duration::from_millis(100));
    reply(winner, "SET hot third")?;
    reply(loser, "DEBUG CUT-LINKS 0")?;
    wait_for("a folded conflict", TIMEOUT, || {
        for at in instances {
            let journal = reply(*at, "TANDEM CONFLICTS")?;
            ensure!(journal.contains("count 2"), "{at} has {journal}");
        }
        Ok(Some(()))
    })
}

/// Records the directory of `tandem local` for an example, with writes through each of these Services.
fn record_local(files: &Path, (part, example, services): Deployment) -> Result<()> {
    let manifest = files.join(part).with_extension("yaml");
    fs::copy(format!("../e2e/examples/{example}"), &manifest)?;
    let mut local = Local::start_file(&manifest, TIMEOUT_FACTOR)?;
    for command in ["HINCRBY hash n 2", "SAVE", "INCR counter"] {
        for service in services {
            reply(local.service(service)?, command)?;
        }
    }
    let first = local.service(services[0])?;
    reply(first, "CONFIG SET slowlog-max-len 77")?;
    let script = reply(first, "SCRIPT LOAD return(1)")?;
    let instances = local.instances()?;
    if let Some(second) = services.get(1) {
        overrule_twice(first, local.service(second)?, &instances)?;
    }
    wait_until_equal(&instances, TIMEOUT)?;
    let queries = [
        "HGET hash n",
        "GET counter",
        "CONFIG GET slowlog-max-len",
        &format!("SCRIPT EXISTS {script}"),
        "TANDEM CONFLICTS",
        "TANDEM DIGEST 0",
    ];
    let queries = queries.map(str::to_owned);
    record_replies(
        instances[0],
        &queries,
        &files.join(part).with_extension("json"),
    )?;
    local.stop()?;
    copy_directory(&local.data(), &files.join(part))
}

/// Returns the specification of a cluster of quorums.
pub(super) fn sharded_spec(shards: u32) -> serde_json::Value {
    let template = json!({"singleMaster": {"replicas": 2}});
    json!({"shards": shards, "partitions": 4, "template": template})
}

/// Records a cluster in which partitions have moved, and its backup. Each key of the cluster has its name as its value.
fn record_sharded(files: &Path) -> Result<()> {
    let mut cluster = Sharded::start(sharded_spec(1), TIMEOUT_FACTOR)?;
    let seed = cluster.local.first_service();
    for key in SHARDED_KEYS {
        reply(seed, &format!("SET {key} {key}"))?;
    }
    cluster.set("shards", 2)?;
    cluster.wait_until_balanced()?;
    cluster.wait_until_equal()?;
    succeeds(seed, &format!("backup {}/sharded-backup", files.display()))?;
    cluster.local.stop()?;
    copy_directory(&cluster.local.data(), &files.join("sharded"))
}

/// Starts an archiver on the store in `files`, and waits until it has a backup to continue.
pub(super) fn start_archiver(at: Instance, files: &Path) -> Result<ServerProcess> {
    let mut command = Command::new(binary::path()?);
    command.arg("archive").arg(files.join("archive"));
    command.env("TANDEM_SERVER", at.address().to_string());
    let archiver = ServerProcess::spawn(&mut command, &files.join("archiver.log"))?;
    wait_for_archive(at, Timestamp::UNIX_EPOCH).with_context(|| archiver.last_output())?;
    Ok(archiver)
}

#[test]
#[ignore = "long"]
fn a_release_can_be_recorded() -> Result<()> {
    let _story = Story::begin();
    let mut primary = Server::start(OPTIONS)?;
    let (at, files) = (primary.instance(), primary.directory().to_owned());
    let mut queries = write(at, "saved")?;
    reply(at, "COPY saved:string swapped DB 5")?;
    reply(at, "SWAPDB 5 6")?;
    queries.push(SWAPPED_QUERY.to_owned());
    // Once the beginning of the log is purged, a replica needs a full resync.
    for _ in 0..4 {
        at.ask::<()>(&["SET", "filler", &".".repeat(1 << 20)])?;
    }
    reply(at, "DEL filler")?;
    reply(at, "SAVE")?;
    wait_for_purge(&primary)?;

    let (replica, listener) = dialling_replica()?;
    let down = accept(&listener)?;
    drop(listener);
    let up = TcpStream::connect(("127.0.0.1", at.port + ports::LINK_OFFSET))?;
    let taps = [
        ("source.link", tap(up.try_clone()?, down.try_clone()?)),
        ("replica.link", tap(down, up)),
    ];
    streams_from_primary(&replica)?;
    ensure!(replica.instance().resyncs()?.0 > 0, "no full resync");
    let archiver = start_archiver(at, &files)?;
    queries.extend(write(at, "logged")?);
    // Functions are restored from the last chunk before the moment.
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
    fs::write(files.join("archive.time"), moment().to_string())?;
    wait_for_archive(at, Timestamp::UNIX_EPOCH)?;
    drop(archiver);
    wait_until_equal(&[at, replica.instance()], TIMEOUT)?;

    record_replies(at, &queries, &files.join("replies.json"))?;
    let [first, second] = [at, replica.instance()].map(|at| reply(at, "TANDEM STATUS"));
    fs::write(
        files.join("status.json"),
        format!("[{},{}]", first?, second?),
    )?;
    succeeds(at, &format!("backup {}/backup", files.display()))?;
    primary.kill();
    for (name, tap) in taps {
        fs::write(
            files.join(name),
            tap.join().ok().context("the tap panicked")?,
        )?;
    }
    fs::remove_file(files.join("output"))?;
    record_local(&files, PAIR)?;
    record_local(&files, QUORUM)?;
    record_sharded(&files)?;
    if let Ok(version) = std::env::var("TANDEM_RECORD_RELEASE") {
        tar(
            "-czf",
            Path::new(&format!("{ARCHIVES}/{version}.tar.gz")),
            &files,
        )?;
    }
    Ok(())
}
