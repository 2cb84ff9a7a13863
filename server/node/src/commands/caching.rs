//! `CLIENT TRACKING`, `CACHING` and `TRACKINGINFO`, and the commands of clients that use them.

use crate::notify::tracking::{Mailbox, Mode, Tracking, set_writer};
use crate::state::server::Server;
use crate::state::session::Session;
use crate::state::session::names::{check_names, size_of_names};
use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use tandem_proto::Refusal;
use tandem_proto::command::{CommandId, CommandSpec, Flags, Group};
use tandem_proto::number::parse_i64;
use tandem_proto::reply::Reply;

/// Whether a command reads its keys for a client. Scripts do so through their commands.
pub(super) fn reads(spec: &CommandSpec) -> bool {
    spec.flags.contains(Flags::READONLY) && spec.group != Group::Scripting
}

/// Remembers keys that the client is about to read, if its mode requires that.
pub(super) fn remember<'k>(
    server: &Server,
    session: &Session,
    keys: impl Iterator<Item = &'k [u8]>,
) {
    let is_tracked = match session.caching.tracking.as_ref().map(|one| one.mode) {
        None | Some(Mode::Broadcast) => false,
        Some(Mode::Reads) => true,
        Some(Mode::OptIn) => session.caching.has_opted,
        Some(Mode::OptOut) => !session.caching.has_opted,
    };
    if is_tracked {
        keys.for_each(|key| server.tracker.remember(session.id, key));
    }
}

/// Prepares a command of a client with tracking. [`end`] must follow on the same thread.
#[inline(never)]
pub(super) fn begin(server: &Server, session: &Session, spec: &CommandSpec, args: &[&[u8]]) {
    if reads(spec) {
        remember(server, session, spec.keys_in(args));
    }
    let skips = session
        .caching
        .tracking
        .as_ref()
        .is_some_and(|one| one.skips_own_writes);
    set_writer(skips.then_some(session.id));
}

/// Ends a command of a client with tracking. `CLIENT CACHING` applies to one command or transaction.
#[inline(never)]
pub(super) fn end(session: &mut Session, spec: Option<&CommandSpec>) {
    set_writer(None);
    session.caching.has_opted &=
        session.transaction.is_some() || spec.is_some_and(|spec| spec.id == CommandId::Client);
}

/// `CLIENT TRACKING ON | OFF [REDIRECT id] [PREFIX prefix]... [BCAST] [OPTIN] [OPTOUT] [NOLOOP]`
pub(super) fn set_tracking(
    server: &Server,
    session: &mut Session,
    switch: &[u8],
    options: &[&[u8]],
) -> Result<(), Refusal> {
    let (mut tracking, prefixes) = parse(server, session, options)?;
    if switch.eq_ignore_ascii_case(b"off") {
        session.set_tracking(server, None);
        return Ok(());
    }
    if !switch.eq_ignore_ascii_case(b"on") {
        return Err(Refusal::SYNTAX);
    }
    let mut name_bytes = size_of_names(prefixes.iter().copied(), 2);
    if let Some(before) = &session.caching.tracking {
        name_bytes += size_of_names(before.prefixes.iter().map(Vec::as_slice), 2);
        check_switch(before.mode, tracking.mode)?;
        tracking.prefixes.clone_from(&before.prefixes);
    }
    check_names(
        name_bytes,
        "tracked prefixes",
        "track fewer or shorter ones",
    )?;
    match (tracking.mode, prefixes.is_empty()) {
        (Mode::Broadcast, true) => tracking.prefixes = BTreeSet::from([Vec::new()]),
        (Mode::Broadcast, false) => add_prefixes(&mut tracking.prefixes, &prefixes)?,
        (_, true) => {}
        (_, false) => {
            return Err(Refusal::err(
                "PREFIX option requires BCAST mode to be enabled",
            ));
        }
    }
    session.name_bytes.prefixes = name_bytes;
    server.track_changes();
    session.set_tracking(server, Some(Arc::new(tracking)));
    Ok(())
}

/// Returns the options, and separately the prefixes.
fn parse<'a>(
    server: &Server,
    session: &Session,
    options: &[&'a [u8]],
) -> Result<(Tracking, Vec<&'a [u8]>), Refusal> {
    let (mut broadcasts, mut opts_in, mut opts_out) = (false, false, false);
    let (mut skips_own_writes, mut redirect, mut prefixes) = (false, None, Vec::new());
    let mut words = options.iter().copied();
    while let Some(word) = words.next() {
        match word.to_ascii_lowercase().as_slice() {
            b"bcast" => broadcasts = true,
            b"optin" => opts_in = true,
            b"optout" => opts_out = true,
            b"noloop" => skips_own_writes = true,
            b"prefix" => prefixes.push(words.next().ok_or(Refusal::SYNTAX)?),
            b"redirect" if redirect.is_some() => {
                return Err(Refusal::err(
                    "A client can only redirect to a single other client",
                ));
            }
            b"redirect" => {
                let id = words.next().ok_or(Refusal::SYNTAX)?;
                redirect = Some(find_mailbox(server, id)?);
            }
            _ => return Err(Refusal::SYNTAX),
        }
    }
    let mode = match (broadcasts, opts_in, opts_out) {
        (false, false, false) => Mode::Reads,
        (false, true, false) => Mode::OptIn,
        (false, false, true) => Mode::OptOut,
        (true, false, false) => Mode::Broadcast,
        (true, ..) => {
            return Err(Refusal::err(
                "OPTIN and OPTOUT are not compatible with BCAST",
            ));
        }
        (false, true, true) => {
            return Err(Refusal::err(
                "You can't specify both OPTIN mode and OPTOUT mode",
            ));
        }
    };
    let tracking = Tracking {
        mode,
        skips_own_writes,
        prefixes: BTreeSet::new(),
        mailbox: Arc::clone(&session.caching.mailbox),
        redirect,
    };
    Ok((tracking, prefixes))
}

fn find_mailbox(server: &Server, id: &[u8]) -> Result<Arc<Mailbox>, Refusal> {
    let id = parse_i64(id).ok_or(Refusal::NOT_INTEGER)?;
    match server.clients.get(id as u64) {
        Some(client) => Ok(client.mailbox),
        None => Err(Refusal::err(
            "The client ID you want redirect to does not exist",
        )),
    }
}

fn check_switch(before: Mode, after: Mode) -> Result<(), Refusal> {
    let what = match (before, after) {
        _ if (before == Mode::Broadcast) != (after == Mode::Broadcast) => "BCAST mode on/off",
        (Mode::OptIn, Mode::OptOut) | (Mode::OptOut, Mode::OptIn) => "OPTIN/OPTOUT mode",
        _ => return Ok(()),
    };
    Err(Refusal::err(format_args!(
        "You can't switch {what} before disabling tracking for this client, and then re-enabling \
         it with a different mode."
    )))
}

fn add_prefixes(all: &mut BTreeSet<Vec<u8>>, added: &[&[u8]]) -> Result<(), Refusal> {
    // Backwards, because Redis names the earlier one of two overlapping arguments first.
    for (at, prefix) in added.iter().enumerate().rev() {
        let prefix = prefix.to_vec();
        let shorter = all.range::<Vec<u8>, _>(..=&prefix).next_back();
        let longer = all
            .range::<Vec<u8>, _>((Excluded(&prefix), Unbounded))
            .next();
        let shorter = shorter.filter(|one| prefix.starts_with(one));
        if let Some(other) = shorter.or(longer.filter(|one| one.starts_with(&prefix))) {
            let is_added = added[at + 1..].contains(&other.as_slice());
            return Err(Refusal::err(format_args!(
                "Prefix '{}' overlaps with {} prefix '{}'. Prefixes for a single client must not \
                 overlap.",
                String::from_utf8_lossy(&prefix),
                if is_added {
                    "another provided"
                } else {
                    "an existing"
                },
                String::from_utf8_lossy(other),
            )));
        }
        all.insert(prefix);
    }
    Ok(())
}

/// `CLIENT CACHING YES | NO`
pub(super) fn opt(session: &mut Session, word: &[u8], reply: &mut Reply<'_>) {
    let mode = session.caching.tracking.as_ref().map(|one| one.mode);
    match (word.to_ascii_lowercase().as_slice(), mode) {
        (_, None) => reply.error(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or \
             OPTOUT mode enabled",
        ),
        (b"yes", Some(Mode::OptIn)) | (b"no", Some(Mode::OptOut)) => {
            session.caching.has_opted = true;
            reply.ok();
        }
        (b"yes", _) => {
            reply.error("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.");
        }
        (b"no", _) => {
            reply.error("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.");
        }
        _ => reply.refusal(&Refusal::SYNTAX),
    }
}

/// `CLIENT TRACKINGINFO`
pub(super) fn describe(session: &Session, reply: &mut Reply<'_>) {
    let tracking = session.caching.tracking.as_deref();
    let mut flags = match (tracking.map(|one| one.mode), session.caching.has_opted) {
        (None, _) => vec!["off"],
        (Some(Mode::Reads), _) => vec!["on"],
        (Some(Mode::Broadcast), _) => vec!["on", "bcast"],
        (Some(Mode::OptIn), false) => vec!["on", "optin"],
        (Some(Mode::OptIn), true) => vec!["on", "optin", "caching-yes"],
        (Some(Mode::OptOut), false) => vec!["on", "optout"],
        (Some(Mode::OptOut), true) => vec!["on", "optout", "caching-no"],
    };
    if let Some(tracking) = tracking {
        flags.extend(tracking.skips_own_writes.then_some("noloop"));
        let is_broken = tracking
            .redirect
            .as_ref()
            .is_some_and(|one| one.is_closed());
        flags.extend(is_broken.then_some("broken_redirect"));
    }
    reply.map(3);
    reply.bulk(b"flags");
    reply.set(flags.len());
    for flag in flags {
        reply.bulk(flag.as_bytes());
    }
    reply.bulk(b"redirect");
    reply.integer(Tracking::redirect_id(tracking));
    reply.bulk(b"prefixes");
    reply.array(tracking.map_or(0, |one| one.prefixes.len()));
    for prefix in tracking.iter().flat_map(|one| &one.prefixes) {
        reply.bulk(prefix);
    }
}
