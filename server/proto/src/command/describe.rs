//! The replies of `COMMAND` and its subcommands, generated from the table.

use super::group::MODULES;
use super::keys::{KeyPosition, KeySpec, legacy_range};
use super::{Access, Category, Chosen, CommandId, CommandSpec, Flags, Named, all, lookup, syntax};
use crate::glob;
use crate::reply::Reply;

/// Maximum number of bytes of an unknown command's name, and of its arguments together, that an error quotes.
const ECHO_BYTES_MAX: usize = 128;

/// Answers `COMMAND ...`; `args[0]` is the name `COMMAND` itself, and its subcommand has been checked.
pub fn answer_command(args: &[&[u8]], reply: &mut Reply<'_>) {
    let Some((subcommand, rest)) = args.get(1..).and_then(<[_]>::split_first) else {
        reply.array(all().len());
        for spec in all() {
            write_info(Named { spec, sub: None }, reply);
        }
        return;
    };
    match (subcommand.to_ascii_lowercase().as_slice(), rest) {
        (b"count", _) => reply.integer(all().len() as i64),
        (b"info", []) => answer_command(&args[..1], reply),
        (b"info", names) => {
            reply.array(names.len());
            for name in names {
                match Named::find(name) {
                    Some(named) => write_info(named, reply),
                    None => reply.null(),
                }
            }
        }
        (b"docs", []) => {
            let commands = all().iter().map(|spec| Named { spec, sub: None });
            write_docs(&commands.collect::<Vec<_>>(), reply);
        }
        (b"docs", names) => {
            let named = names.iter().filter_map(|name| Named::find(name));
            write_docs(&named.collect::<Vec<_>>(), reply);
        }
        (b"list", filter) => list(filter, reply),
        (b"help", _) => write_help(CommandId::Command.spec(), reply),
        (b"getkeys", command) => get_keys(command, reply, |key, _, reply| reply.bulk(key)),
        (_, command) => get_keys(command, reply, |key, access, reply| {
            reply.array(2);
            reply.bulk(key);
            write_access(access, reply);
        }),
    }
}

/// Refuses a subcommand that does not exist or has the wrong number of arguments, with the error of Redis.
/// Returns whether it did.
pub fn refuse_subcommand(spec: &CommandSpec, args: &[&[u8]], reply: &mut Reply<'_>) -> bool {
    match spec.choose(args) {
        Chosen::None | Chosen::One(_) => return false,
        Chosen::WrongArity(sub) => reply.error_display(format_args!(
            "ERR wrong number of arguments for '{}|{}' command",
            spec.name, sub.name
        )),
        Chosen::Unknown => reply.error_display(format_args!(
            "ERR unknown subcommand '{}'. Try {} HELP.",
            echo(args[1], ECHO_BYTES_MAX),
            spec.name.to_uppercase()
        )),
    }
    true
}

/// Answers `HELP` of a command with subcommands.
#[cold]
pub fn write_help(spec: &CommandSpec, reply: &mut Reply<'_>) {
    let name = spec.name.to_uppercase();
    reply.array(1 + 2 * spec.subcommands().len());
    reply.simple(&format!(
        "{name} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"
    ));
    for sub in spec.subcommands() {
        let blank = if sub.syntax.is_empty() { "" } else { " " };
        reply.simple(&format!("{}{blank}{}", sub.name.to_uppercase(), sub.syntax));
        reply.simple(&format!("    {}", sub.summary));
    }
}

/// Refuses a command with the wrong number of arguments, with the error of Redis.
#[cold]
pub fn refuse_arity(spec: &CommandSpec, reply: &mut Reply<'_>) {
    // A refused EXEC ends its transaction.
    let prefix = if spec.id == CommandId::Exec {
        "EXECABORT Transaction discarded because of:"
    } else {
        "ERR"
    };
    reply.error_display(format_args!(
        "{prefix} wrong number of arguments for '{}' command",
        spec.name
    ));
}

/// Refuses a command that does not exist, with the error of Redis; `args[0]` is its name.
#[cold]
pub fn refuse_unknown<'a>(args: impl IntoIterator<Item = &'a [u8]>, reply: &mut Reply<'_>) {
    use std::fmt::Write as _;
    let mut args = args.into_iter();
    let name = args.next().unwrap_or_default();
    let mut shown = String::new();
    for arg in args {
        if shown.len() >= ECHO_BYTES_MAX {
            break;
        }
        let left = ECHO_BYTES_MAX - shown.len();
        // Writing into a String cannot fail.
        let _ = write!(shown, "'{}' ", echo(arg, left));
    }
    reply.error_display(format_args!(
        "ERR unknown command '{}', with args beginning with: {shown}{}",
        echo(name, ECHO_BYTES_MAX),
        alternative(name)
    ));
}

/// Returns advice for a command of Pika that has a replacement. It is empty for all other names.
fn alternative(name: &[u8]) -> &'static str {
    match name.to_ascii_lowercase().as_slice() {
        b"scanx" => "(keys are not ordered by name; use SCAN with TYPE and MATCH)",
        b"hscanx" => "(fields are not ordered by name; use HSCAN)",
        b"pkscanrange" | b"pkrscanrange" | b"pkhscanrange" | b"pkhrscanrange" => {
            "(names are not ordered; keep them in a sorted set, and use ZRANGE with BYLEX)"
        }
        b"ptype" => "(a key has only one type; use TYPE)",
        _ => "",
    }
}

/// Shortens client input for an error message.
fn echo(bytes: &[u8], bytes_max: usize) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(&bytes[..bytes.len().min(bytes_max)])
}

/// Writes one command as `COMMAND INFO` shows it: name, arity, flags, first key, last key, step,
/// categories, tips, key specifications, subcommands.
fn write_info(named: Named, reply: &mut Reply<'_>) {
    let spec = named.spec;
    reply.array(10);
    reply.bulk(named.name().as_bytes());
    reply.integer(named.sub.map_or(spec.arity, |sub| sub.arity).into());
    reply.set(spec.flags.names().count());
    spec.flags.names().for_each(|name| reply.simple(name));
    let ((first, last, step), _) = legacy_range(spec.routed());
    reply.integer(first.into());
    reply.integer(last.into());
    reply.integer(step.into());
    let categories = Category::ALL.iter().filter(|one| one.contains(named));
    reply.set(categories.clone().count());
    categories.for_each(|one| reply.simple(&format!("@{}", one.name)));
    reply.array(0);
    write_key_specifications(spec.routed(), reply);
    let subs = if named.sub.is_some() {
        &[]
    } else {
        spec.subcommands()
    };
    reply.array(subs.len());
    for sub in subs {
        let sub = Some(sub);
        write_info(Named { spec, sub }, reply);
    }
}

/// Writes key specifications: flags, where the search begins, how the keys are found from there.
fn write_key_specifications(keys: &[KeySpec], reply: &mut Reply<'_>) {
    let count = |keys: &KeySpec| match keys.position {
        KeyPosition::AfterKeyword { words, .. } => words.len(),
        KeyPosition::KeyOrList { .. } => 2,
        KeyPosition::Range { .. }
        | KeyPosition::Counted { .. }
        | KeyPosition::FirstHalf { .. }
        | KeyPosition::Indirect => 1,
    };
    reply.array(keys.iter().map(count).sum());
    for KeySpec { position, access } in keys {
        let at = |index: u8| (index, None);
        match *position {
            KeyPosition::Range { first, last, step } => {
                // `lastkey` is relative to the first key, or to the end if it is negative.
                let last = if last < 0 { last } else { last - first as i8 };
                let numbers = [("lastkey", last), ("keystep", step as i8), ("limit", 0)];
                write_key_specification(*access, at(first), "range", numbers, reply);
            }
            KeyPosition::Counted { count, step } => {
                let numbers = [("keynumidx", 0), ("firstkey", 1), ("keystep", step as i8)];
                write_key_specification(*access, at(count), "keynum", numbers, reply);
            }
            KeyPosition::AfterKeyword { words, from } => {
                let numbers = [("lastkey", 0), ("keystep", 1), ("limit", 0)];
                for word in words {
                    let begin = (from, Some(*word));
                    write_key_specification(*access, begin, "range", numbers, reply);
                }
            }
            KeyPosition::FirstHalf { word, from } => {
                let numbers = [("lastkey", -1), ("keystep", 1), ("limit", 2)];
                write_key_specification(*access, (from, Some(word)), "range", numbers, reply);
            }
            KeyPosition::KeyOrList { index, word, from } => {
                for (begin, last) in [(at(index), 0), ((from, Some(word)), -1)] {
                    let numbers = [("lastkey", last), ("keystep", 1), ("limit", 0)];
                    write_key_specification(*access, begin, "range", numbers, reply);
                }
            }
            KeyPosition::Indirect => write_unknown_keys(*access, reply),
        }
    }
}

/// Writes a key specification whose search begins at an index, or after a keyword that is searched from that index.
fn write_key_specification(
    access: Access,
    (index, word): (u8, Option<&str>),
    find: &str,
    numbers: [(&str, i8); 3],
    reply: &mut Reply<'_>,
) {
    reply.map(3);
    reply.bulk(b"flags");
    write_access(access, reply);
    reply.bulk(b"begin_search");
    reply.map(2);
    write_pair(
        reply,
        "type",
        if word.is_some() { "keyword" } else { "index" },
    );
    reply.bulk(b"spec");
    reply.map(1 + usize::from(word.is_some()));
    if let Some(word) = word {
        write_pair(reply, "keyword", word);
    }
    let name = if word.is_some() { "startfrom" } else { "index" };
    reply.bulk(name.as_bytes());
    reply.integer(index.into());
    reply.bulk(b"find_keys");
    reply.map(2);
    write_pair(reply, "type", find);
    reply.bulk(b"spec");
    reply.map(numbers.len());
    for (name, value) in numbers {
        reply.bulk(name.as_bytes());
        reply.integer(value.into());
    }
}

/// Writes a key specification with the access flags only.
fn write_unknown_keys(access: Access, reply: &mut Reply<'_>) {
    reply.map(3);
    reply.bulk(b"flags");
    write_access(access, reply);
    for part in ["begin_search", "find_keys"] {
        reply.bulk(part.as_bytes());
        reply.map(2);
        write_pair(reply, "type", "unknown");
        reply.bulk(b"spec");
        reply.map(0);
    }
}

fn write_access(access: Access, reply: &mut Reply<'_>) {
    reply.set(access.names().len());
    access.names().iter().for_each(|name| reply.simple(name));
}

fn write_pair(reply: &mut Reply<'_>, name: &str, value: &str) {
    reply.bulk(name.as_bytes());
    reply.bulk(value.as_bytes());
}

fn write_docs(commands: &[Named], reply: &mut Reply<'_>) {
    reply.map(commands.len());
    for named in commands {
        let spec = named.spec;
        let (summary, since, syntax) = named
            .sub
            .map_or((spec.summary, spec.since, spec.syntax), |sub| {
                (sub.summary, sub.since, sub.syntax)
            });
        let subs = if named.sub.is_some() {
            &[]
        } else {
            spec.subcommands()
        };
        reply.bulk(named.name().as_bytes());
        let complexity = named.sub.map_or(spec.complexity, |_| "");
        let parts = [syntax.is_empty(), subs.is_empty(), complexity.is_empty()];
        reply.map(3 + parts.into_iter().filter(|is_empty| !is_empty).count());
        write_pair(reply, "summary", summary);
        write_pair(reply, "since", since);
        write_pair(reply, "group", spec.group.name());
        if !complexity.is_empty() {
            write_pair(reply, "complexity", complexity);
        }
        if !syntax.is_empty() {
            reply.bulk(b"arguments");
            syntax::write(&syntax::parse(syntax), reply);
        }
        if !subs.is_empty() {
            reply.bulk(b"subcommands");
            let subs = subs.iter().map(|sub| Named {
                spec,
                sub: Some(sub),
            });
            write_docs(&subs.collect::<Vec<_>>(), reply);
        }
    }
}

/// `COMMAND LIST [FILTERBY MODULE name | ACLCAT category | PATTERN glob]`
fn list(filter: &[&[u8]], reply: &mut Reply<'_>) {
    let [] = filter else {
        let [filter_by, kind, value] = filter else {
            return reply.error("ERR syntax error");
        };
        if !filter_by.eq_ignore_ascii_case(b"filterby") {
            return reply.error("ERR syntax error");
        }
        return match kind.to_ascii_lowercase().as_slice() {
            b"module" => write_names(reply, |named| {
                let mut modules = MODULES.iter();
                modules.any(|(name, group)| name.as_bytes() == *value && named.spec.group == *group)
            }),
            b"aclcat" => write_names(reply, |named| {
                Category::find(value).is_some_and(|category| category.contains(named))
            }),
            b"pattern" => write_names(reply, |named| {
                glob::matches_ignoring_case(value, named.name().as_bytes())
            }),
            _ => reply.error("ERR syntax error"),
        };
    };
    write_names(reply, |_| true);
}

fn write_names(reply: &mut Reply<'_>, is_included: impl Fn(Named) -> bool) {
    let included: Vec<Named> = Named::all().filter(|named| is_included(*named)).collect();
    reply.array(included.len());
    for named in included {
        reply.bulk(named.name().as_bytes());
    }
}

/// Answers `COMMAND GETKEYS name arg...`; `write` writes a key.
fn get_keys(
    command: &[&[u8]],
    reply: &mut Reply<'_>,
    write: impl Fn(&[u8], Access, &mut Reply<'_>),
) {
    let Some(spec) = lookup(command[0]) else {
        return reply.error("ERR Invalid command specified");
    };
    if spec.keys.is_empty() {
        return reply.error("ERR The command has no key arguments");
    }
    if !spec.accepts(command.len()) {
        return reply.error("ERR Invalid number of arguments specified for command");
    }
    let keys = spec.keys_with_access(command);
    let is_miscounted = spec.keys.iter().any(|keys| {
        matches!(keys.position, KeyPosition::Counted { .. })
            && keys.indexes(command).next().is_none()
    });
    let count = if is_miscounted {
        0
    } else {
        keys.clone().count()
    };
    match count {
        0 if spec.flags.contains(Flags::NO_MANDATORY_KEYS) => reply.array(0),
        0 if spec.flags.contains(Flags::MOVABLE_KEYS) => {
            reply.error("ERR Invalid arguments specified for command");
        }
        0 => reply.error("ERR The command has no key arguments"),
        count => {
            reply.array(count);
            let named = Named::of(spec, command);
            keys.for_each(|(key, access)| write(key, named.access(access, command), reply));
        }
    }
}
