//! Dispatch table of the commands on JSON documents.

use super::arithmetic::Arithmetic;
use super::matches::Call;
use super::{array, mset, read, scalar, write};
use crate::argument::is;
use crate::env::Env;
use crate::refusal::Done;
use tandem_merge::Draft;
use tandem_proto::{CommandId, Reply, command};

/// Runs a command on documents. Returns `None` for any other command.
pub(crate) fn run(
    id: CommandId,
    args: &[&[u8]],
    draft: &mut Draft<'_>,
    env: &Env<'_>,
    reply: &mut Reply<'_>,
) -> Option<Done> {
    let (start, call) = (
        reply.written().len(),
        &mut Call {
            key: args[1],
            draft,
            env,
        },
    );
    let result = match id {
        CommandId::JsonSet => write::set(call, args, reply),
        CommandId::JsonMSet => mset::mset(args, call.draft, env, reply),
        CommandId::JsonMerge => write::merge(call, args, reply),
        CommandId::JsonDel | CommandId::JsonForget => write::del(call, args, reply),
        CommandId::JsonClear => write::clear(call, args, reply),
        CommandId::JsonNumIncrBy => scalar::calculate(call, Arithmetic::Add, args, reply),
        CommandId::JsonNumMultBy => scalar::calculate(call, Arithmetic::Multiply, args, reply),
        CommandId::JsonNumPowBy => scalar::calculate(call, Arithmetic::Power, args, reply),
        CommandId::JsonStrAppend => scalar::strappend(call, args, reply),
        CommandId::JsonToggle => scalar::toggle(call, args, reply),
        CommandId::JsonArrAppend => array::insert(call, false, args, reply),
        CommandId::JsonArrInsert => array::insert(call, true, args, reply),
        CommandId::JsonArrPop => array::pop(call, args, reply),
        CommandId::JsonArrTrim => array::trim(call, args, reply),
        CommandId::JsonGet => read::get(args, call.draft, reply),
        CommandId::JsonMGet => read::mget(args, call.draft, reply),
        CommandId::JsonType => read::types(args, call.draft, reply),
        CommandId::JsonResp => read::ask(&read::RESP, args, call.draft, reply),
        CommandId::JsonStrLen => read::ask(&read::STRLEN, args, call.draft, reply),
        CommandId::JsonArrLen => read::ask(&read::ARRLEN, args, call.draft, reply),
        CommandId::JsonObjLen => read::ask(&read::OBJLEN, args, call.draft, reply),
        CommandId::JsonObjKeys => read::ask(&read::OBJKEYS, args, call.draft, reply),
        CommandId::JsonArrIndex => read::arrindex(args, call.draft, reply),
        CommandId::JsonDebug if is(args[1], "memory") => read::memory(args, call.draft, reply),
        CommandId::JsonDebug => {
            command::write_help(id.spec(), reply);
            Ok(())
        }
        _ => return None,
    };
    // A read can exceed a limit after its reply has begun.
    if let Err(failure) = result {
        reply.rewind(start);
        reply.error_display(failure);
    }
    Some(Ok(()))
}
