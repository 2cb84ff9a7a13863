//! Converts append-only files to RDB data, by replaying them on a server that has no clients.
//!
//! The commands cannot be sent to the target as they are. It would remove keys whose expiry a later command extends,
//! apply `FLUSHALL` to its own keys, and count an `INCR` twice when an import is repeated.

use super::error::ImportError;
use super::manifest::Part;
use super::writer::Writer;
use super::{replay, snapshot};
use crate::feed::objects::{copy_objects, write_objects};
use crate::state::server::Server;
use anyhow::{Context as _, anyhow, bail};
use std::io::{BufRead, BufReader, Seek, Write};
use std::time::Duration;
use tandem_execute::aof::{Commands, Logged, REPAIR};
use tandem_execute::{Dialect, RdbFile, RdbWriter};
use tandem_instance::Instance;
use tandem_instance::identity::Target;
use tandem_instance::import_state::Marker;
use tandem_merge::stamp::ms_of;
use tandem_store::SYSTEM;

/// Bytes of commands after which the log is written.
const FLUSH_BYTES: u64 = 256 << 10;

const DETOUR: &str = "load the file into the server that wrote it, and import the result of BGSAVE";

/// Replays the files on an empty server, and writes the result to `out` as an RDB file.
pub(crate) fn convert(server: &Server, parts: &[Part], out: &mut impl Write) -> anyhow::Result<()> {
    let mut writer = Writer::new(server);
    let meta = server.instance.meta();
    // The marker keeps the server from removing expired keys.
    writer.set_marker(Some(&Marker {
        source: Target {
            host: "file".to_owned(),
            port: 0,
        },
        instance_id: meta.instance_id,
        server_id: meta.server_id,
        is_incomplete: true,
        awaits_snapshot: false,
        loaded: Vec::new(),
    }))?;
    for (index, part) in parts.iter().enumerate() {
        let replayed = replay_part(&mut writer, part, index == 0);
        let name = part.path.file_name().unwrap_or_default();
        replayed.with_context(|| format!("failed to replay `{}`", name.display()))?;
    }
    // An expiry time in the past was stored as the current millisecond, which has to end first.
    let now_ms = || ms_of(server.instance.clock.now());
    let replayed_ms = now_ms();
    while now_ms() <= replayed_ms + 1 {
        std::thread::sleep(Duration::from_millis(1));
    }
    write_rdb(&server.instance, out)
        .context("failed to write a temporary file; set TMPDIR to another disk")
}

/// Whether the input begins with RDB data.
pub(super) fn is_rdb(input: &mut impl BufRead) -> std::io::Result<bool> {
    let head = input.fill_buf()?;
    Ok(head.starts_with(b"REDIS") || head.starts_with(b"VALKEY"))
}

fn replay_part(writer: &mut Writer<'_>, part: &Part, is_first: bool) -> anyhow::Result<()> {
    let mut input = BufReader::new(&part.file);
    input.rewind()?;
    if is_first && is_rdb(&mut input)? {
        let mut file = RdbFile::open(&mut input)?;
        snapshot::load(&mut file, writer).map_err(explain)?;
    } else if part.path.extension().is_some_and(|end| end == "rdb") {
        bail!("it does not begin like an RDB file; copy it again");
    }
    let offset = input.stream_position()?;
    let mut commands = Commands::new(input, offset);
    // No client sees the server and an error discards it, so the commands of a transaction need not wait for `EXEC`.
    let (mut database, mut transaction, mut flushed) = (0, None, 0);
    while let Some(Logged { at, words }) = commands.next_command()? {
        match (&words[0].to_ascii_lowercase()[..], transaction) {
            (b"multi", None) => transaction = Some(at),
            (b"exec", Some(_)) => transaction = None,
            (b"multi" | b"exec", _) => bail!("MULTI and EXEC do not match at byte {at}; {REPAIR}"),
            _ => replay::apply(writer, &[words], &mut database)
                .map_err(explain)
                .with_context(|| format!("stopped at byte {at}"))?,
        }
        if at - flushed >= FLUSH_BYTES {
            writer.flush().map_err(|error| explain(error.into()))?;
            flushed = at;
        }
    }
    if let Some(at) = transaction {
        bail!("it is cut off in the transaction at byte {at}; {REPAIR}");
    }
    Ok(())
}

/// Replaces the remedies for a replication stream with those for a file.
fn explain(error: ImportError) -> anyhow::Error {
    match error {
        ImportError::Connection(error) => {
            anyhow!("its RDB data is cut off or unreadable ({error}); copy it again")
        }
        ImportError::Unsupported(command) => anyhow!("`{command}` cannot be imported; {DETOUR}"),
        ImportError::Command { command, reason } => {
            anyhow!("`{command}` failed: {reason}; {DETOUR}")
        }
        ImportError::Database(_) => anyhow!("it uses a database above 255; move those keys"),
        ImportError::Store(error) => {
            anyhow!(error).context("failed to write to the temporary store in TMPDIR")
        }
        error => error.into(),
    }
}

/// Writes the functions, and the keys that have not expired.
fn write_rdb(instance: &Instance, out: &mut impl Write) -> anyhow::Result<()> {
    let mut written = Ok(());
    let mut sink = |part: &[u8]| {
        if written.is_ok() {
            written = out.write_all(part);
        }
    };
    let mut file = RdbWriter::new(Dialect::Latest, &mut sink);
    for database in instance
        .store
        .get(SYSTEM)
        .into_iter()
        .chain(instance.store.selectable())
    {
        let mut cursor = Some(0);
        while let Some(from) = cursor {
            let (objects, next) = copy_objects(database, from)?;
            let numbering = instance.store.numberings().current();
            write_objects(
                instance,
                &objects,
                &numbering,
                instance.clock.present(),
                &mut file,
            )?;
            cursor = (next != 0).then_some(next);
        }
    }
    file.finish();
    written?;
    Ok(out.flush()?)
}
