//! The parts of `AUTH` and `HELLO` that all ports for clients share.

use super::account::Account;
use super::users::Users;
use std::sync::Arc;
use std::time::Duration;
use tandem_acl::DEFAULT_USER;
use tandem_config::LIMITED_USER;
use tandem_instance::Instance;
use tandem_proto::command::{CommandId, Named};
use tandem_proto::number::parse_i64;
use tandem_proto::reply::Protocol;
use tandem_replication::Administrator;

pub(crate) const WRONG_PASSWORD: &str =
    "WRONGPASS invalid username-password pair or user is disabled.";
pub(crate) const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the \
    default user. Are you sure your configuration is correct?";

/// Returns the user if the password is valid. As in Pika, one that is not valid for the default user can be that of the
/// limited user.
pub(crate) fn authenticate(
    users: &Users,
    instance: &Instance,
    user: &[u8],
    password: &[u8],
) -> Option<Arc<Account>> {
    let named = check_password(users, instance, user, password);
    if named.is_some() || user != DEFAULT_USER.as_bytes() {
        return named;
    }
    // With `nopass`, it would accept every wrong password.
    check_password(users, instance, LIMITED_USER.as_bytes(), password)
        .filter(|it| !it.user.is_open())
}

fn check_password(
    users: &Users,
    instance: &Instance,
    user: &[u8],
    password: &[u8],
) -> Option<Arc<Account>> {
    let account = users.find(user)?;
    let is_valid = match instance.config.read().takes_password(password) {
        Some(is_valid) if account.name == DEFAULT_USER => is_valid,
        _ => account.user.accepts(password),
    };
    is_valid.then_some(account)
}

/// Returns the users that may link an instance to another one, and may use all keys.
pub(crate) fn administrators(users: &Users) -> Vec<Administrator> {
    const COMMAND: [&[u8]; 2] = [b"TANDEM", b"PEERS"];
    let named = Named::of(CommandId::Tandem.spec(), &COMMAND);
    let in_effect = users.all().into_iter();
    let in_effect = in_effect.filter_map(|it| users.find(it.name.as_bytes()));
    let permitted = in_effect.filter(|it| it.user.may_use_all_keys(named, &COMMAND));
    let describe = |account: Arc<Account>| Administrator {
        name: account.name.clone(),
        hashes: account.user.accepted_hashes().to_vec(),
        is_implied: account.name == DEFAULT_USER && account.user.is_open(),
    };
    permitted.map(describe).collect()
}

/// Interval at which a command that waits for a change of users is tried again.
pub(crate) const CHANGE_PERIOD: Duration = Duration::from_millis(5);

/// Whether the result of `AUTH` or `HELLO` depends on a change that no majority has yet. A password that is in effect
/// works meanwhile. All others wait, so that the delay does not give away the new one.
pub(crate) fn awaits_change(users: &Users, instance: &Instance, args: &[&[u8]]) -> bool {
    users.apply_committed(instance);
    if users.last_change().is_none() {
        return false;
    }
    credentials(args).is_some_and(|(user, password)| {
        users.has_change_of(user) && authenticate(users, instance, user, password).is_none()
    })
}

/// Returns the user and the password of a command that logs in.
fn credentials<'a>(args: &[&'a [u8]]) -> Option<(&'a [u8], &'a [u8])> {
    let is = |name: &[u8]| args.first().is_some_and(|it| it.eq_ignore_ascii_case(name));
    match *args {
        [_, password] if is(b"auth") => Some((DEFAULT_USER.as_bytes(), password)),
        [_, user, password] if is(b"auth") => Some((user, password)),
        _ if is(b"hello") => Hello::parse(args).ok()?.credentials,
        _ => None,
    }
}

/// Arguments of `HELLO`.
#[derive(Default)]
pub(crate) struct Hello<'a> {
    pub(crate) protocol: Option<Protocol>,
    /// User and password.
    pub(crate) credentials: Option<(&'a [u8], &'a [u8])>,
    pub(crate) name: Option<&'a [u8]>,
}

impl<'a> Hello<'a> {
    pub(crate) fn parse(args: &[&'a [u8]]) -> Result<Self, String> {
        let mut hello = Self::default();
        let mut words = args[1..].iter().copied();
        if let Some(version) = words.next() {
            hello.protocol = Some(match parse_i64(version) {
                Some(2) => Protocol::Resp2,
                Some(3) => Protocol::Resp3,
                Some(_) => return Err("NOPROTO unsupported protocol version".into()),
                None => return Err("ERR Protocol version is not an integer or out of range".into()),
            });
        }
        while let Some(word) = words.next() {
            let option = String::from_utf8_lossy(word);
            let refusal = || format!("ERR Syntax error in HELLO option '{option}'");
            let mut value = || words.next().ok_or_else(refusal);
            match word.to_ascii_lowercase().as_slice() {
                b"auth" => hello.credentials = Some((value()?, value()?)),
                b"setname" => check_text(hello.name.insert(value()?), "Client names")?,
                _ => return Err(refusal()),
            }
        }
        Ok(hello)
    }
}

/// Rejects a long text, and characters that separate fields and lines of `CLIENT LIST`.
pub(crate) fn check_text(text: &[u8], what: &str) -> Result<(), String> {
    const BYTES_MAX: usize = 4 << 10;
    if text.len() > BYTES_MAX {
        return Err(format!(
            "ERR {what} cannot be longer than {BYTES_MAX} bytes; shorten the value"
        ));
    }
    if text.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
        return Ok(());
    }
    Err(format!(
        "ERR {what} cannot contain spaces, newlines or special characters."
    ))
}
