//! The filters of `CLIENT LIST` and `CLIENT KILL`. A client is selected if it passes all of them.

use crate::state::clients::Client;
use crate::state::server::Server;
use crate::state::session::Session;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tandem_proto::Refusal;
use tandem_proto::number::parse_i64;

/// The flags that Valkey accepts in a filter. Clients of Tandem have only some of them.
const FLAGS: &[u8] = b"ABEIMNOPRSTUbcdeirtux";

/// The command that selects clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    List,
    Kill,
}

/// A condition on a client and its id.
type Test<'a> = Box<dyn Fn(u64, &Client) -> bool + 'a>;

/// Returns the clients that pass the filters in `words`, or the error to reply with.
pub(super) fn select(
    server: &Server,
    session: &Session,
    action: Action,
    mut words: &[&[u8]],
) -> Result<Vec<(u64, Client)>, Refusal> {
    session.show();
    let mut clients = server.clients.list();
    let mut skips_own = action == Action::Kill;
    while !words.is_empty() {
        let [option, value, rest @ ..] = words else {
            return Err(Refusal::SYNTAX);
        };
        let option = String::from_utf8_lossy(option).to_ascii_uppercase();
        let name = option.strip_prefix("NOT-").unwrap_or(&option);
        let is_negated = name != option;
        if option == "SKIPME" {
            skips_own = match value.to_ascii_lowercase().as_slice() {
                b"yes" => true,
                b"no" => false,
                _ => return Err(Refusal::SYNTAX),
            };
            words = rest;
        } else if name == "ID" {
            let ids = parse_ids(action, &words[1..])?;
            clients.retain(|(id, _)| ids.binary_search(&(*id as i64)).is_ok() != is_negated);
            words = &words[1 + ids.len()..];
        } else {
            let test = parse_test(server, &option, name, value)?;
            clients.retain(|(id, client)| test(*id, client) != is_negated);
            words = rest;
        }
    }
    clients.retain(|(id, _)| !(skips_own && *id == session.id));
    Ok(clients)
}

/// Parses the ids at the start of `words`, and sorts them.
fn parse_ids(action: Action, words: &[&[u8]]) -> Result<Vec<i64>, Refusal> {
    let mut ids: Vec<i64> = words.iter().map_while(|word| parse_i64(word)).collect();
    ids.sort_unstable();
    match action {
        // A single remaining word cannot be another filter.
        Action::List if ids.is_empty() || words.len() == ids.len() + 1 => {
            Err(Refusal::err("Invalid client ID"))
        }
        Action::Kill if ids.is_empty() || ids.iter().any(|id| *id <= 0) => {
            Err(Refusal::err("client-id should be greater than 0"))
        }
        _ => Ok(ids),
    }
}

/// Parses a filter with one value. `name` is `option` without `NOT-`; the caller negates the result.
fn parse_test<'a>(
    server: &'a Server,
    option: &str,
    name: &str,
    value: &'a [u8],
) -> Result<Test<'a>, Refusal> {
    let text = String::from_utf8_lossy(value);
    let is_value = move |address: SocketAddr| address.to_string().as_bytes() == value;
    let unknown = |what: &str| {
        let filter = if option == name { "provided" } else { option };
        Refusal::err(format_args!(
            "Unknown {what} found in the {filter} filter: {text}"
        ))
    };
    Ok(match name {
        "ADDR" => Box::new(move |_, client| is_value(client.address.peer)),
        "LADDR" => Box::new(move |_, client| client.address.local.is_some_and(is_value)),
        "IP" => Box::new(move |_, client| client.address.peer.ip().to_string() == text),
        "NAME" => Box::new(move |_, client| is_set_to(&client.name, value)),
        "LIB-NAME" => Box::new(move |_, client| is_set_to(&client.library.0, value)),
        "LIB-VER" => Box::new(move |_, client| is_set_to(&client.library.1, value)),
        "USER" if server.frontend.users.find(value).is_none() => {
            return Err(Refusal::err(format_args!("No such user '{text}'")));
        }
        "USER" => Box::new(move |_, client| client.user.as_bytes() == value),
        "TYPE" => match value.to_ascii_lowercase().as_slice() {
            b"normal" => Box::new(|_, client| !client.is_listening()),
            b"pubsub" => Box::new(|_, client| client.is_listening()),
            // Links have their own port, and are not clients.
            b"master" | b"primary" | b"slave" | b"replica" => Box::new(|_, _| false),
            _ => return Err(Refusal::err(format_args!("Unknown client type '{text}'"))),
        },
        "MAXAGE" if option == name => {
            let age = parse_seconds("maxage", value)?;
            Box::new(move |_, client| client.live.since.elapsed() >= age)
        }
        "IDLE" if option == name => {
            let idle = parse_seconds("idle", value)?;
            Box::new(move |_, client| client.live.idle() >= idle)
        }
        "DB" => {
            let (number, count) = (parse_integer(option, value)?, server.instance.store.count());
            if !(0..i64::from(count)).contains(&number) {
                let last = count - 1;
                return Err(Refusal::err(format_args!(
                    "{option} number should be between 0 and {last}"
                )));
            }
            Box::new(move |_, client| i64::from(client.live.database.load(Relaxed)) == number)
        }
        "FLAGS" if value.iter().any(|flag| !FLAGS.contains(flag)) => return Err(unknown("flags")),
        "FLAGS" => Box::new(move |id, client| {
            let flags = client.flags(server.frontend.blocked.get(id).is_some());
            value.iter().all(|flag| flags.as_bytes().contains(flag))
        }),
        "CAPA" if value.iter().any(|letter| *letter != b'r') => return Err(unknown("capa")),
        "CAPA" => Box::new(move |_, client| value.is_empty() || client.follows_redirects),
        _ => return Err(Refusal::SYNTAX),
    })
}

/// Whether a field has this value. As in Valkey, an empty value does not select the clients without a name.
fn is_set_to(field: &[u8], value: &[u8]) -> bool {
    !field.is_empty() && field == value
}

fn parse_integer(name: &str, value: &[u8]) -> Result<i64, Refusal> {
    parse_i64(value)
        .ok_or_else(|| Refusal::err(format_args!("{name} is not an integer or out of range")))
}

fn parse_seconds(name: &str, value: &[u8]) -> Result<Duration, Refusal> {
    match parse_integer(name, value)? {
        seconds @ 1.. => Ok(Duration::from_secs(seconds.unsigned_abs())),
        _ => Err(Refusal::err(format_args!(
            "{name} should be greater than 0"
        ))),
    }
}
