//! Full disks, and fsync calls as strace counts them.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::{ScratchDirectory, ServerProcess};
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Instance, Server, Story, ports, scaled, wait_until_equal};

use crate::stage::{EQUAL_TIMEOUT, TIMEOUT, noise, replica_of, streams_from_primary};

const DISK_MEGABYTES: u64 = 64;
/// Returns the command prefix that runs a program in its own mount namespace.
fn own_mounts() -> Result<&'static [&'static str]> {
    let ways: [&[&str]; 2] = [&["unshare", "-m"], &["unshare", "-r", "-m"]];
    let permitted = ways.into_iter().find(|words| {
        let mut command = Command::new(words[0]);
        command
            .args(&words[1..])
            .args(["mount", "-t", "tmpfs", "tmpfs", "/mnt"]);
        command.output().is_ok_and(|output| output.status.success())
    });
    permitted.context(
        "failed to mount a small disk: install unshare, and run as root or permit user namespaces",
    )
}

/// Configures a server to keep its data on a small private file system, which disappears with the process.
pub(crate) fn on_small_disk(server: &mut Server) -> Result<()> {
    std::fs::create_dir_all(server.data())?;
    run_after(server, &mount_command(&server.data()))
}

/// Configures a server to start with a copy of its data on such a file system, which the ballast has filled.
fn on_full_disk(server: &mut Server) -> Result<()> {
    let mount = mount_command(&server.data());
    let data = server.data().display().to_string();
    let fill = format!("! cat /dev/zero >'{data}/ballast'");
    // The working directory stays below the mount.
    let script = format!("(cd '{data}' && {mount} && cp -R . '{data}') && {fill}");
    run_after(server, &script)
}

/// Removes the ring of a killed server, whose logs have all of it. Its start would free that space.
fn remove_ring(server: &Server) {
    for name in ["RING.0", "RING.1"] {
        std::fs::remove_file(server.data().join(name)).ok();
    }
}

fn mount_command(directory: &Path) -> String {
    let directory = directory.display();
    format!("mount -t tmpfs -o size={DISK_MEGABYTES}m tmpfs '{directory}'")
}

/// Configures a server to start in a mount namespace of its own, after a shell command.
fn run_after(server: &mut Server, command: &str) -> Result<()> {
    let script = format!("{command} && exec \"$@\"");
    let mut words = own_mounts()?.to_vec();
    words.extend(["sh", "-c", &script, "sh"]);
    server.run_under(&words);
    Ok(())
}

/// Returns the path, from outside the server's mount namespace, of the file that fills its disk.
pub(crate) fn ballast(server: &Server) -> PathBuf {
    let data = server.data();
    let inside = data.strip_prefix("/").unwrap_or(&data);
    Path::new(&format!("/proc/{}/root", server.id()))
        .join(inside)
        .join("ballast")
}

/// Writes a file until the disk is full.
pub(crate) fn fill(path: &Path) -> Result<()> {
    let mut file = File::create(path).context("failed to make the ballast")?;
    let block = vec![7; 64 << 10];
    let full = (0..DISK_MEGABYTES * 32).any(|_| file.write_all(&block).is_err());
    ensure!(full, "the disk does not fill");
    Ok(())
}

/// Writes until a write is refused, and returns the error.
fn write_until_refused(instance: Instance) -> Result<String> {
    let (value, mut connection) = ("v".repeat(4096), instance.connect()?);
    let mut set = |index| {
        redis::cmd("SET")
            .arg(format!("until:{index}"))
            .arg(&value)
            .exec(&mut connection)
    };
    let refusal = (0..DISK_MEGABYTES * 1024).find_map(|index| set(index).err());
    Ok(refusal
        .context("all writes fit onto a full disk")?
        .to_string())
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_full_disk_refuses_writes_and_recovers_by_itself() -> Result<()> {
    let story = Story::begin();
    let mut primary = Server::prepare(ports::free()?, &[("server-id", "1")])?;
    on_small_disk(&mut primary)?;
    primary.start_again()?;
    let replica = replica_of(primary.port(), &[])?;
    let both = [primary.instance(), replica.instance()];
    let before = Load::new("before", 0..2000);
    before.write(both[0], 2)?;

    fill(&ballast(&primary))?;
    let refusal = write_until_refused(both[0])?;
    ensure!(refusal.contains("MISCONF"), refusal);
    both[0].ask::<()>(&["DEL", "until:0"])?;
    before.check(both[0], &[])?;
    std::fs::remove_file(ballast(&primary))?;
    let begun = Instant::now();
    wait_for("writes again", TIMEOUT, || {
        both[0].ask::<String>(&["SET", "again", "1"]).map(Some)
    })?;
    story.says(format_args!(
        "writes again {} ms after there is room",
        begun.elapsed().as_millis()
    ));
    wait_until_equal(&both, EQUAL_TIMEOUT)?;
    before.check(both[1], &[])
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_full_disk_of_a_replica_stops_only_it_and_it_catches_up() -> Result<()> {
    let story = Story::begin();
    let primary = Server::start(&[("server-id", "1")])?;
    let target = format!("127.0.0.1 {}", primary.port());
    let options = [("server-id", "1"), ("replicaof", target.as_str())];
    let mut replica = Server::prepare(ports::free()?, &options)?;
    on_small_disk(&mut replica)?;
    replica.start_again()?;
    streams_from_primary(&replica)?;
    let both = [primary.instance(), replica.instance()];
    Load::new("before", 0..1000).write(both[0], 1)?;
    wait_until_equal(&both, EQUAL_TIMEOUT)?;

    fill(&ballast(&replica))?;
    let during = Load::new("during", 0..20_000).with_value_bytes(500);
    let took = during.write(both[0], 4)?;
    ensure!(
        both[1].keys()? < both[0].keys()?,
        "the replica cannot have all of it"
    );
    std::fs::remove_file(ballast(&replica))?;
    let lag = wait_until_equal(&both, EQUAL_TIMEOUT)?;
    during.check(both[1], &[])?;
    story.says(format_args!(
        "the master wrote on ({} ms), the replica was equal {} ms after there was room",
        took.as_millis(),
        lag.as_millis()
    ));
    Ok(())
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_volume_that_the_data_has_filled_is_freed_by_a_flush() -> Result<()> {
    let _story = Story::begin();
    let options = [("binlog-file-size", "2mb"), ("maxmemory", "32mb")];
    let mut server = Server::prepare(ports::free()?, &options)?;
    on_small_disk(&mut server)?;
    server.start_again()?;
    let instance = server.instance();
    let mut round = 0;
    wait_for("a full volume", 4 * TIMEOUT, || {
        round += 1;
        let value = noise(1 << 18);
        let refusal = instance
            .ask::<()>(&["SET", &format!("key:{round}"), &value])
            .err();
        Ok(refusal.filter(|it| format!("{it:#}").contains("MISCONF") && round > 150))
    })?;
    ensure!(instance.ask::<u64>(&["STRLEN", "key:1"])? == 1 << 18);
    ensure!(instance.ask::<u64>(&["DEL", "key:1"])? == 1);
    instance.ask::<()>(&["FLUSHALL"])?;
    wait_for("most of the volume free", TIMEOUT, || {
        let status = instance.status()?;
        Ok(status
            .volume
            .filter(|it| status.writable && it.free_bytes > it.total_bytes / 4 * 3)
            .map(drop))
    })
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_start_without_a_free_byte_names_the_remedy_and_one_more_megabyte_is_enough() -> Result<()> {
    let _story = Story::begin();
    let mut server = Server::start(&[])?;
    let instance = server.instance();
    let before = Load::new("before", 0..2000);
    before.write(instance, 2)?;
    server.kill();
    remove_ring(&server);
    on_full_disk(&mut server)?;
    server.start_again()?;

    before.check(instance, &[])?;
    let refusal = instance.refusal(&["FLUSHALL"])?;
    ensure!(
        refusal.contains("MISCONF") && refusal.contains("enlarge"),
        refusal
    );
    let ballast = File::options().write(true).open(ballast(&server))?;
    ballast.set_len(ballast.metadata()?.len() - (1 << 20))?;
    wait_for("a flush", TIMEOUT, || {
        instance.ask::<()>(&["FLUSHALL"]).map(Some)
    })?;
    ensure!(instance.keys()? == 0);
    Ok(())
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_start_without_a_free_byte_leaves_half_created_databases_for_later() -> Result<()> {
    let _story = Story::begin();
    let mut server = Server::start(&[])?;
    let instance = server.instance();
    let before = Load::new("before", 0..100);
    before.write(instance, 2)?;
    let run_in = |number: u32, command: &redis::Cmd| -> Result<()> {
        let mut connection = instance.connect()?;
        redis::cmd("SELECT").arg(number).exec(&mut connection)?;
        Ok(command.exec(&mut connection)?)
    };
    run_in(4, &redis::Cmd::get("key"))?;
    server.kill();
    // A database gets its mark, its log and its sync point, in this order.
    let data = server.data();
    for name in ["db1", "db2", "db3"] {
        let mut copy = Command::new("cp");
        copy.arg("-R").arg(data.join("db4")).arg(data.join(name));
        ensure!(copy.status()?.success(), "failed to copy a database");
    }
    for file in ["db1/SYNCED", "db2/SYNCED", "db3/SYNCED"] {
        std::fs::remove_file(data.join(file))?;
    }
    std::fs::remove_dir_all(data.join("db1/log"))?;
    std::fs::remove_dir_all(data.join("db2/log"))?;
    std::fs::create_dir(data.join("db2/log"))?;
    std::fs::write(data.join("db3/log/log.0000000001"), [])?;
    on_full_disk(&mut server)?;
    server.start_again()?;

    before.check(instance, &[])?;
    std::fs::remove_file(ballast(&server))?;
    for number in 1..=3 {
        wait_for("a write to the completed database", TIMEOUT, || {
            run_in(number, &redis::Cmd::set("key", 1)).map(Some)
        })?;
    }
    Ok(())
}

#[test]
#[ignore = "needs a mount namespace"]
fn voters_without_a_free_byte_name_the_remedy_at_once_and_elect_after_it() -> Result<()> {
    let _story = Story::begin();
    let mut voters = Server::voters(&[], Server::start_on)?;
    let instances = voters.each_ref().map(Server::instance);
    instances[0].wait_until_electing(TIMEOUT)?;
    let before = Load::new("before", 0..100);
    before.write(instances[0], 2)?;
    voters.iter_mut().for_each(Server::kill);
    for voter in &mut voters {
        remove_ring(voter);
        on_full_disk(voter)?;
        voter.start_again()?;
    }

    instances[0].refuses(&["GET", "key"], "enlarge the volume")?;
    instances[0].refuses(&["DEL", "key"], "enlarge the volume")?;
    let reason = instances[0].status()?.not_writable_reason;
    ensure!(reason.is_some_and(|it| it.starts_with("MISCONF")));
    for instance in instances {
        wait_for("the obstacle", TIMEOUT, || {
            let obstacle = instance.info("replication")?.remove("quorum_obstacle");
            Ok(obstacle.filter(|it| it.contains("enlarge the volume")))
        })?;
    }
    for voter in &voters {
        std::fs::remove_file(ballast(voter))?;
    }
    let primary = wait_for("a primary", TIMEOUT, || {
        let accepts = |it: &Instance| it.ask::<()>(&["SET", "again", "1"]).is_ok();
        Ok(instances.into_iter().find(accepts))
    })?;
    before.check(primary, &[])
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_fast_writer_on_a_nearly_full_volume_is_slowed_and_never_refused() -> Result<()> {
    let _story = Story::begin();
    let mut server = Server::prepare(ports::free()?, &[])?;
    on_small_disk(&mut server)?;
    server.start_again()?;
    let taken_bytes = (DISK_MEGABYTES << 20) * 80 / 100;
    std::fs::write(ballast(&server), vec![7; taken_bytes as usize])?;
    let mut batch = redis::pipe();
    for key in 0..250 {
        batch.cmd("SET").arg(key).arg(noise(4_000));
    }
    let mut connection = server.instance().connect()?;
    // This is twice the free space, and a fifth of a log segment.
    for _ in 0..20 {
        batch.exec(&mut connection)?;
    }
    Ok(())
}

/// Counts the syncs of a server during `run`.
fn count_syncs(server: &Server, run: impl FnOnce() -> Result<()>) -> Result<usize> {
    let directory = ScratchDirectory::new(None)?;
    let traced = directory.path().join("calls");
    let options = [
        "--trace=fsync,fdatasync",
        &format!("--output={}", traced.display()),
    ];
    let mut tracer = ServerProcess::trace(server.id(), &options, &directory.path().join("output"))?;
    run()?;
    tracer.signal(Signal::INT)?;
    wait_for("the end of strace", Duration::from_secs(10), || {
        Ok(tracer.ended())
    })?;
    // strace prints a call twice if another thread interrupts it. Count only its start.
    let calls = std::fs::read_to_string(&traced)?;
    let begun = calls
        .lines()
        .filter(|line| line.contains("sync(") && !line.contains("resumed"));
    Ok(begun.count())
}

#[test]
#[ignore = "needs strace"]
fn the_number_of_syncs_matches_appendfsync() -> Result<()> {
    let story = Story::alone();
    let writes = scaled(2000);
    for fsync in ["always", "everysec", "no"] {
        let server = Server::start(&[("appendfsync", fsync)])?;
        let mut connection = server.instance().connect()?;
        let mut took = Duration::ZERO;
        let syncs = count_syncs(&server, || {
            let begun = Instant::now();
            for index in 0..writes {
                redis::cmd("SET")
                    .arg("k")
                    .arg(index)
                    .query::<String>(&mut connection)?;
            }
            took = begun.elapsed();
            Ok(())
        })?;
        story.says(format_args!(
            "{fsync}: {syncs} syncs for {writes} writes one after another in {} ms",
            took.as_millis()
        ));
        if fsync == "always" {
            ensure!(
                syncs >= writes,
                "{syncs} syncs for {writes} acknowledged writes"
            );
        } else {
            let most = 20 + 5 * took.as_secs() as usize;
            ensure!(syncs <= most, "{syncs} syncs at {fsync} in {took:?}");
        }
    }
    Ok(())
}
