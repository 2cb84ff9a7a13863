//! OBJECT and MEMORY, which tools use. OBJECT ENCODING reports the encoding that Redis would choose for the content,
//! since Tandem's own encodings differ.

use crate::argument::{integer, is};
use crate::refusal::{Done, Refusal};
use crate::types::encoding;
use tandem_merge::Draft;
use tandem_proto::{CommandId, Reply, command};

/// `OBJECT ENCODING | REFCOUNT | IDLETIME | FREQ key`, `OBJECT HELP`
pub(crate) fn object(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let &[_, subcommand, key] = args else {
        command::write_help(CommandId::Object.spec(), reply);
        return Ok(());
    };
    let Some(kind) = draft.kind(key) else {
        reply.null();
        return Ok(());
    };
    match subcommand.to_ascii_lowercase().as_slice() {
        b"encoding" => reply.bulk(encoding(draft, key, kind).as_bytes()),
        b"refcount" => reply.integer(1),
        // The server replaces these two replies if it counts the uses of keys.
        b"idletime" => reply.integer(0),
        _ => return Err(Refusal::NoFrequency),
    }
    Ok(())
}

/// `MEMORY USAGE key [SAMPLES count]`, `MEMORY HELP`
pub(crate) fn memory(args: &[&[u8]], draft: &Draft<'_>, reply: &mut Reply<'_>) -> Done {
    let &[_, _, key, ref options @ ..] = args else {
        command::write_help(CommandId::Memory.spec(), reply);
        return Ok(());
    };
    // The estimate does not depend on the number of samples that a client asks for.
    for option in options.chunks(2) {
        match option {
            [name, count] if is(name, "samples") && integer(count)? >= 0 => {}
            _ => return Err(Refusal::Syntax),
        }
    }
    match draft.memory_bytes(key) {
        Some(bytes) => reply.integer(bytes as i64),
        None => reply.null(),
    }
    Ok(())
}
