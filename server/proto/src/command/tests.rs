//! Compares the table with Redis 7, and checks the replies of `COMMAND`.

use super::*;
use crate::reply::{Protocol, Reply};
use crate::value::{Value, decode};
use std::collections::BTreeSet;

#[test]
fn well_known_commands_are_as_in_redis() {
    for (name, arity, flags, keys, since) in [
        ("get", 2, "readonly fast", (1, 1, 1), "1.0.0"),
        ("set", -3, "write denyoom", (1, 1, 1), "1.0.0"),
        ("incr", 2, "write denyoom fast", (1, 1, 1), "1.0.0"),
        ("hset", -4, "write denyoom fast", (1, 1, 1), "2.0.0"),
        ("mset", -3, "write denyoom", (1, -1, 2), "1.0.1"),
        ("del", -2, "write", (1, -1, 1), "1.0.0"),
        ("rename", 3, "write", (1, 2, 1), "1.0.0"),
        ("exec", 1, "noscript loading stale", (0, 0, 0), "1.2.0"),
        (
            "auth",
            -2,
            "noscript loading stale fast no_auth",
            (0, 0, 0),
            "1.0.0",
        ),
        (
            "shutdown",
            -1,
            "admin noscript loading stale no_multi",
            (0, 0, 0),
            "1.0.0",
        ),
        ("ping", -1, "fast", (0, 0, 0), "1.0.0"),
        ("wait", 3, "", (0, 0, 0), "3.0.0"),
    ] {
        let spec = lookup(name.as_bytes()).unwrap();
        let shown = spec.flags.names().collect::<Vec<_>>().join(" ");
        let (positions, _) = keys::legacy_range(spec.keys);
        assert_eq!(
            (spec.name, spec.arity, shown.as_str(), positions, spec.since),
            (name, arity, flags, keys, since)
        );
    }
}

#[test]
fn every_name_finds_its_own_row_in_any_case() {
    for spec in all() {
        assert_eq!(lookup(spec.name.as_bytes()), Some(spec));
        assert_eq!(lookup(spec.name.to_uppercase().as_bytes()), Some(spec));
        assert_eq!(spec.id.spec(), spec);
        assert_eq!(spec.name, spec.name.to_lowercase());
    }
    assert_eq!(lookup(b"GeT").map(|spec| spec.id), Some(CommandId::Get));
}

#[test]
fn other_names_find_nothing() {
    let names: &[&[u8]] = &[
        b"",
        b"g",
        b"gett",
        b"get\0",
        b"\0get",
        b"monitors",
        b"a-name-of-seventeen",
        b"georadius\x7fro",
        b"\xc7ET",
    ];
    for name in names {
        assert_eq!(lookup(name), None, "{}", name.escape_ascii());
    }
}

#[test]
fn rows_are_consistent() {
    let names: BTreeSet<&str> = all().iter().map(|spec| spec.name).collect();
    assert_eq!(names.len(), all().len());
    for spec in all() {
        let (write, read) = (spec.is_write(), spec.flags.contains(Flags::READONLY));
        assert!(!(write && read), "{} reads and writes", spec.name);
        assert!(
            !spec.flags.contains(Flags::DENYOOM) || write,
            "{}",
            spec.name
        );
        assert_ne!(spec.arity, 0, "{}", spec.name);
        assert!(spec.summary.ends_with('.'), "{}", spec.name);
    }
}

#[test]
fn arity_is_exact_or_a_minimum() {
    let accepts = |name: &str, argc| lookup(name.as_bytes()).unwrap().accepts(argc);
    assert_eq!(
        [1, 2, 3].map(|argc| accepts("get", argc)),
        [false, true, false]
    );
    assert_eq!(
        [2, 3, 9].map(|argc| accepts("set", argc)),
        [false, true, true]
    );
}

#[test]
fn keys_are_found_at_their_positions() {
    for (line, expected) in [
        ("get k", "k"),
        ("mset a 1 b 2", "a b"),
        ("del a b c", "a b c"),
        ("rename a b", "a b"),
        ("copy a b DB 1 REPLACE", "a b"),
        ("object encoding k", "k"),
        ("object help", ""),
        ("ping text", ""),
        ("mget", ""),
        ("sinterstore t a b", "t a b"),
        ("sintercard 2 a b LIMIT 1", "a b"),
        ("sintercard 3 a b", ""),
        ("sintercard -1 a b", ""),
        ("sintercard x a b", ""),
        ("sintercard 9223372036854775807 a b", ""),
        ("sintercard", ""),
        ("zunionstore t 2 a b WEIGHTS 1 2", "t a b"),
        ("zunionstore t 0", "t"),
        ("migrate h 1 k 0 9 COPY", "k"),
        ("migrate h 1  0 9 AUTH keys KEYS a b", "a b"),
        ("migrate h 1", ""),
        ("bzpopmin a b 0", "a b"),
        ("bzmpop 0 2 a b MIN", "a b"),
        ("georadius k 15 37 200 km", "k"),
        ("GEORADIUS k 15 37 200 km store a STOREDIST b", "k b"),
        ("georadius k 15 37 200 km STORE", "k"),
        ("georadiusbymember_ro k m 200 km STORE a", "k"),
    ] {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let spec = lookup(args[0]).unwrap();
        let keys: Vec<&[u8]> = spec.keys_in(&args).collect();
        assert_eq!(keys.join(&b' '), expected.as_bytes(), "{line}");
    }
    for (name, argc, expected) in [
        ("get", 2, Some(1)),
        ("object", 3, Some(2)),
        ("object", 2, None),
        ("del", 2, Some(1)),
        ("del", 3, None),
        ("mset", 3, None),
        ("ping", 2, None),
        ("sintercard", 3, None),
        ("rename", 3, None),
    ] {
        let spec = lookup(name.as_bytes()).unwrap();
        assert_eq!(spec.only_key(argc), expected, "{name} {argc}");
    }
}

fn ask(line: &str, protocol: Protocol) -> Value {
    let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let mut out = Vec::new();
    let mut reply = Reply::new(&mut out, protocol);
    if !refuse_subcommand(CommandId::Command.spec(), &args, &mut reply) {
        answer_command(&args, &mut reply);
    }
    let (value, length) = decode(&out).unwrap().expect("a whole reply");
    assert_eq!(length, out.len(), "one reply to {line}");
    value
}

#[test]
fn command_lists_all_commands() {
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        assert_eq!(
            ask("COMMAND", protocol).as_elements().unwrap().len(),
            all().len()
        );
        assert_eq!(
            ask("COMMAND COUNT", protocol),
            Value::Integer(all().len() as i64)
        );
        assert_eq!(ask("COMMAND INFO", protocol), ask("COMMAND", protocol));
        let subcommands = all().iter().map(|spec| spec.subcommands().len());
        assert_eq!(
            ask("COMMAND LIST", protocol).as_elements().unwrap().len(),
            all().len() + subcommands.sum::<usize>()
        );
    }
}

#[test]
fn command_info_has_the_ten_parts_that_redis_sends() {
    let simple = |texts: &[&str]| {
        Value::Set(
            texts
                .iter()
                .map(|text| Value::Simple((*text).to_owned()))
                .collect(),
        )
    };
    let map = |pairs: &[(&str, Value)]| {
        Value::Map(
            pairs
                .iter()
                .map(|(key, value)| (bulk(key), value.clone()))
                .collect(),
        )
    };
    let mget = Value::Array(vec![
        bulk("mget"),
        Value::Integer(-2),
        simple(&["readonly", "fast"]),
        Value::Integer(1),
        Value::Integer(-1),
        Value::Integer(1),
        simple(&["@read", "@string", "@fast"]),
        Value::Array(vec![]),
        Value::Array(vec![map(&[
            ("flags", simple(&["RO", "access"])),
            (
                "begin_search",
                map(&[
                    ("type", bulk("index")),
                    ("spec", map(&[("index", Value::Integer(1))])),
                ]),
            ),
            (
                "find_keys",
                map(&[
                    ("type", bulk("range")),
                    (
                        "spec",
                        map(&[
                            ("lastkey", Value::Integer(-1)),
                            ("keystep", Value::Integer(1)),
                            ("limit", Value::Integer(0)),
                        ]),
                    ),
                ]),
            ),
        ])]),
        Value::Array(vec![]),
    ]);
    assert_eq!(
        ask("COMMAND INFO mget nonsense", Protocol::Resp3),
        Value::Array(vec![mget, Value::Null])
    );
}

fn bulk(text: &str) -> Value {
    Value::Bulk(text.as_bytes().to_vec())
}

/// Builds a map of texts, followed by the pairs in `more`.
fn map(texts: &[(&str, &str)], more: Vec<(Value, Value)>) -> Value {
    let pairs = texts.iter().map(|(key, value)| (bulk(key), bulk(value)));
    Value::Map(pairs.chain(more).collect())
}

#[test]
fn command_docs_are_maps_by_name_with_arguments() {
    let docs = ask("COMMAND DOCS ECHO config|get nonsense", Protocol::Resp3);
    let flags = Value::Set(vec![Value::Simple("multiple".to_owned())]);
    let message = map(&[("name", "message"), ("type", "string")], vec![]);
    let parameter = map(
        &[("name", "parameter"), ("type", "string")],
        vec![(bulk("flags"), flags)],
    );
    let arguments = |one| vec![(bulk("arguments"), Value::Array(vec![one]))];
    let echo = map(
        &[
            ("summary", "Returns its argument."),
            ("since", "1.0.0"),
            ("group", "connection"),
            ("complexity", "O(1)"),
        ],
        arguments(message),
    );
    let config_get = map(
        &[
            ("summary", "Returns the settings that match the patterns."),
            ("since", "2.0.0"),
            ("group", "server"),
        ],
        arguments(parameter),
    );
    let expected = vec![(bulk("echo"), echo), (bulk("config|get"), config_get)];
    assert_eq!(docs, Value::Map(expected));
}

#[test]
fn a_command_lists_its_subcommands() {
    let docs = ask("COMMAND DOCS SLOWLOG", Protocol::Resp3);
    let names = |value: &Value| match value {
        Value::Map(pairs) => pairs
            .iter()
            .map(|(key, _)| key.as_str().unwrap().to_owned())
            .collect::<Vec<_>>(),
        other => panic!("{other:?} is not a map"),
    };
    let Value::Map(pairs) = &docs else {
        panic!("{docs:?} is not a map")
    };
    assert_eq!(
        names(&pairs[0].1),
        ["summary", "since", "group", "complexity", "subcommands"]
    );
    let Value::Map(parts) = &pairs[0].1 else {
        panic!("{docs:?} has no parts")
    };
    assert_eq!(
        names(&parts[4].1),
        [
            "slowlog|get",
            "slowlog|len",
            "slowlog|reset",
            "slowlog|help"
        ]
    );
    let Value::Array(info) = ask("COMMAND INFO slowlog|get", Protocol::Resp3) else {
        panic!("not an array")
    };
    let info = info[0].as_elements().unwrap();
    assert_eq!(info[..2], [bulk("slowlog|get"), Value::Integer(-2)]);
}

#[test]
fn help_lists_every_subcommand_with_its_arguments() {
    let mut out = Vec::new();
    write_help(
        CommandId::SlowLog.spec(),
        &mut Reply::new(&mut out, Protocol::Resp2),
    );
    let (value, _) = decode(&out).unwrap().unwrap();
    let lines: Vec<&str> = value
        .as_elements()
        .unwrap()
        .iter()
        .map(|line| line.as_str().unwrap())
        .collect();
    assert_eq!(
        lines[..3],
        [
            "SLOWLOG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
            "GET [count]",
            "    Returns the newest entries, 10 by default, all for -1.",
        ]
    );
    assert_eq!(lines[lines.len() - 2], "HELP");
}

#[test]
fn getkeysandflags_reports_the_access_to_each_key() {
    let flags = |line: &str| {
        let answer = ask(line, Protocol::Resp3);
        let keys = answer.as_elements().unwrap().iter();
        let one = |key: &Value| {
            let parts = key.as_elements().unwrap();
            let flags = parts[1].as_elements().unwrap().iter();
            let flags: Vec<&str> = flags.map(|flag| flag.as_str().unwrap()).collect();
            format!("{} {}", parts[0].as_str().unwrap(), flags.join(" "))
        };
        keys.map(one).collect::<Vec<_>>()
    };
    let answer = flags("COMMAND GETKEYSANDFLAGS mset a 1 b 2");
    assert_eq!(answer, ["a OW update", "b OW update"]);
    let answer = flags("COMMAND GETKEYSANDFLAGS rename a b");
    assert_eq!(answer, ["a RW access delete", "b OW update"]);
    assert_eq!(flags("COMMAND GETKEYSANDFLAGS get a"), ["a RO access"]);
}

#[test]
fn command_getkeys_answers_and_refuses_as_redis() {
    let answer = |line: &str| match ask(line, Protocol::Resp2) {
        Value::Array(keys) => keys
            .iter()
            .map(|key| key.as_str().unwrap())
            .collect::<Vec<_>>()
            .join(" "),
        other => other.as_error().unwrap().to_owned(),
    };
    assert_eq!(answer("COMMAND GETKEYS MSET a 1 b 2"), "a b");
    assert_eq!(answer("COMMAND GETKEYS object encoding k"), "k");
    assert_eq!(
        answer("COMMAND GETKEYS object help"),
        "ERR The command has no key arguments"
    );
    assert_eq!(
        answer("COMMAND GETKEYS ping"),
        "ERR The command has no key arguments"
    );
    assert_eq!(
        answer("COMMAND GETKEYS nonsense"),
        "ERR Invalid command specified"
    );
    assert_eq!(
        answer("COMMAND GETKEYS get"),
        "ERR Invalid number of arguments specified for command"
    );
    assert_eq!(answer("COMMAND GETKEYS sintercard 2 a b"), "a b");
    assert_eq!(
        answer("COMMAND GETKEYS sintercard 3 a b"),
        "ERR Invalid arguments specified for command"
    );
    assert_eq!(
        answer("COMMAND GETKEYS"),
        "ERR wrong number of arguments for 'command|getkeys' command"
    );
    assert_eq!(
        answer("COMMAND nonsense"),
        "ERR unknown subcommand 'nonsense'. Try COMMAND HELP."
    );
}

#[test]
fn command_list_applies_its_filters() {
    let list = |line: &str| -> Vec<String> {
        let answer = ask(line, Protocol::Resp2);
        let names = answer.as_elements().unwrap().iter();
        names
            .map(|name| name.as_str().unwrap().to_owned())
            .collect()
    };
    assert_eq!(
        list("COMMAND LIST FILTERBY PATTERN INCR*"),
        ["incr", "incrby", "incrbyfloat", "increx"]
    );
    assert_eq!(
        list("COMMAND LIST FILTERBY ACLCAT transaction"),
        ["multi", "exec", "discard", "watch", "unwatch"]
    );
    assert_eq!(list("COMMAND LIST FILTERBY MODULE x"), [""; 0]);
    let mget = ask("COMMAND LIST FILTERBY PATTERN mget", Protocol::Resp3);
    assert_eq!(mget, Value::Array(vec![bulk("mget")]));
    let refused = ask("COMMAND LIST FILTERBY", Protocol::Resp2);
    assert_eq!(refused, Value::Error("ERR syntax error".to_owned()));
}

#[test]
fn errors_have_the_texts_of_redis() {
    let written = |write: &dyn Fn(&mut Reply<'_>)| {
        let mut out = Vec::new();
        write(&mut Reply::new(&mut out, Protocol::Resp2));
        String::from_utf8(out).unwrap()
    };
    assert_eq!(
        written(&|reply| refuse_arity(CommandId::Get.spec(), reply)),
        "-ERR wrong number of arguments for 'get' command\r\n"
    );
    assert_eq!(
        written(&|reply| refuse_unknown([&b"foo\r"[..], b"a", b"b\n"], reply)),
        "-ERR unknown command 'foo ', with args beginning with: 'a' 'b ' \r\n"
    );
    let long = vec![b'x'; 1000];
    let refused = written(&|reply| refuse_unknown([&long[..], &long, &long], reply));
    assert!(refused.len() < 400, "{} bytes", refused.len());
}

#[test]
fn unsupported_commands_are_rejected_before_exec() {
    for spec in all() {
        let is_rejected = spec.flags.contains(Flags::NO_MULTI);
        assert_eq!(spec.mode == Mode::Alone, is_rejected, "{}", spec.name);
    }
}

#[test]
fn every_read_write_and_script_shows_data() {
    for spec in all() {
        if spec.is_write() || spec.flags.contains(Flags::READONLY) || spec.runs_script() {
            assert!(spec.shows_data(&[]), "{}", spec.name);
        }
    }
}

#[test]
fn a_subcommand_can_decide_whether_data_is_shown() {
    for (line, shows_data) in [
        ("ping", false),
        ("exec", true),
        ("acl GetUser a", true),
        ("acl whoami", false),
        ("dup LIST", false),
        ("dup add", true),
    ] {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let spec = lookup(args[0]).unwrap();
        assert_eq!(spec.shows_data(&args), shows_data, "{line}");
    }
}

#[test]
fn a_subcommand_adds_its_rules_to_those_of_its_command() {
    let has = |name: &str, rule| Named::find(name.as_bytes()).unwrap().has_rule(rule);
    assert!(has("script|kill", Rules::WHILE_BUSY));
    assert!(!has("script|load", Rules::WHILE_BUSY));
    assert!(!has("script", Rules::WHILE_BUSY));
    assert!(has("client|list", Rules::WHILE_PAUSED));
}
