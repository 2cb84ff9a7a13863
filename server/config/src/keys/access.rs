//! Keys that control access: passwords, users and the secrets of links.

use super::Change::{AtRunTime, AtStart};
use super::words::{CHANNEL_WORDS, DEBUG_WORDS};
use super::{Key, Read, key, read, show};
use crate::Secret;
use crate::{limited_user, value};

pub(super) static KEYS: &[Key] = &[
    key!(
        "protected-mode",
        AtRunTime,
        One,
        |c, v| c.protected_mode = value::flag(v)?,
        |c| show::yes_no(c.protected_mode)
    ),
    key!(
        "requirepass",
        AtRunTime,
        One,
        |c, v| c.requirepass = Secret::new(v),
        |c| show::exposed(c.requirepass.as_ref())
    ),
    key!(
        "requirepass-previous",
        AtRunTime,
        One,
        |c, v| c.requirepass_previous = Secret::new(v),
        |c| show::exposed(c.requirepass_previous.as_ref())
    ),
    key!(
        "requirepass-file",
        AtStart,
        One,
        |c, v| c.requirepass_file = read::path(v),
        |c| show::path(c.requirepass_file.as_ref())
    ),
    key!(
        "userpass",
        AtRunTime,
        One,
        |c, v| c.userpass = Secret::new(v),
        |c| show::exposed(c.userpass.as_ref())
    ),
    key!(
        "userblacklist",
        AtRunTime,
        Words,
        |c, v| c.userblacklist = limited_user::parse_blacklist(v)?,
        |c| c.userblacklist.join(",")
    ),
    key!(
        "aclfile",
        AtStart,
        One,
        |c, v| c.aclfile = read::path(v),
        |c| show::path(c.aclfile.as_ref())
    ),
    key!(
        "acllog-max-len",
        AtRunTime,
        One,
        |c, v| c.acllog_max_len = value::number(v, 0..=1_000_000)?,
        |c| c.acllog_max_len.to_string()
    ),
    key!(
        "acl-pubsub-default",
        AtRunTime,
        One,
        |c, v| c.acl_pubsub_default = value::choice(v, CHANNEL_WORDS)?,
        |c| show::word(CHANNEL_WORDS, c.acl_pubsub_default)
    ),
    key!(
        "masterauth-file",
        AtStart,
        One,
        |c, v| c.masterauth_file = read::path(v),
        |c| show::path(c.masterauth_file.as_ref())
    ),
    key!(
        "masterauth" | "primaryauth",
        AtRunTime,
        One,
        |c, v| c.masterauth = Secret::new(v),
        |c| show::exposed(c.masterauth.as_ref())
    ),
    key!(
        "masteruser" | "primaryuser",
        AtRunTime,
        One,
        |c, v| c.masteruser = (!v.is_empty()).then(|| v.to_owned()),
        |c| c.masteruser.clone().unwrap_or_default()
    ),
    key!(
        "link-secret",
        AtRunTime,
        One,
        |c, v| c.link_secret = Secret::new(v),
        |c| show::exposed(c.link_secret.as_ref())
    ),
    key!(
        "link-secret-previous",
        AtRunTime,
        One,
        |c, v| c.link_secret_previous = Secret::new(v),
        |c| show::exposed(c.link_secret_previous.as_ref())
    ),
    key!(
        "link-secret-file",
        AtStart,
        One,
        |c, v| c.link_secret_file = read::path(v),
        |c| show::path(c.link_secret_file.as_ref())
    ),
    key!(
        "enable-debug-command",
        AtStart,
        One,
        |c, v| c.enable_debug_command = value::choice(v, DEBUG_WORDS)?,
        |c| show::word(DEBUG_WORDS, c.enable_debug_command)
    ),
];
