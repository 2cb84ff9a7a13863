//! The wire format of the `TANDEM` subcommands. Other releases depend on every line here.

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::ids::{Epoch, ServerId, StoredDatabase};
use crate::status::Route;
use crate::status::quorum::{CharterStamp, Preferences, Term, Voters};
use crate::{Address, Secret};

const PREFER: &str = concat!(
    r#"QUORUM PREFER 7 7.1.3 {"voters":[],"mode":"appointed","priorities":{},"#,
    r#""timing":{"election_timeout_ms":600,"disk_timeout_ms":10000,"cooldown_ms":3000}}"#,
);

const CONTEXT: Context = Context {
    server_id: ServerId(9),
    database_count: 16,
};

fn parse_args(args: &[impl AsRef<[u8]>]) -> Result<AdminCommand, ParseError> {
    let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
    AdminCommand::parse(&args, CONTEXT)
}

fn parse(line: &str) -> Result<AdminCommand, ParseError> {
    parse_args(&line.split(' ').collect::<Vec<_>>())
}

fn encode(command: &AdminCommand) -> String {
    String::from_utf8(command.to_args().join(&b' ')).unwrap()
}

fn at(host: &str, port: u16) -> Address {
    let host = host.to_owned();
    Address { host, port }
}

#[rustfmt::skip]
fn golden() -> Vec<(&'static str, AdminCommand)> {
    use AdminCommand::{
        Bulk, Demote, Disconnect, Follow, FullStatus, Import, Instances, Members, Peers, Probe, Promote, Quorum,
        Remove,
        Resync, Rw, Status,
    };
    let peer = |host, id, password| Peer { target: at(host, 1), server_id: ServerId(id), password: Secret::new(password) };
    let route = || Route { revision: 4, epoch: Epoch::NONE, holder: "00ff".into(), address: Some(at("a", 6380)) };
    let url = Secret::new("redis://r").unwrap();
    let import = |replaces, is_encrypted, credentials: &[&str]| {
        let credentials = credentials.iter().copied().filter_map(Secret::new).collect();
        Import(ImportCommand::Start { source: at("r", 1), replaces, is_encrypted, credentials })
    };
    let (from, timeout) = (vec![at("a", 1), at("::1", 2)], Some(Duration::from_millis(250)));
    let seats = |ids: &str| ids.chars().map(|id| id.to_string().into()).collect();
    let voters = || Voters { version: 2, current: seats("ab-"), earlier: vec![seats("abc")] };
    let lead = |first, from, is_forced| {
        let timeout = Duration::from_millis(250);
        Quorum(QuorumCommand::Lead { epoch: Epoch(7), voters: voters(), timeout, first, from, is_forced })
    };
    let term = Term { epoch: Epoch(7), round: 1 };
    let seen = CharterStamp { term, version: 3 };
    let size = |cancelled| {
        let id = crate::shards::Move { cluster: "c".into(), partition: StoredDatabase(1), number: 2, cancelled };
        AdminCommand::Shards(ShardsCommand::Size(id))
    };
    vec![
        ("STATUS", Status),
        ("STATUS FULL", FullStatus),
        ("STATUS PROBE 100", Probe { hang_timeout_ms: 100 }),
        ("PROMOTE 7", Promote { epoch: Epoch(7), from: Vec::new(), timeout: None }),
        ("PROMOTE 7 FROM a:1 FROM ::1:2 TIMEOUT 250", Promote { epoch: Epoch(7), from, timeout }),
        ("DEMOTE 7", Demote { epoch: Epoch(7) }),
        ("FOLLOW 7 a 1", Follow { epoch: Epoch(7), primary: at("a", 1) }),
        ("PEER a 1 2", AdminCommand::Peer { address: at("a", 1), server_id: ServerId(2) }),
        ("PEERS", Peers(Vec::new())),
        ("PEERS a 1 2 AUTH p b 1 3", Peers(vec![peer("a", 2, "p"), peer("b", 3, "")])),
        ("MEMBERS 1 2", Members(vec![ServerId(1), ServerId(2)])),
        ("REMOVE 2", Remove { server_id: ServerId(2), is_forced: false }),
        ("REMOVE 2 FORCE", Remove { server_id: ServerId(2), is_forced: true }),
        ("RESYNC", Resync { server_id: None }),
        ("RESYNC 2", Resync { server_id: Some(ServerId(2)) }),
        ("INSTANCES 0a 0b", Instances(vec!["0a".into(), "0b".into()])),
        ("LATEWRITES ON", AdminCommand::LateWrites(true)),
        ("LATEWRITES OFF", AdminCommand::LateWrites(false)),
        ("AWAIT ON", AdminCommand::Await(true)),
        ("AWAIT OFF", AdminCommand::Await(false)),
        ("MEET a 1", AdminCommand::Meet(vec![Address { host: "a".into(), port: 1 }])),
        ("DISCONNECT", Disconnect),
        ("DISCONNECT KEEPRW", AdminCommand::Drain),
        ("DISCONNECT AGE 1 2", AdminCommand::Recall { age_ms: 1..=2 }),
        ("RW SET 4 00ff a 6380", Rw(RwCommand::Set(route()))),
        ("RW RELEASE 4 00ff a 6380", Rw(RwCommand::Release(route()))),
        ("RW SET 4 00ff a 6380 7", Rw(RwCommand::Set(Route { epoch: Epoch(7), ..route() }))),
        ("RW OPEN 4", Rw(RwCommand::Open { revision: 4 })),
        ("QUORUM LEAD 7 2 a,b,-/a,b,c 250", lead(None, Vec::new(), false)),
        ("QUORUM LEAD 7 2 a,b,-/a,b,c 250 a:1 FORCE", lead(None, vec![at("a", 1)], true)),
        (PREFER, Quorum(QuorumCommand::Prefer { epoch: Epoch(7), seen, preferences: Preferences::default() })),
        ("QUORUM LEAD 7 2 a,b,-/a,b,c 250 FIRST a:1 ::1:2", lead(Some(at("a", 1)), vec![at("::1", 2)], false)),
        ("QUORUM SEAL 7 1 0a 3", Quorum(QuorumCommand::Seal { term, candidate: "0a".into(), server_id: ServerId(3) })),
        ("QUORUM VOTERS 7 2 a,b,-/a,b,c", Quorum(QuorumCommand::Voters { epoch: Epoch(7), voters: voters() })),
        ("IMPORT r 1", import(false, false, &[])),
        ("IMPORT r 1 TLS AUTH p", import(false, true, &["p"])),
        ("IMPORT r 1 REPLACE AUTH u p", import(true, false, &["u", "p"])),
        ("IMPORT redis://r REPLACE", Import(ImportCommand::StartAt { url, replaces: true })),
        ("BACKUPDIGEST 1", Bulk(BulkCommand::BackupDigest { database: 1 })),
        ("IMPORT STOP", Import(ImportCommand::Stop { is_forced: false })),
        ("IMPORT STOP FORCE", Import(ImportCommand::Stop { is_forced: true })),
        ("BACKUP 256", Bulk(BulkCommand::Backup { database: 256 })),
        ("RESTORE 1 2 x", Bulk(BulkCommand::Restore { database: 1, saved_database: 2, piece: b"x".to_vec() })),
        ("ARCHIVE HEAD", Bulk(BulkCommand::Archive(ArchiveCommand::Head))),
        ("ARCHIVE READ", Bulk(BulkCommand::Archive(ArchiveCommand::Read(None)))),
        ("ARCHIVE READ x", Bulk(BulkCommand::Archive(ArchiveCommand::Read(Some(b"x".to_vec()))))),
        ("ARCHIVE STORED x", Bulk(BulkCommand::Archive(ArchiveCommand::Stored(b"x".to_vec())))),
        ("ARCHIVE END", Bulk(BulkCommand::Archive(ArchiveCommand::End))),
        ("HANDOVER BEGIN c", AdminCommand::CutOver(CutOverCommand::Begin("c".into()))),
        ("HANDOVER PAUSE", AdminCommand::CutOver(CutOverCommand::Pause)),
        ("HANDOVER TO a 1", AdminCommand::CutOver(CutOverCommand::To(at("a", 1)))),
        ("SHARDS SHARE c d x", AdminCommand::Shards(ShardsCommand::Share("c".into(), "d".into(), b"x".to_vec()))),
        ("SHARDS SIZE c 1 2", size(0)),
        ("SHARDS SIZE c 1 2.3", size(3)),
        ("DIGEST 1", Bulk(BulkCommand::Digest { database: StoredDatabase(1) })),
        ("SLICEDIGESTS 1 0 4095", Bulk(BulkCommand::SliceDigests { database: StoredDatabase(1), slices: vec![0, 4095] })),
        ("KEYDIGESTS 1 5", Bulk(BulkCommand::KeyDigests { database: StoredDatabase(1), slice: 5 })),
    ]
}

#[test]
fn every_command_has_its_golden_form() {
    for (line, command) in golden() {
        assert_eq!(encode(&command), format!("TANDEM {line}"));
        assert_eq!(parse(line).as_ref(), Ok(&command), "{line}");
        assert_eq!(parse(&line.to_lowercase()), Ok(command), "{line}");
    }
}

#[test]
fn other_spellings_are_accepted() {
    let cases = [
        ("PEER none", "PEERS"),
        ("PEERS a 1 2 AUTH ", "PEERS a 1 2"),
        ("FOLLOW 7 [::1] 1", "FOLLOW 7 [::1] 1"),
        ("DEMOTE x", "DEMOTE 0"),
        ("MEMBERS 1 x -2 3 4294967298", "MEMBERS 1 3"),
        (
            "PROMOTE 7 FROM a NEW x TIMEOUT -1 FROM",
            "PROMOTE 7 TIMEOUT 0",
        ),
        ("PROMOTE 7 TIMEOUT 5 TIMEOUT x", "PROMOTE 7"),
        ("RW OPEN +04", "RW OPEN 4"),
        ("IMPORT r 1 TLS REPLACE TLS", "IMPORT r 1 REPLACE TLS"),
        ("DIGEST", "DIGEST 0"),
        ("SLICEDIGESTS x", "SLICEDIGESTS 0"),
    ];
    for (line, canonical) in cases {
        assert_eq!(encode(&parse(line).unwrap()), format!("TANDEM {canonical}"));
    }
}

#[test]
fn invalid_arguments_have_their_golden_replies() {
    let cases: [(&[&str], &str); 15] = [
        (
            &[
                "NEW",
                "PROMOTE",
                "DEMOTE",
                "FOLLOW 7 a",
                "PEER a 1 2 AUTH p",
                "REMOVE",
                "RESYNC 1 2",
                "DISCONNECT x",
            ],
            "unknown TANDEM subcommand; there are STATUS, PROMOTE, DEMOTE, FOLLOW, PEER, PEERS, MEMBERS, REMOVE, \
             RESYNC, INSTANCES, LATEWRITES, AWAIT, MEET, DISCONNECT, RW, QUORUM, DIGEST, SLICEDIGESTS, KEYDIGESTS, \
             BACKUP, BACKUPDIGEST, RESTORE, IMPORT, ARCHIVE, SHARDS, HANDOVER, CONFLICTS",
        ),
        (
            &["STATUS x", "STATUS PROBE 99", "STATUS PROBE 86400001"],
            "use TANDEM STATUS [FULL | PROBE hang-timeout-ms], with at least 100 ms",
        ),
        (&["PROMOTE -1", "PROMOTE 07"], "epoch is not a number"),
        (
            &["FOLLOW x a 1", "FOLLOW 7 a/ 1", "FOLLOW 7 a 0"],
            "use TANDEM FOLLOW epoch host port",
        ),
        (
            &["PEERS a 1", "PEERS a 1 2 AUTH"],
            "use TANDEM PEERS [host port server-id [AUTH password]]...",
        ),
        (&["PEER a/ 0 2", "PEERS a/ 0 2 b"], "Invalid master host"),
        (&["PEER a 0 2", "PEERS a 65536 2"], "Invalid master port"),
        (
            &["PEER a/ 1 9", "PEERS a 0 9"],
            "server id 9 is this group's own; name the other groups only",
        ),
        (
            &["PEER a/ 1 0\n", "REMOVE 0\n", "RESYNC 0\n"],
            "`0\\n` is not a server id; give a number from 1 to 2147483647",
        ),
        (&["REMOVE 0 x"], "use TANDEM REMOVE server-id [FORCE]"),
        (
            &["RW", "RW OPEN x", "RW SET 4 00ff a/ 1", "RW NEW 4 00ff a 1"],
            "use TANDEM RW SET|RELEASE revision instance-id host port, or TANDEM RW OPEN revision",
        ),
        (
            &[
                "IMPORT",
                "IMPORT r 0",
                "IMPORT redis://r TLS",
                "IMPORT r 1 AUTH",
                "IMPORT r 1 AUTH ",
                "IMPORT r 1 AUTH u p TLS",
            ],
            "use TANDEM IMPORT host port [REPLACE] [TLS] [AUTH [username] password], TANDEM IMPORT url [REPLACE], \
             or TANDEM IMPORT STOP [FORCE]",
        ),
        (
            &[
                "BACKUP",
                "RESTORE 1 x y",
                "DIGEST 1 2",
                "SLICEDIGESTS x 1",
                "KEYDIGESTS 16 x",
            ],
            "use TANDEM BACKUP db, BACKUPDIGEST db, RESTORE db saved-db bytes, DIGEST [db], SLICEDIGESTS db \
             slice... or KEYDIGESTS db slice",
        ),
        (
            &["SLICEDIGESTS 1 4096", "KEYDIGESTS x 4096"],
            "a database has 4096 slices",
        ),
        (
            &["SLICEDIGESTS 16 1 x", "KEYDIGESTS 16 1"],
            "database 16 does not exist",
        ),
    ];
    for (lines, reply) in cases {
        for line in lines {
            assert_eq!(
                parse(line).unwrap_err().to_string(),
                format!("ERR {reply}"),
                "{line}"
            );
        }
    }
}

#[test]
fn debug_output_hides_passwords() {
    for line in ["PEERS a 1 2 AUTH hunter2", "IMPORT r 1 AUTH hunter2"] {
        assert!(!format!("{:?}", parse(line).unwrap()).contains("hunter2"));
    }
}

proptest! {
    /// Replaces some arguments of a golden command by arbitrary bytes or numbers.
    #[test]
    fn a_parsed_command_survives_a_round_trip(
        (_, command) in proptest::sample::select(golden()),
        changes in vec((2..8usize, prop_oneof![vec(any::<u8>(), 0..4), "[0-9]{1,20}".prop_map(Vec::from)]), 0..3),
    ) {
        let mut args = command.to_args();
        for (index, bytes) in changes {
            match args.get_mut(index) {
                Some(arg) => *arg = bytes,
                None => args.push(bytes),
            }
        }
        if let Ok(parsed) = parse_args(&args[1..]) {
            prop_assert_eq!(parse_args(&parsed.to_args()[1..]), Ok(parsed));
        }
    }
}

#[test]
fn every_slot_has_a_tag() {
    use crate::shards::{SLOTS, slot_of, tag_for};
    assert!((0..SLOTS as u16).all(|slot| slot_of(tag_for(slot).as_bytes()) == slot));
}
