//! Error replies that quote the client's arguments, with the messages of Redis.

use super::layout::GroupRef;
use tandem_proto::Reply;

/// Truncates text at a NUL byte, as C does.
fn text(bytes: &[u8]) -> std::borrow::Cow<'_, str> {
    let end = bytes.iter().position(|byte| *byte == 0);
    String::from_utf8_lossy(&bytes[..end.unwrap_or(bytes.len())])
}

/// Reports that the stream or the group does not exist. `suffix` ends the message.
pub(super) fn no_group(group: GroupRef<'_>, suffix: &str, reply: &mut Reply<'_>) {
    let (key, group) = (text(group.key), text(group.name));
    reply.error_display(format_args!(
        "NOGROUP No such key '{key}' or consumer group '{group}'{suffix}"
    ));
}

/// Reports that the stream has no such group.
pub(super) fn no_group_at(group: GroupRef<'_>, reply: &mut Reply<'_>) {
    let (key, group) = (text(group.key), text(group.name));
    reply.error_display(format_args!(
        "NOGROUP No such consumer group '{group}' for key name '{key}'"
    ));
}

/// Reports invalid options of a subcommand.
pub(super) fn options(args: &[&[u8]], reply: &mut Reply<'_>) {
    let (name, command) = (text(args[1]), text(args[0]).to_uppercase());
    reply.error_display(format_args!(
        "ERR unknown subcommand or wrong number of arguments for '{name}'. Try {command} HELP."
    ));
}
