//! An archive of a year with a chunk every two seconds and a backup every day. The store makes up their names when it
//! is asked for them. The story prints the times, and checks the memory and the number of requests.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use jiff::Timestamp;
use serde_json::Value;
use tandem_e2e::client::wait_for;
use tandem_e2e::process::ServerProcess;
use tandem_e2e::story::http::{self, Request};
use tandem_e2e::story::{Server, Story};

use super::object_store::{Objects, listing, parse, respond, variables};
use super::store::Store;
use crate::duplication::site::ask;
use crate::stage::EQUAL_TIMEOUT;

const DAY_MS: u64 = 86_400_000;
const CHUNK_MS: u64 = 2000;
const MEMORY_MAX_KB: u64 = 64 << 10;

/// Copies of one chunk.
struct Year {
    /// The start of their keys, up to the data set.
    folder: String,
    checksum: String,
    content: Vec<u8>,
    first_ms: u64,
    /// Whether they have the layout of earlier releases.
    is_flat: bool,
}

impl Year {
    fn key(&self, index: u64) -> String {
        let (
            ms,
            Self {
                folder, checksum, ..
            },
        ) = (self.first_ms + index * CHUNK_MS, self);
        if self.is_flat {
            format!("{folder}/{ms}-{ms}-{checksum}.lz4")
        } else {
            format!(
                "{folder}.{}/{ms}-{ms}-{}-{checksum}.lz4",
                ms / 100_000_000,
                ms - CHUNK_MS
            )
        }
    }

    /// Iterates over the keys after one.
    fn keys(&self, after: &str) -> impl Iterator<Item = String> {
        let count = 365 * DAY_MS / CHUNK_MS;
        let (mut low, mut high) = (0, count);
        while low < high {
            let middle = u64::midpoint(low, high);
            (low, high) = if *self.key(middle) > *after {
                (low, middle)
            } else {
                (middle + 1, high)
            };
        }
        (low..count).map(|index| self.key(index))
    }
}

#[derive(Default)]
struct Bucket {
    objects: Objects,
    year: Option<Year>,
}

impl Bucket {
    fn respond(&mut self, request: &Request) -> (u16, Vec<u8>) {
        let (key, parameter) = parse(request);
        let Some(year) = self.year.as_ref().filter(|_| request.method == "GET") else {
            return respond(&mut self.objects, request, 1000);
        };
        if parameter("prefix").starts_with(&year.folder) {
            let after = parameter("start-after").max(parameter("continuation-token"));
            let mut keys: Vec<String> = year
                .keys(&after)
                .take(1001)
                .chain(self.objects.keys().cloned())
                .collect();
            keys.sort();
            (200, listing(keys.into_iter(), &parameter, 1000))
        } else if key.contains(&year.checksum) {
            (200, year.content.clone())
        } else {
            respond(&mut self.objects, request, 1000)
        }
    }

    /// Makes a year of copies of the first or the last chunk.
    fn copy_chunk(&mut self, first_ms: u64, is_earlier: bool) -> Result<()> {
        let is_chunk = |key: &String| key.contains("/log/") && key.contains(".lz4");
        let mut chunks = self.objects.iter().filter(|(key, _)| is_chunk(key));
        let (key, content) = if is_earlier {
            chunks.next()
        } else {
            chunks.next_back()
        }
        .context("no chunk")?;
        self.year = Some(Year {
            folder: key.split('.').next().unwrap_or_default().to_owned(),
            checksum: key[key.len() - 68..key.len() - 4].to_owned(),
            content: content.clone(),
            first_ms,
            is_flat: is_earlier,
        });
        Ok(())
    }

    /// Copies the first backup to each day of the year before it.
    fn copy_backup(&mut self, now_ms: u64) -> Result<()> {
        let mut parts = self.objects.clone();
        parts.retain(|key, _| !key.contains("/log/"));
        for begun_ms in (1..365).map(|days| now_ms - days * DAY_MS) {
            let time = Timestamp::from_millisecond(begun_ms as i64)?.strftime("%Y%m%dT%H%M%SZ");
            for (key, content) in &parts {
                let (name, mut content) =
                    (key.rsplit('/').next().unwrap_or_default(), content.clone());
                if name == "manifest.json" {
                    let mut fields: Value = serde_json::from_slice(&content)?;
                    fields
                        .as_object_mut()
                        .context("no fields")?
                        .remove("checksum");
                    for field in ["/begun_ms", "/base/begun_ms", "/base/ended_ms"] {
                        *fields.pointer_mut(field).context(field)? = begun_ms.into();
                    }
                    content = serde_json::to_vec(&fields)?;
                }
                self.objects
                    .insert(format!("shop/{time}-00000000/{name}"), content);
            }
        }
        Ok(())
    }
}

/// Returns the most memory that a process has used so far.
fn peak_kb(process: &ServerProcess) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.id())).ok()?;
    let field = |name| {
        status
            .split(name)
            .nth(1)?
            .split_whitespace()
            .next()?
            .parse::<u64>()
            .ok()
    };
    // The pages of the program's file do not count, because a debug build has many more.
    Some(field("VmHWM:")?.saturating_sub(field("RssFile:")?))
}

#[test]
#[ignore = "slow"]
fn the_tools_do_not_list_a_whole_year() -> Result<()> {
    let story = Story::begin();
    let (server, target) = (
        Server::start(&[("server-id", "1")])?,
        Server::start(&[("server-id", "9")])?,
    );
    let (bucket, listings) = (
        Arc::new(Mutex::new(Bucket::default())),
        Arc::new(AtomicU64::new(0)),
    );
    let (shared, counted) = (Arc::clone(&bucket), Arc::clone(&listings));
    let address = http::serve(move |request| {
        counted.fetch_add(
            request.target.contains("start-after").into(),
            Ordering::Relaxed,
        );
        let (status, body) = shared.lock().unwrap().respond(&request);
        request.answer(status, &body)
    })?;
    let store = Store::with(variables(address))?;
    let at = server.instance();
    ask::<()>(at, "SET saved 1")?;
    let until = store.archive_one_write(at)?;
    let now_ms = until.as_millisecond() as u64;
    bucket.lock().unwrap().copy_backup(now_ms)?;

    let measure = |to, words: &str, is_done: &dyn Fn() -> Result<bool>| {
        listings.store(0, Ordering::Relaxed);
        let (begun, mut most_kb) = (Instant::now(), 0);
        let mut tool = ServerProcess::spawn(
            &mut store.command(to, words)?,
            &server.directory().join("tool"),
        )?;
        wait_for(words, EQUAL_TIMEOUT, || {
            most_kb = most_kb.max(peak_kb(&tool).unwrap_or(0));
            Ok((tool.ended().is_some() || is_done()?).then_some(()))
        })?;
        ensure!(
            tool.ended().is_none_or(|status| status.success()),
            tool.last_output()
        );
        let (count, time) = (listings.load(Ordering::Relaxed), begun.elapsed());
        story.says(format_args!(
            "{words}: {time:.1?}, {} MiB, {count} pages of chunks",
            most_kb >> 10
        ));
        ensure!(
            most_kb < MEMORY_MAX_KB && count < 150,
            "`{words}` takes {most_kb} kB and {count} pages"
        );
        Ok(())
    };
    // The moment is at the start of the year.
    bucket.lock().unwrap().copy_chunk(now_ms + DAY_MS, false)?;
    measure(
        target.instance(),
        &format!("restore --until {until}"),
        &|| Ok(false),
    )?;
    assert_eq!(target.instance().digest(0)?, at.digest(0)?);

    bucket
        .lock()
        .unwrap()
        .copy_chunk(now_ms - 365 * DAY_MS - 600_000, true)?;
    measure(at, "archive", &|| {
        let period = at.status()?.archive.unwrap_or_default();
        Ok((1..now_ms - 363 * DAY_MS).contains(&period.earliest_ms))
    })?;
    measure(at, "backup --keep 7", &|| Ok(false))?;
    assert_eq!(store.run(at, "backup --list")?.lines().count(), 8);
    Ok(())
}
