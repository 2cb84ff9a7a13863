//! Tests of transactions, dumps and follower commands, for both JSON documents and Bloom filters.

use crate::site::{Site, Step, steps};
use crate::world::shown;
use tandem_execute::{Commands, KeyState, describe_change};
use tandem_merge::{Dot, EffectReader, Objects as _};
use tandem_proto::value::{Value, decode};

/// `@` stands for a name, and `%` for a small number.
pub(crate) const JSON_COMMANDS: &[&str] = &[
    r#"JSON.MERGE k $ {"@":[%,{"@":%}]}"#,
    r#"JSON.MERGE k $..@ {"@":null,"b":%}"#,
    r#"JSON.SET k $ {"@":[%,[%]],"@":{"@":%}}"#,
    r#"JSON.SET k $.@ {"@":[%],"\"q\\":%,"\\n\n":%}"#,
    "JSON.SET k $.@.@ %",
    "JSON.SET k $..[%] [%,%]",
    "JSON.NUMINCRBY k $..* %",
    "JSON.NUMINCRBY k $..@ 0.%",
    "JSON.ARRAPPEND k $..* % {}",
    "JSON.ARRINSERT k $.@ % [%]",
    "JSON.ARRPOP k $..* %",
    "JSON.ARRTRIM k $.@ % -2",
    "JSON.DEL k $..@",
    "JSON.DEL k $..[%]",
    "JSON.CLEAR k $.@",
];

const BLOOM_COMMANDS: &[&str] = &["BF.ADD k @%%", "BF.INSERT k CAPACITY 1% ITEMS @%% @%%"];

/// Returns one of the commands, with random names and numbers.
pub(crate) fn draw(commands: &[&str], random: &mut fastrand::Rng) -> String {
    let line = commands[random.usize(..commands.len())];
    let fill = |letter| match letter {
        '@' => random.char('a'..='c'),
        '%' => random.char('0'..='3'),
        other => other,
    };
    line.chars().map(fill).collect()
}

pub(crate) fn call(site: &mut Site, args: &[&[u8]]) -> Value {
    let reply = site.run_args(&args.iter().map(|arg| arg.to_vec()).collect::<Vec<_>>());
    decode(&reply).expect("a reply").expect("all of it").0
}

/// Runs a case file whose replies are written as [`shown`] shows them.
pub(crate) fn run_cases(file: &str) {
    let (mut site, mut wrong) = (Site::new(), Vec::new());
    for step in steps(file) {
        match step {
            Step::Command { line, reply } => {
                let got = shown(&site.value(&line));
                wrong.extend(
                    (got != reply).then(|| format!("{line}\n  wants {reply}\n  gives {got}")),
                );
            }
            _ => site = Site::new(),
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Returns the commands with which a follower repeats the last record of `after`.
pub(crate) fn commands_for_follower(before: &Site, after: &Site) -> Vec<Value> {
    described(before, after, Commands::new(usize::MAX))
}

fn described(before: &Site, after: &Site, mut out: Commands) -> Vec<Value> {
    let [old, new] = [before, after].map(|site| KeyState {
        key: b"k",
        object: site.table.object(b"k"),
        origins: &after.origins,
        now: after.clock.last,
        wall_ms: after.wall_ms,
    });
    let mut reader = EffectReader::new(&after.effects);
    let effects: Vec<_> =
        std::iter::from_fn(|| reader.next_effect().expect("valid effects")).collect();
    let dot = Dot {
        origin: after.own,
        sequence: after.sequence,
    };
    describe_change((&old, &new), (&effects, dot), b"", &mut out);
    let (bytes, mut at) = (out.finish().expect("commands"), 0);
    let next = || {
        decode(&bytes[at..])
            .expect("RESP")
            .inspect(|(_, length)| at += length)
    };
    let commands = std::iter::from_fn(next).map(|(command, _)| command);
    commands
        .filter(|command| command.as_elements().is_some_and(|words| words.len() > 1))
        .collect()
}

/// Runs commands in random transactions. A site that runs them one by one, a follower, and a site that restores the
/// dump must all have the same.
fn check_copies(commands: &[&str]) {
    for seed in 0..tandem_support::tier::seeds(100) {
        let mut random = fastrand::Rng::with_seed(seed);
        let [mut site, mut one_by_one, mut follower, mut restored] = [(); 4].map(|()| Site::new());
        for _ in 0..25 {
            let lines: Vec<_> = (0..random.usize(1..4))
                .map(|_| draw(commands, &mut random))
                .collect();
            let quoted: Vec<_> = lines
                .iter()
                .map(|line| format!("'{}'", line.replace(' ', "' '")))
                .collect();
            let (quoted, before): (Vec<_>, _) =
                (quoted.iter().map(String::as_str).collect(), site.clone());
            let replies: Vec<u8> = quoted
                .iter()
                .flat_map(|line| one_by_one.run(line))
                .collect();
            assert_eq!(site.run_as_one(&quoted), replies, "seed {seed}: {lines:?}");
            for command in commands_for_follower(&before, &site)
                .iter()
                .filter(|_| site.sequence > before.sequence)
            {
                let words: Vec<_> = command
                    .as_elements()
                    .into_iter()
                    .flatten()
                    .filter_map(Value::as_bytes)
                    .collect();
                assert_eq!(
                    call(&mut follower, &words).as_error(),
                    None,
                    "seed {seed}: {lines:?}"
                );
            }
            let dump = site.value("DUMP k");
            restored.run("DEL k");
            dump.as_bytes()
                .map(|dump| call(&mut restored, &[b"RESTORE", b"k", b"0", dump]));
            for (index, other) in [&mut one_by_one, &mut follower, &mut restored]
                .into_iter()
                .enumerate()
            {
                assert_eq!(
                    other.value("DUMP k"),
                    dump,
                    "seed {seed}, copy {index}: {lines:?}"
                );
            }
        }
    }
}

#[test]
fn a_document_is_the_same_in_a_transaction_at_a_follower_and_after_a_dump() {
    check_copies(JSON_COMMANDS);
}

#[test]
fn a_filter_is_the_same_in_a_transaction_at_a_follower_and_after_a_dump() {
    check_copies(BLOOM_COMMANDS);
}

#[test]
fn a_follower_gets_the_changed_member_and_not_the_document() {
    let mut site = Site::new();
    site.run(r#"JSON.SET k $ '{"a":[0,{"b":1}],"c":2}'"#);
    let before = site.clone();
    site.run("JSON.NUMINCRBY k $.a[1].b 2");
    let commands: Vec<_> = commands_for_follower(&before, &site)
        .iter()
        .map(shown)
        .collect();
    assert_eq!(commands, [r#"JSON.SET k $["a"][1]["b"] 3"#]);
}

#[test]
fn tandem_follows_the_count_and_the_layers_of_a_filter_without_loading_it_again() {
    let mut site = Site::new();
    let mut follower = Site::new();
    let additions = (0..30).map(|item| format!("BF.ADD k {item}"));
    for line in std::iter::once("BF.RESERVE k 0.000001 4".to_owned()).chain(additions) {
        let before = site.clone();
        site.run(&line);
        for command in described(&before, &site, Commands::for_tandem(usize::MAX)) {
            let words = command.as_elements().into_iter().flatten();
            let words: Vec<_> = words.filter_map(Value::as_bytes).collect();
            assert_eq!(words[0], b"BF.LOADCHUNK", "{line}");
            assert_eq!(call(&mut follower, &words).as_error(), None, "{line}");
        }
        assert_eq!(follower.value("DUMP k"), site.value("DUMP k"), "{line}");
    }
}
