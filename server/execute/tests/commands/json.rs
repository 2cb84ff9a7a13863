//! JSON documents on one site: replies, the size of records, and limits.

use crate::modules::{call, run_cases};
use crate::site::Site;
use crate::world::shown;

fn run(site: &mut Site, line: &str) -> String {
    shown(&call(
        site,
        &line.split(' ').map(str::as_bytes).collect::<Vec<_>>(),
    ))
}

#[test]
fn commands_reply_as_documented_for_redis() {
    run_cases(include_str!("../cases/json.txt"));
}

#[test]
fn types_and_numbers_have_their_own_form_in_resp3() {
    let mut site = Site::new();
    site.protocol = tandem_proto::Protocol::Resp3;
    site.check(&[
        ("JSON.SET j $ [1,1.5,true]", "+OK"),
        ("JSON.TYPE j", "*1|$5|array"),
        ("JSON.TYPE j $[0]", "*1|*1|$7|integer"),
        ("JSON.NUMINCRBY j $.* 1", "*3|:2|,2.5|_"),
        ("JSON.NUMINCRBY j [0] 1", "*1|:3"),
        ("JSON.SET j $ [[1.5,null],{},true]", "+OK"),
        ("JSON.GET j FORMAT EXPAND", "*1|*1|*3|*2|,1.5|_|%0|#t"),
        ("JSON.GET j FORMAT EXPAND1 $[1:] $.a", "*2|*2|$2|{}|#t|*0"),
        ("JSON.ARRPOP j FORMAT EXPAND $ 0", "*1|*2|,1.5|_"),
        ("JSON.ARRPOP j FORMAT STRINGS $", "*1|$4|true"),
    ]);
}

#[test]
fn an_array_behaves_like_a_vector() {
    for seed in 0..20 {
        let (mut random, mut site, mut model) =
            (fastrand::Rng::with_seed(seed), Site::new(), vec![0, 1, 2]);
        site.run("JSON.SET j $ [0,1,2]");
        for value in 3..300 {
            let index = random.usize(..=model.len());
            site.concurrency = if random.bool() {
                tandem_merge::Concurrency::Always
            } else {
                tandem_merge::Concurrency::Excluded
            };
            if index < model.len() && random.u8(..5) < 2 {
                let popped = run(&mut site, &format!("JSON.ARRPOP j . {index}"));
                assert_eq!(popped, model.remove(index).to_string(), "seed {seed}");
            } else {
                run(&mut site, &format!("JSON.ARRINSERT j . {index} {value}"));
                model.insert(index, value);
            }
        }
        assert_eq!(
            run(&mut site, "JSON.GET j"),
            format!("{model:?}").replace(' ', ""),
            "seed {seed}"
        );
    }
}

#[test]
fn a_change_logs_little_and_a_removal_leaves_nothing() {
    let mut site = Site::new();
    let items = vec![r#"{"n":1,"tags":["a"]}"#; 5_000].join(",");
    run(
        &mut site,
        &format!(r#"JSON.SET j $ {{"items":[{items}],"rest":0}}"#),
    );
    for line in [
        "JSON.SET j $.items[77].n 2",
        "JSON.NUMINCRBY j $.items[4000].n 1",
        "JSON.ARRAPPEND j $.items 1",
        "JSON.ARRPOP j $.items 0",
    ] {
        let sequence = site.sequence;
        run(&mut site, line);
        assert!(
            site.sequence > sequence && site.effects.len() < 200,
            "{line}: {} bytes",
            site.effects.len()
        );
    }
    assert_eq!(run(&mut site, "JSON.DEL j $.items"), "1");
    assert!(site.draft().shown_bytes(b"j") < 128);
}

#[test]
fn depth_and_the_cost_of_a_path_are_limited() {
    let mut site = Site::new();
    let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
    let mut fails = |line: String, reason| {
        let reply = run(&mut site, &line);
        assert!(reply.contains(reason), "{reply}");
    };
    fails(format!("JSON.SET j $ {}", nested(128)), "recursion limit");
    fails(format!("JSON.SET j $ {}", nested(127)), "OK");
    fails(
        format!("JSON.SET j $[0] {}", nested(127)),
        "recursion limit",
    );
    fails(
        format!("JSON.ARRAPPEND j ${} []", "[0]".repeat(126)),
        "recursion limit",
    );
    fails(
        format!("JSON.GET j ${}", "..*".repeat(9)),
        "too many values",
    );
    fails(format!(r#"JSON.SET s $ ["{}"]"#, "ab".repeat(10_000)), "OK");
    fails(
        r#"JSON.GET s $[?(@=~"[ab]*a[ab]{2000}[^ab]")]"#.into(),
        "too many values",
    );
    fails(format!("JSON.SET n $ [{}0]", "0,".repeat(3_000)), "OK");
    let nulls: Vec<_> = (0..3_000).map(|name| format!(r#""{name}":null"#)).collect();
    fails(
        format!("JSON.MERGE n $[*] {{{}}}", nulls.join(",")),
        "too many values",
    );
    fails(
        format!("JSON.GET j $[?{}@]", "!".repeat(40)),
        "invalid path",
    );
    fails(
        format!("JSON.GET j ${}", ".a".repeat(40_000)),
        "at most 65536 bytes",
    );
    fails(
        format!("JSON.GET j INDENT {} $", "x".repeat(1 << 20)),
        "the reply exceeds",
    );
    fails(format!("JSON.SET j $ [{}0]", "0,".repeat(2_000_000)), "OK");
}

/// Runs `JSON.DEL` on a document, and returns what is left or the error. A refused path must change nothing.
fn after_deleting(document: &str, path: &str) -> String {
    let mut site = Site::new();
    call(&mut site, &[b"JSON.SET", b"j", b"$", document.as_bytes()]);
    let sequence = site.sequence;
    let reply = call(&mut site, &[b"JSON.DEL", b"j", path.as_bytes()]);
    if reply.as_error().is_none() {
        return run(&mut site, "JSON.GET j");
    }
    assert_eq!(site.sequence, sequence, "{path}");
    shown(&reply)
}

#[track_caller]
fn assert_refused(document: &str, path: &str, reason: &str) {
    let reply = after_deleting(document, path);
    assert!(
        reply.starts_with("-ERR") && reply.contains(reason),
        "{path}: {reply}"
    );
}

#[test]
fn escapes_are_decoded_in_names_and_in_strings() {
    let escapes = [
        r"\b",
        r"\f",
        r"\n",
        r"\r",
        r"\t",
        r"\/",
        r"\\",
        r"\u0000",
        r"\u00e9",
        r"\u00C9",
        r"\u0022",
        r"\ud83d\uDE00",
    ];
    for escape in escapes {
        // The second member has the characters of the escape as its name and value.
        let other = escape.replace('\\', r"\\");
        let kept = format!(r#""{other}":"{other}""#);
        let document = format!(r#"{{"{escape}":"{escape}",{kept}}}"#);
        for quote in ['"', '\''] {
            let text = format!("{quote}{escape}{quote}");
            for path in [
                format!("$[{text}]"),
                format!("[{text}]"),
                format!("$..['x',{text}]"),
                format!("$[?(@ == {text})]"),
                format!("$[?(@ == $[{text}])]"),
            ] {
                let left = after_deleting(&document, &path);
                assert_eq!(left, format!("{{{kept}}}"), "{path}");
            }
        }
    }
    let quotes = r#"{"'":1,"\"":2,"a":3,"a\u00a0":4}"#;
    let left = after_deleting(quotes, r#"$['\'',"\"","a\u00a0"]"#);
    assert_eq!(left, r#"{"a":3}"#);
    let left = after_deleting(quotes, "$.a\u{a0}");
    assert_eq!(left, r#"{"'":1,"\"":2,"a":3}"#);
}

#[test]
fn unknown_syntax_is_refused() {
    for (path, reason) in [
        (r#"$["\q"]"#, "offset 3: unknown escape"),
        (r#"$["\'"]"#, "unknown escape"),
        (r"$[?(@ != '\x41')]", "unknown escape"),
        (r"$['\u00e']", "four hex digits"),
        (r"$['\u+0e9']", "four hex digits"),
        (r"$['\ud83d']", "its pair"),
        (r"$['\ude00\ud83d']", "its pair"),
        (r"$['\ud83d\u0041']", "its pair"),
        (r"$.caf\u00e9", "brackets and quotes"),
        (r"a\.b", "brackets and quotes"),
        ("$ [0]", "spaces around $"),
        (" $[0]", "spaces around $"),
        ("$[?(0)]", "must be compared"),
        ("$[?(null)]", "must be compared"),
        ("$[?(@ > 0 || 'a')]", "must be compared"),
        ("$[?(@.n%2!=0)]", "no arithmetic"),
        ("$[?(!(@.a+@.b>3))]", "no arithmetic"),
        ("$[?(@.n/2!=3)]", "no arithmetic"),
        ("$[01]", "invalid path"),
        ("$[18446744073709551616]", "invalid path"),
        ("$[0:18446744073709551617]", "invalid path"),
        ("$[::18446744073709551617]", "invalid path"),
        ("$[?(@ < 1e400)]", "invalid path"),
        ("$[?(@ == 1e-400)]", "too close to zero"),
        ("$[?(@ == -9223372036854775809)]", "more digits"),
        ("$[?(@ == 9007199254740993.0)]", "more digits"),
    ] {
        assert_refused("[0,1]", path, reason);
    }
}

#[test]
fn numbers_are_compared_by_their_exact_values() {
    for (document, filter, left) in [
        (
            "[18446744073709551615,18446744073709551614]",
            "@ == 18446744073709551615",
            "[18446744073709551614]",
        ),
        (
            "[9223372036854775807,9223372036854775808]",
            "@ >= 9223372036854775808",
            "[9223372036854775807]",
        ),
        (
            "[9007199254740992,9007199254740993]",
            "@ == 9007199254740992.0",
            "[9007199254740993]",
        ),
        (
            "[9007199254740992.0,9007199254740993]",
            "@ < 9007199254740993",
            "[9007199254740993]",
        ),
        ("[1e20,1e300]", "@ == 100000000000000000000", "[1e300]"),
        ("[0,-0.0,0.1]", "@ == 0.0", "[0.1]"),
        (r#"[[{"a":1}],[{"a":1.0}],[1]]"#, "@ == $[0]", "[[1]]"),
    ] {
        let path = format!("$[?({filter})]");
        assert_eq!(after_deleting(document, &path), left, "{path}");
    }
}

#[test]
fn a_pattern_matches_or_is_refused() {
    let texts = r#"["ab 1","<","é"]"#;
    for (pattern, left) in [
        ("^[^<>]{1,2000}$", r#"["<"]"#),
        (r"\d", r#"["<","é"]"#),
        (r"\\bab\\b", r#"["<","é"]"#),
        (r"(?i)[\u00c9A]", r#"["<"]"#),
    ] {
        let path = format!("$[?(@ =~ '{pattern}')]");
        assert_eq!(after_deleting(texts, &path), left, "{path}");
    }
    let folded = format!("(?i){}", r"[\\s\\S]".repeat(5_000));
    for (pattern, reason) in [
        ("(", "is invalid: unclosed group"),
        ("(?!a)", "is invalid"),
        ("((a{1000}){1000}){1000}", "is too large"),
        (&folded, "too expensive"),
    ] {
        assert_refused("[1]", &format!("$[?(!(@ =~ '{pattern}'))]"), reason);
        let stored = format!(r#"["{pattern}"]"#);
        assert_refused(&stored, "$[?(!(@ =~ $[0]))]", reason);
    }
    assert_refused(texts, r"$[?(!(@ =~ '\bab'))]", "word boundary");
    assert_refused(texts, "$[?(!(@ =~ 1))]", "must be a string");
}

#[test]
fn mset_resolves_all_paths_before_it_writes() {
    let mut site = Site::new();
    for (writes, expected) in [
        (r#"j $.a {"b":7} j $.a.b 1"#, r#"{"a":{"b":7},"c":[5]}"#),
        ("j $.a 1 j $[?(@==0)] 2", r#"{"a":2,"c":[5]}"#),
        ("j $.b 1 j $.b 2 j $.d 3", r#"{"a":0,"c":[5],"b":1,"d":3}"#),
        ("j $.c [1,2] j $.c[-1] 3", r#"{"a":0,"c":[3,2]}"#),
        (r#"j $.c {"0":1} j $.c[0] 3"#, r#"{"a":0,"c":{"0":3}}"#),
        ("j $ {} j $.a 1 j $.b 2", r#"{"b":2}"#),
        ("j $.a 1 j $.c[1] 2", r#"{"a":0,"c":[5]}"#),
    ] {
        run(&mut site, r#"JSON.SET j $ {"a":0,"c":[5]}"#);
        run(&mut site, &format!("JSON.MSET {writes}"));
        assert_eq!(run(&mut site, "JSON.GET j"), expected, "{writes}");
    }

    let lines = ["JSON.SET j $ [[1],2]", "JSON.MSET j $[0] [3] j $[0][0] 4"];
    assert_eq!(site.run_as_one(&lines), b"+OK\r\n+OK\r\n");
    assert_eq!(run(&mut site, "JSON.GET j"), "[[4],2]");
    assert_eq!(run(&mut site, "JSON.MSET j $ [5] j $[1] 6"), "(nil)");
    assert_eq!(run(&mut site, "JSON.GET j"), "[5]");
}

#[test]
fn merge_patches_outer_matches_before_inner_ones() {
    let mut site = Site::new();
    run(&mut site, r#"JSON.SET j $ {"a":{"a":1}}"#);
    assert_eq!(run(&mut site, r#"JSON.MERGE j $..a {"a":5}"#), "OK");
    assert_eq!(run(&mut site, "JSON.GET j"), r#"{"a":{"a":{"a":5}}}"#);
}
