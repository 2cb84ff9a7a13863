//! The parts of `AUTH` and `HELLO` that all ports for clients share.

use super::account::Account;
use super::users::Users;
use crate::instance::Instance;
use std::sync::Arc;
use tandem_acl::DEFAULT_USER;
use tandem_proto::number::parse_i64;
use tandem_proto::reply::Protocol;

pub(crate) const WRONG_PASSWORD: &str =
    "WRONGPASS invalid username-password pair or user is disabled.";
pub(crate) const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the \
    default user. Are you sure your configuration is correct?";

/// Returns the user if the password is valid.
pub(crate) fn authenticate(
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

/// Rejects characters that separate fields and lines of `CLIENT LIST`.
pub(crate) fn check_text(text: &[u8], what: &str) -> Result<(), String> {
    if text.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
        return Ok(());
    }
    Err(format!(
        "ERR {what} cannot contain spaces, newlines or special characters."
    ))
}
