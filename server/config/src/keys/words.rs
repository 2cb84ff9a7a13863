//! Spellings of the values of keys that offer a choice.

use crate::{
    AppendFsync, AuthClients, BootRole, DebugAccess, DirectReads, LogLevel, OnAbsentSite,
    OnLostPlace, Supervised,
};
use tandem_acl::DefaultChannels;

pub(super) const DIRECT_READS_WORDS: &[(&str, DirectReads)] = &[
    ("auto", DirectReads::Auto),
    ("yes", DirectReads::Yes),
    ("no", DirectReads::No),
];
pub(super) const FSYNC_WORDS: &[(&str, Option<AppendFsync>)] = &[
    ("always", Some(AppendFsync::Always)),
    ("everysec", Some(AppendFsync::EverySec)),
    ("no", Some(AppendFsync::No)),
    ("auto", None),
];
pub(super) const AUTH_CLIENTS_WORDS: &[(&str, AuthClients)] = &[
    ("yes", AuthClients::Yes),
    ("no", AuthClients::No),
    ("optional", AuthClients::Optional),
];
pub(super) const DEBUG_WORDS: &[(&str, DebugAccess)] = &[
    ("yes", DebugAccess::Yes),
    ("local", DebugAccess::Local),
    ("no", DebugAccess::No),
];
pub(super) const CHANNEL_WORDS: &[(&str, DefaultChannels)] = &[
    ("resetchannels", DefaultChannels::None),
    ("allchannels", DefaultChannels::All),
];
pub(super) const BOOT_ROLE_WORDS: &[(&str, BootRole)] = &[
    ("auto", BootRole::Auto),
    ("resume", BootRole::Resume),
    ("waiting", BootRole::Waiting),
];
pub(super) const ABSENT_SITE_WORDS: &[(&str, OnAbsentSite)] = &[
    ("continue", OnAbsentSite::Continue),
    ("stop", OnAbsentSite::Stop),
];
pub(super) const LOST_PLACE_WORDS: &[(&str, OnLostPlace)] = &[
    ("merge", OnLostPlace::Merge),
    ("report", OnLostPlace::Report),
];
pub(super) const SUPERVISED_WORDS: &[(&str, Supervised)] = &[
    ("no", Supervised::No),
    ("auto", Supervised::Auto),
    ("systemd", Supervised::Systemd),
    ("upstart", Supervised::Upstart),
];
/// Names of Redis, then those of Pika.
pub(super) const LOG_LEVEL_WORDS: &[(&str, LogLevel)] = &[
    ("debug", LogLevel::Debug),
    ("verbose", LogLevel::Verbose),
    ("notice", LogLevel::Notice),
    ("warning", LogLevel::Warning),
    ("nothing", LogLevel::Nothing),
    ("info", LogLevel::Notice),
    ("error", LogLevel::Warning),
];
