//! How documents are stored: their size, the freeing of removed values, and the form of release 0.1.0.

use crate::modules::{JSON_COMMANDS, call, commands_for_follower, draw};
use crate::site::Site;
use crate::unpacked_json;
use crate::world::{World, shown};
use tandem_execute::visits_much_json;
use tandem_merge::{Concurrency, Kind};
use tandem_proto::command;
use tandem_proto::value::Value;

/// The names and values that release 0.1.0 stores for `{"b":[1,{"c":"x"}],"a":2}`, an insertion and a new member.
const EARLIER_CELLS: [[&str; 2]; 10] = [
    ["", "007b"],
    ["0db4d9615d9334210333fb3102", "80808001"],
    ["0db4d9615d9334210333fb310361", "0132"],
    ["0db4d9615d9334210333fb310362", "005b"],
    ["0db4d9615d9334210333fb310364", "808080016e756c6c"],
    ["965ecd87e8e6b00068d2df770363", "00227822"],
    ["b990e73b13e195e3e04a9ecc00", "02"],
    ["b990e73b13e195e3e04a9ecc01808080", "0031"],
    [
        "b990e73b13e195e3e04a9ecc018080807fff81ff01a2d9a4d0d50000",
        "0074727565",
    ],
    ["b990e73b13e195e3e04a9ecc01818080", "007b"],
];

fn unhex(text: &str) -> Vec<u8> {
    let byte = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).expect("hex");
    (0..text.len()).step_by(2).map(byte).collect()
}

fn run(site: &mut Site, line: &str) -> String {
    let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
    shown(&call(site, &words))
}

fn cells(site: &Site) -> Vec<[Vec<u8>; 2]> {
    let draft = site.draft();
    let elements = draft.elements(b"k", Kind::Json);
    elements
        .map(|(name, value)| [name.to_vec(), value.to_vec()])
        .collect()
}

fn joined(count: usize, child: impl Fn(usize) -> String) -> String {
    (0..count).map(child).collect::<Vec<_>>().join(",")
}

fn records(count: usize) -> String {
    let record = |id| format!(r#"{{"id":{id},"name":"user-{id}","tags":["a","b"]}}"#);
    format!("[{}]", joined(count, record))
}

#[test]
fn a_whole_document_logs_little_more_than_its_text() {
    let numbers = format!("[{}]", joined(1536, |at| format!("0.0{at}1")));
    let members = format!("{{{}}}", joined(800, |at| format!(r#""m{at}":{at}"#)));
    for json in [records(300), numbers, members] {
        let mut site = Site::new();
        run(&mut site, &format!("JSON.SET k $ {json}"));
        assert!(site.effects.len() < json.len() * 115 / 100);
        assert_eq!(run(&mut site, "JSON.GET k"), json);
    }
}

#[test]
fn every_member_is_found_in_text_in_runs_by_filter_and_by_index() {
    for count in [10, 99, 500, 1200] {
        let mut site = Site::new();
        let members = joined(count, |at| format!(r#""member{at}":{at}"#));
        run(&mut site, &format!("JSON.SET k $ {{{members}}}"));
        for at in 0..count {
            assert_eq!(
                run(&mut site, &format!("JSON.GET k member{at}")),
                at.to_string()
            );
        }
        assert_eq!(run(&mut site, "JSON.GET k $.member"), "[]");
    }
}

#[test]
fn removed_values_free_their_storage() {
    let mut site = Site::new();
    let json = records(1000);
    run(&mut site, &format!("JSON.SET k $ {json}"));
    for _ in 0..3 {
        run(&mut site, "JSON.DEL k $[::2]");
    }
    assert!(site.draft().shown_bytes(b"k") < json.len() / 3);
    for _ in 0..125 {
        run(&mut site, "JSON.SET k $[0].tags[0] {}");
        run(&mut site, "JSON.ARRPOP k $ 0");
    }
    assert_eq!(run(&mut site, "JSON.GET k"), "[]");
    assert_eq!(cells(&site).len(), 3, "the root and two bitmaps");
}

#[test]
fn later_edits_remove_the_changes_whose_element_is_gone() {
    let mut world = World::new(0);
    world.run(0, &format!(r#"JSON.SET k $ {{"n":0,"a":{}}}"#, records(50)));
    world.converge();
    world.run(0, "JSON.DEL k $.a");
    world.run(1, "JSON.SET k $.a[*].id 0");
    world.converge();
    for _ in 0..500 {
        world.run(0, "JSON.NUMINCRBY k $.n 1");
    }
    assert_eq!(shown(&world.run(0, "JSON.GET k")), r#"{"n":500}"#);
    world.write(0, "count", |draft, _| {
        assert_eq!(draft.element_count(b"k", Kind::Json), 3);
    });
}

#[test]
fn a_change_does_not_reach_a_later_copy_of_the_same_document() {
    let mut world = World::new(0);
    world.run(0, r#"JSON.SET template $ {"a":1,"b":2}"#);
    world.run(0, "COPY template k");
    world.run(0, "JSON.SET k $.a 3");
    world.converge();
    world.run(0, "COPY template k REPLACE");
    world.run(1, "JSON.SET k $.b 4");
    world.converge();
    assert_eq!(shown(&world.run(1, "JSON.GET k")), r#"{"a":1,"b":2}"#);
}

#[test]
fn insertions_between_the_latest_ones_keep_short_positions() {
    for concurrency in [Concurrency::Always, Concurrency::Excluded] {
        let mut random = fastrand::Rng::with_seed(1);
        let mut site = Site::new();
        site.concurrency = concurrency;
        run(&mut site, "JSON.SET k $ [0,1]");
        let mut model = vec![0, 1];
        let mut index = 1;
        for value in 2..1500 {
            run(&mut site, &format!("JSON.ARRINSERT k $ {index} {value}"));
            model.insert(index, value);
            // Alternating sides need no new save, and random ones do.
            index += if concurrency.is_possible() {
                value % 2
            } else {
                random.usize(..2)
            };
        }
        assert_eq!(
            run(&mut site, "JSON.GET k"),
            format!("{model:?}").replace(' ', "")
        );
        assert!(cells(&site).iter().all(|[name, _]| name.len() < 300));
    }
}

#[test]
fn a_document_of_the_earlier_release_opens_and_can_be_edited() {
    let mut site = Site::new();
    site.with_draft(|draft, _| {
        for [name, value] in EARLIER_CELLS {
            draft.put(b"k", Kind::Json, &unhex(name), &unhex(value));
        }
    });
    assert_eq!(
        run(&mut site, "JSON.GET k"),
        r#"{"b":[1,true,{"c":"x"}],"a":2,"d":null}"#
    );
    site.run_all(&[
        "JSON.SET k $.b[2].c [1,2]",
        "JSON.NUMINCRBY k $..[0] 5",
        "JSON.ARRINSERT k $.b 1 {}",
        "JSON.SET k $.e 3",
        "RENAME k l",
        "RENAME l k",
    ]);
    assert_eq!(
        run(&mut site, "JSON.GET k"),
        r#"{"b":[6,{},true,{"c":[6,2]}],"a":2,"d":null,"e":3}"#
    );
    run(&mut site, "JSON.DEL k $.b");
    assert_eq!(cells(&site).len(), 5);
}

#[test]
fn the_tests_store_the_cells_that_the_earlier_release_did() {
    let mut site = Site::new();
    let document = serde_json::json!({"b": [1, {"c": "x"}]});
    site.with_draft(|draft, _| unpacked_json::store(draft, &document));
    let expected = [0, 3, 5, 6, 7, 9].map(|at| EARLIER_CELLS[at].map(unhex));
    assert_eq!(cells(&site), expected);
}

#[test]
fn packed_runs_behave_like_single_cells_and_reach_a_follower() {
    const EDITS: &[&str] = &[
        "JSON.DEL k $.a[1%%:2%%:1%]",
        "JSON.ARRPOP k $.a 1%%",
        "JSON.ARRINSERT k $.a 1%% [%] %",
        "JSON.SET k $.a[5%%] {}",
        "JSON.NUMINCRBY k $.a[1%%:1%%] 1",
        "JSON.SET k $.b.m1%% [%]",
        "JSON.DEL k $.b.m1%%",
        "JSON.ARRAPPEND k $.c[?(@.id>1%)].tags %",
        "JSON.DEL k $.c[%:1%]",
        "JSON.ARRINDEX k $.a 5%% 1%%",
    ];
    let numbers = joined(600, |at| at.to_string());
    let members = joined(200, |at| format!(r#""m{at}":"{at:090}""#));
    let text = format!(
        r#"{{"a":[{numbers}],"b":{{{members}}},"c":{}}}"#,
        records(40)
    );
    let document: serde_json::Value = text.parse().expect("JSON");
    let save = format!("JSON.SET k $ {document}");
    for seed in 0..tandem_support::tier::seeds(10) {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut packed = Site::new();
        run(&mut packed, &save);
        let mut follower = packed.clone();
        let mut earlier = Site::new();
        earlier.with_draft(|draft, _| unpacked_json::store(draft, &document));
        for step in 0..60 {
            let line = draw(if step < 50 { EDITS } else { JSON_COMMANDS }, &mut random);
            let before = packed.clone();
            assert_eq!(
                run(&mut packed, &line),
                run(&mut earlier, &line),
                "seed {seed}: {line}"
            );
            if packed.sequence == before.sequence {
                continue;
            }
            for command in commands_for_follower(&before, &packed) {
                let words = command.as_elements().into_iter().flatten();
                call(
                    &mut follower,
                    &words.filter_map(Value::as_bytes).collect::<Vec<_>>(),
                );
            }
            let json = run(&mut packed, "JSON.GET k");
            for other in [&mut earlier, &mut follower] {
                assert!(run(other, "JSON.GET k") == json, "seed {seed}: {line}");
            }
        }
    }
}

#[test]
fn a_command_is_long_by_the_size_of_what_it_visits() {
    let mut site = Site::new();
    let document = format!(r#"{{"n":1,"few":[1,2],"many":{}}}"#, records(10_000));
    run(&mut site, &format!("JSON.SET k $ {document}"));
    for (line, is_long) in [
        ("JSON.GET k", true),
        ("JSON.GET k $.many", true),
        ("JSON.GET k $..n", true),
        ("JSON.GET k $.many[7]", false),
        ("JSON.GET k $.few", false),
        ("JSON.GET k $[", false),
        ("JSON.MGET k $", true),
        ("JSON.DEBUG MEMORY k", true),
        ("JSON.DEBUG MEMORY k .n", false),
        ("JSON.SET k $.many 1", true),
        ("JSON.SET k $.n 2", false),
        ("JSON.DEL k $.many", true),
        ("JSON.DEL k", false),
        (r#"JSON.MERGE k $ {"many":null}"#, true),
        (r#"JSON.MERGE k $ {"n":2}"#, false),
        ("JSON.ARRTRIM k $.many 0 10", true),
        ("JSON.ARRTRIM k $.many 1 -1", false),
        ("JSON.ARRTRIM k $.n 0 0", false),
        ("JSON.ARRAPPEND k $.many 1", false),
    ] {
        let args: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        let id = command::lookup(args[0]).unwrap().id;
        let found = visits_much_json(id, &args, b"k", &site.draft());
        assert_eq!(found, is_long, "{line}");
    }
}
