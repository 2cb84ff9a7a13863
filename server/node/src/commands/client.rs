//! `CLIENT` and its subcommands.

mod filter;

use super::caching;
use crate::auth::login::check_text;
use crate::notify::tracking::Tracking;
use crate::state::clients::Fields;
use crate::state::pause::Paused;
use crate::state::server::Server;
use crate::state::session::{Replies, Session};
use filter::Action;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tandem_instance::base::inbox::Message;
use tandem_proto::command::{CommandId, write_help};
use tandem_proto::number::parse_i64;
use tandem_proto::reply::{NOT_INTEGER, Reply, SYNTAX};

pub(super) fn run(server: &Server, session: &mut Session, args: &[&[u8]], reply: &mut Reply<'_>) {
    let sub = args[1].to_ascii_lowercase();
    match (sub.as_slice(), &args[2..]) {
        (b"id", _) => reply.integer(session.id as i64),
        (b"getname", _) if session.name.is_empty() => reply.null(),
        (b"getname", _) => reply.bulk(&session.name),
        (b"setname", [name]) => match check_text(name, "Client names") {
            Ok(()) => {
                set_name(server, session, name);
                reply.ok();
            }
            Err(refusal) => reply.error(&refusal),
        },
        (b"setinfo", [what, value]) => set_info(server, session, what, value, reply),
        (b"capa", capabilities) => {
            // As in Valkey, a client may announce capabilities that the server does not know.
            if capabilities
                .iter()
                .any(|one| one.eq_ignore_ascii_case(b"redirect"))
            {
                let clients = &server.clients;
                clients.update(session.id, |client| client.follows_redirects = true);
            }
            reply.ok();
        }
        // The key `import-mode` is always `no`.
        (b"import-source", [mode]) if mode.eq_ignore_ascii_case(b"off") => reply.ok(),
        (b"import-source", _) => reply.error("ERR Server is not in import mode"),
        (b"info", _) => reply.verbatim(*b"txt", session.describe(server).as_bytes()),
        (b"list", filters) => list(server, session, filters, reply),
        (b"tracking", [switch, options @ ..]) => {
            reply.ok_or_error(caching::set_tracking(server, session, switch, options));
        }
        (b"caching", [word]) => caching::opt(session, word, reply),
        (b"getredir", _) => {
            reply.integer(Tracking::redirect_id(session.caching.tracking.as_deref()));
        }
        (b"trackinginfo", _) => caching::describe(session, reply),
        (b"unblock", [id, reason @ ..]) => unblock(server, id, reason, reply),
        (b"pause", [milliseconds, mode @ ..]) => pause(server, milliseconds, mode, reply),
        (b"unpause", _) => {
            server.end_pause();
            reply.ok();
        }
        (b"kill", words) => kill(server, session, words, reply),
        (b"reply", [mode]) => match mode.to_ascii_lowercase().as_slice() {
            b"on" => {
                session.activity.replies = Replies::On;
                reply.ok();
            }
            b"off" => session.activity.replies = Replies::Off,
            b"skip" if session.activity.replies == Replies::Off => {}
            b"skip" => session.activity.replies = Replies::SkipNext,
            _ => reply.error(SYNTAX),
        },
        (flag @ (b"no-evict" | b"no-touch"), [mode]) => {
            match mode.to_ascii_lowercase().as_slice() {
                mode @ (b"on" | b"off") => {
                    if flag == b"no-touch" {
                        session.is_no_touch = mode == b"on";
                    } else {
                        session.live.is_no_evict.store(mode == b"on", Relaxed);
                    }
                    reply.ok();
                }
                _ => reply.error(SYNTAX),
            }
        }
        _ => write_help(CommandId::Client.spec(), reply),
    }
}

/// CLIENT PAUSE milliseconds [WRITE | ALL]
fn pause(server: &Server, milliseconds: &[u8], mode: &[&[u8]], reply: &mut Reply<'_>) {
    let paused = match mode {
        [] => Paused::All,
        [word] if word.eq_ignore_ascii_case(b"all") => Paused::All,
        [word] if word.eq_ignore_ascii_case(b"write") => Paused::Writes,
        [_] => return reply.error("ERR CLIENT PAUSE mode must be WRITE or ALL"),
        _ => return reply.error(SYNTAX),
    };
    match parse_i64(milliseconds).map(u64::try_from) {
        None => reply.error("ERR timeout is not an integer or out of range"),
        Some(Err(_)) => reply.error("ERR timeout is negative"),
        Some(Ok(milliseconds)) => {
            let duration = Duration::from_millis(milliseconds);
            server.pause.begin(paused, duration);
            reply.ok();
        }
    }
}

/// CLIENT UNBLOCK id [TIMEOUT | ERROR]
fn unblock(server: &Server, id: &[u8], reason: &[&[u8]], reply: &mut Reply<'_>) {
    let is_error = match reason {
        [] => false,
        [word] if word.eq_ignore_ascii_case(b"timeout") => false,
        [word] if word.eq_ignore_ascii_case(b"error") => true,
        _ => return reply.error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"),
    };
    let Some(id) = parse_i64(id) else {
        return reply.error(NOT_INTEGER);
    };
    let request = server.frontend.blocked.take(id as u64);
    if let Some(request) = &request {
        let text = b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n";
        let answer = if is_error {
            text.to_vec()
        } else {
            request.nothing()
        };
        request.answer(answer, None);
    }
    reply.integer(request.is_some().into());
}

pub(super) fn set_name(server: &Server, session: &mut Session, name: &[u8]) {
    session.name = name.to_vec();
    let clients = &server.clients;
    clients.update(session.id, |client| client.name = name.to_vec());
}

fn set_info(server: &Server, session: &Session, what: &[u8], value: &[u8], reply: &mut Reply<'_>) {
    let what = what.to_ascii_lowercase();
    if !matches!(what.as_slice(), b"lib-name" | b"lib-ver") {
        return reply.error_display(format_args!(
            "ERR Unrecognized option '{}'",
            String::from_utf8_lossy(&what)
        ));
    }
    if let Err(refusal) = check_text(value, &String::from_utf8_lossy(&what)) {
        return reply.error(&refusal);
    }
    server.clients.update(session.id, |client| {
        let (name, version) = &mut client.library;
        *(if what == b"lib-name" { name } else { version }) = value.to_vec();
    });
    reply.ok();
}

/// CLIENT LIST [filter value ...]
fn list(server: &Server, session: &Session, filters: &[&[u8]], reply: &mut Reply<'_>) {
    let clients = match filter::select(server, session, Action::List, filters) {
        Ok(clients) => clients,
        Err(refusal) => return reply.refusal(&refusal),
    };
    let text: String = clients
        .iter()
        .map(|(id, client)| {
            let is_blocked = server.frontend.blocked.get(*id).is_some();
            client.line(*id, is_blocked, Fields::Extended)
        })
        .collect();
    reply.verbatim(*b"txt", text.as_bytes());
}

/// CLIENT KILL ip:port, or CLIENT KILL filter value [filter value ...]
fn kill(server: &Server, session: &Session, words: &[&[u8]], reply: &mut Reply<'_>) {
    let is_address = words.len() == 1;
    let by_address = [b"addr", words[0], b"skipme", b"no"];
    let filters = if is_address { &by_address } else { words };
    let clients = match filter::select(server, session, Action::Kill, filters) {
        Ok(clients) => clients,
        Err(refusal) => return reply.refusal(&refusal),
    };
    for (id, client) in &clients {
        client.inbox.send(Message::Kill(*id));
    }
    match (is_address, clients.len()) {
        (true, 0) => reply.error("ERR No such client"),
        (true, _) => reply.ok(),
        (false, count) => reply.integer(count as i64),
    }
}
