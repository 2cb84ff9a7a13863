//! Converts append-only files to RDB data, by replaying them on a server that has no clients.
//!
//! The commands cannot be sent to the target as they are. It would remove keys whose expiry a later command extends,
//! apply `FLUSHALL` to its own keys, and count an `INCR` twice when an import is repeated.

use super::error::ImportError;
use super::manifest::Part;
use super::writer::Writer;
use super::{replay, snapshot};
use crate::instance::identity::Target;
use crate::instance::import_state::Marker;
use crate::state::functions;
use crate::state::server::Server;
use anyhow::{Context as _, anyhow, bail};
use std::io::{BufRead, BufReader, Seek, Write};
use std::time::Duration;
use tandem_execute::{RdbFile, dump_libraries};
use tandem_merge::Kind;
use tandem_merge::stamp::ms_of;
use tandem_proto::aof::{Commands, Logged, REPAIR};
use tandem_proto::value::{Value, decode};
use tandem_store::SYSTEM;

/// Bytes of commands after which the log is written.
const FLUSH_BYTES: u64 = 256 << 10;
const SCAN_KEYS: usize = 1000;
/// Size of the version and the checksum that follow the RDB data in a dump.
const FOOTER_BYTES: usize = 10;
/// Bytes of the RDB format. `LENGTH` precedes a length of 32 bits.
const LENGTH: u8 = 0x80;
const EXPIRY_MS: u8 = 252;
const SELECT: u8 = 254;
const END: u8 = 255;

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
    write_rdb(&writer, out).context("failed to write a temporary file; set TMPDIR to another disk")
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

/// Writes the functions, and the keys that have not expired. One value at a time is in memory.
fn write_rdb(writer: &Writer<'_>, out: &mut impl Write) -> anyhow::Result<()> {
    let instance = &writer.server.instance;
    out.write_all(b"REDIS0014")?;
    let libraries = writer.lock(SYSTEM, &[functions::KEY])?.read(|view| {
        let draft = view.draft();
        let codes = draft.by_insertion(functions::KEY, Kind::Hash);
        let codes: Vec<Vec<u8>> = codes.map(|(_, code)| code.to_vec()).collect();
        dump_libraries(codes.iter().map(Vec::as_slice))
    })?;
    out.write_all(&libraries[..libraries.len() - FOOTER_BYTES])?;
    let numbering = instance.store.numberings().current();
    for database in instance.store.selectable() {
        let number = numbering.number_of(database.number);
        out.write_all(&[SELECT, LENGTH])?;
        out.write_all(&number.to_be_bytes())?;
        let origins = database.commit().history.origins.clone();
        let mut cursor = 0;
        loop {
            let (now, mut keys) = (instance.clock.now(), Vec::new());
            cursor = database.scan(cursor, SCAN_KEYS, |object| {
                let exists = object.kind(now, &origins).is_some();
                keys.extend(exists.then(|| object.key().to_vec()));
                exists
            })?;
            for key in keys {
                write_key(writer, number, &key, out)?;
            }
            if cursor == 0 {
                break;
            }
        }
    }
    // A checksum of 0 stands for none.
    out.write_all(&[END, 0, 0, 0, 0, 0, 0, 0, 0])?;
    Ok(out.flush()?)
}

fn write_key(
    writer: &Writer<'_>,
    database: u32,
    key: &[u8],
    out: &mut impl Write,
) -> anyhow::Result<()> {
    let expiry = replay::read(writer, database, &[b"PEXPIRETIME", key])?;
    if let Some((Value::Integer(unix_ms @ 0..), _)) = decode(&expiry)? {
        out.write_all(&[EXPIRY_MS])?;
        out.write_all(&unix_ms.to_le_bytes())?;
    }
    // `decode` would copy the dump, and refuse one of more than 1 GiB.
    let reply = replay::read(writer, database, &[b"DUMP", key])?;
    let dump = reply.splitn(2, |byte| *byte == b'\n').nth(1);
    let Some(dump) = dump.and_then(|dump| dump.strip_suffix(b"\r\n")) else {
        let (key, reply) = (key.escape_ascii(), reply.escape_ascii());
        bail!("DUMP of `{key}` returned `{reply}`");
    };
    out.write_all(&[dump[0], LENGTH])?;
    out.write_all(&u32::try_from(key.len())?.to_be_bytes())?;
    out.write_all(key)?;
    Ok(out.write_all(&dump[1..dump.len() - FOOTER_BYTES])?)
}
