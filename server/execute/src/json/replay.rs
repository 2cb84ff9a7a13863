//! Commands from the replication stream of a server that keeps an emptied document, as the module did before Redis 8.

use super::edit::restore;
use super::packed::Packed;
use super::path::Path;
use super::value::Value;
use crate::env::Env;
use tandem_merge::Draft;
use tandem_proto::CommandId;

/// Creates the empty documents that a command needs. It has succeeded at the source, so they exist there.
pub fn restore_emptied(id: CommandId, args: &[&[u8]], draft: &mut Draft<'_>, env: &Env<'_>) {
    let (empty, step) = match id {
        CommandId::JsonSet | CommandId::JsonMerge => (Value::Object(Box::default()), args.len()),
        CommandId::JsonMSet => (Value::Object(Box::default()), 3),
        CommandId::JsonArrAppend | CommandId::JsonArrInsert => {
            (Value::Array(Vec::new()), args.len())
        }
        _ => return,
    };
    for words in args[1..].chunks(step) {
        if let [key, path, ..] = words
            && draft.kind(key).is_none()
            && Path::parse(path)
                .is_ok_and(|path| path.is_root() == matches!(empty, Value::Array(_)))
        {
            restore(&Packed::of(&empty), key, draft, env);
        }
    }
}
