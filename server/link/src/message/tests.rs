use super::*;
use crate::reservations::{Owner, Start};
use crate::version::Version;
use tandem_merge::VersionVector;
use tandem_proto::status::LinkKind;
use tandem_proto::{Epoch, ServerId};

fn origin(server_id: u32) -> Origin {
    Origin {
        server_id: ServerId(server_id),
        epoch: Epoch(3),
        incarnation: 0xdead_beef_0000_0000 + u64::from(server_id),
    }
}

fn vector() -> VersionVector {
    let mut vv = VersionVector::new();
    vv.raise(OriginIndex(0), 7);
    let row = tandem_merge::Row {
        high: 20,
        holes: vec![(3, 5), (9, 9)],
    };
    vv.set_row(OriginIndex(1), row);
    vv
}

fn origins() -> tandem_merge::Origins {
    let mut origins = tandem_merge::Origins::default();
    origins.intern(origin(1));
    origins.intern(origin(2));
    origins
}

pub(super) fn hello() -> Hello {
    let database = |number, requested_resync| HelloDatabase {
        number,
        origins: origins(),
        vv: vector(),
        requested_resync,
    };
    Hello {
        version: Version::CURRENT,
        kind: LinkKind::Peer,
        cluster_id: "c".repeat(40),
        cluster_agreed: true,
        server_id: ServerId(2),
        instance_id: "i".repeat(16).into(),
        run: 77,
        own: Some(origin(2)),
        epoch: Epoch(9),
        by_hand: true,
        merges_lost_place: true,
        host: "h".to_owned(),
        port: 6379,
        databases: vec![
            database(StoredDatabase(0), None),
            database(StoredDatabase(3), Some(FullMode::Overwrite)),
        ],
        compares: true,
    }
}

fn welcome() -> Welcome {
    let verdicts = [
        Verdict::Partial,
        Verdict::Full(FullMode::Merge),
        Verdict::Refused(Refusal::new(RefuseCode::Hole, "hole")),
    ];
    let database = |(number, verdict)| WelcomeDatabase {
        number: StoredDatabase(number as u32),
        origins: origins(),
        vv: vector(),
        verdict,
    };
    Welcome {
        cluster_id: "c".to_owned(),
        server_id: ServerId(1),
        instance_id: "j".into(),
        run: 5,
        epoch: Epoch(4),
        port: 7001,
        databases: verdicts.into_iter().enumerate().map(database).collect(),
        lead: crate::message::Lead::Unknown,
    }
}

/// A linked member and an absent replica.
fn reservations() -> Reservations {
    let mut all = Reservations::default();
    let frontier = Frontier::new(&vector(), &origins());
    all.attach(
        Owner::Member(ServerId(2)),
        &"i".into(),
        [(StoredDatabase(3), Start::State(frontier.clone()))],
    );
    let own = Owner::Replica("j".into());
    all.with_own(own, [(StoredDatabase(0), frontier)].into())
}

fn all() -> Vec<Message<'static>> {
    let part = Message::Part {
        database: StoredDatabase(3),
        lsn: Lsn(1 << 40),
        is_last: true,
        record: b"record",
    };
    [of_a_full_resync(), others(), vec![part]].concat()
}

fn of_a_full_resync() -> Vec<Message<'static>> {
    vec![
        Message::FullBegin {
            database: StoredDatabase(0),
            mode: FullMode::Rescue,
            bytes: 1 << 30,
            history: b"h",
        },
        Message::FullOutline {
            database: StoredDatabase(1),
            outline: b"digests",
        },
        Message::FullQuery {
            database: StoredDatabase(1),
        },
        Message::FullBookmark {
            database: StoredDatabase(1),
            bookmark: b"here",
        },
        Message::FullResumed {
            database: StoredDatabase(1),
        },
        Message::FullRequest {
            database: StoredDatabase(1),
            request: b"bits",
        },
        Message::FullPart {
            database: StoredDatabase(0),
            packed: b"xyz",
        },
        Message::FullSlice {
            database: StoredDatabase(0),
            first: 0,
            last: u64::MAX,
            vv: (&vector()).into(),
            packed: b"p",
        },
        Message::FullEnd {
            database: StoredDatabase(0),
            vv: (&vector()).into(),
        },
        Message::FullDone {
            database: StoredDatabase(0),
            vv: (&vector()).into(),
        },
    ]
}

fn others() -> Vec<Message<'static>> {
    let rows: Rows = vec![(OriginIndex(0), 5), (OriginIndex(300), u64::MAX)];
    vec![
        Message::Challenge(Challenge {
            version: Version::CURRENT,
            nonce: [3; 32],
            is_required: true,
        }),
        Message::Proofs(vec![[4; 32], [5; 32]]),
        Message::Proved(Some([6; 32])),
        Message::Proved(None),
        Message::Level(Box::new(LevelStatus {
            level: 3,
            awaited: "member 2".into(),
            remaining_ms: 900,
        })),
        Message::Hello(Box::new(hello())),
        Message::Welcome(Box::new(welcome())),
        Message::Refuse(Refusal::new(RefuseCode::Auth, "no")),
        Message::Origins {
            database: StoredDatabase(1),
            first: 2,
            origins: vec![origin(1), origin(9)],
        },
        Message::Records {
            database: StoredDatabase(15),
            lsn: Lsn(1 << 40),
            packed: b"\x03abc",
        },
        Message::Head {
            database: StoredDatabase(0),
            lsn: Lsn(9),
            head: Lsn(12),
            rows: rows.clone(),
        },
        Message::Ack(Ack {
            database: StoredDatabase(2),
            applied: rows,
            applied_lsn: Lsn(8),
            durable_lsn: Lsn(7),
        }),
        Message::Held {
            database: StoredDatabase(2),
            held: Frontier::new(&vector(), &origins()),
        },
        Message::Reservations {
            clock_ms: 1_700_000_000_000,
            all: Box::new(reservations()),
        },
        Message::Ping {
            clock_ms: 1_700_000_000_000,
        },
        Message::Pong {
            clock_ms: 5,
            asked_ms: 4,
        },
        Message::AuditQuestion {
            database: StoredDatabase(2),
            question: b"sums",
        },
        Message::AuditAnswer { answer: b"keys" },
        Message::Conflicts { packed: b"entries" },
        Message::Chain(["0123abcd".into(), "4567".into()].into()),
        Message::Chain([].into()),
        Message::Publication {
            database: StoredDatabase(2),
            publisher: u64::MAX - 1,
            number: 300,
            is_sharded: true,
            channel: b"c",
            payload: b"\0x",
        },
        Message::Bye {
            reason: "done".to_owned(),
        },
    ]
}

fn payload(frame: &[u8]) -> &[u8] {
    let head = *frame
        .first_chunk::<FRAME_HEAD>()
        .expect("a frame has a head");
    let length = frame_length(head, FRAME_BYTES_MAX).expect("length");
    assert_eq!(frame.len(), FRAME_HEAD + length);
    check_frame(head, &frame[FRAME_HEAD..]).expect("checksum");
    &frame[FRAME_HEAD..]
}

#[test]
fn every_message_survives_a_round_trip() {
    for message in all() {
        let mut frame = Vec::new();
        message.encode(&mut frame);
        assert_eq!(Message::decode(payload(&frame)).expect("decodes"), message);
    }
}

#[test]
fn a_truncated_message_never_decodes_as_the_original() {
    for message in all() {
        let mut frame = Vec::new();
        message.encode(&mut frame);
        let whole = payload(&frame);
        for cut in 0..whole.len() {
            // A message that ends in free text or bytes can remain valid when it is cut. Others
            // must not.
            if let Ok(short) = Message::decode(&whole[..cut]) {
                assert_ne!(short, message, "cut at {cut}");
            }
        }
    }
}

#[test]
fn each_flipped_bit_is_noticed_by_the_frame() {
    let mut frame = Vec::new();
    Message::Ping { clock_ms: 12_345 }.encode(&mut frame);
    for bit in 0..frame.len() * 8 {
        let mut bad = frame.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        let head = *bad.first_chunk::<FRAME_HEAD>().expect("head");
        let same_length = frame_length(head, FRAME_BYTES_MAX) == Ok(frame.len() - FRAME_HEAD);
        assert!(
            !same_length || check_frame(head, &bad[FRAME_HEAD..]).is_err(),
            "bit {bit}"
        );
    }
}

#[test]
fn random_bytes_never_panic() {
    let (mut state, mut decoded_count) = (1u64, 0u32);
    for _ in 0..20_000 {
        let mut bytes = Vec::new();
        for _ in 0..(state >> 58) {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695);
            bytes.push((state >> 33) as u8 % 20);
        }
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(99);
        let decoded = Message::decode(&bytes).is_ok();
        decoded_count += u32::from(decoded);
    }
    assert!(decoded_count > 0, "some of them are messages");
}

/// Each of these short messages announces more data than it contains.
#[test]
fn counts_and_indexes_are_checked_against_the_input() {
    use tandem_merge::codec::put_varint;
    let numbers = |which: u8, numbers: &[u64]| {
        let mut out = vec![which];
        for number in numbers {
            put_varint(&mut out, *number);
        }
        out
    };
    let origins = numbers(4, &[0, 1, u64::MAX]);
    let later_origins = numbers(4, &[0, u64::from(u32::MAX), 1, 0, 0]);
    let rows = numbers(7, &[0, u64::MAX]);
    let proofs = [&[17, 9][..], &[0; 9 * 32]].concat();
    for bytes in [origins, later_origins, rows, proofs] {
        assert!(Message::decode(&bytes).is_err(), "{bytes:?}");
    }
    // A version vector with one row takes memory for one row, whatever its number.
    let done = numbers(14, &[0, 1, u64::from(u32::MAX), 1, 0]);
    let Ok(Message::FullDone { vv, .. }) = Message::decode(&done) else {
        panic!("it is a message");
    };
    assert_eq!(vv.rows().count(), 1);
}

#[test]
fn a_hello_with_an_unknown_origin_too_many_databases_or_a_bad_host_is_rejected() {
    let mut bad = hello();
    bad.databases[0].vv.raise(OriginIndex(2), 1);
    let many = Hello {
        databases: vec![hello().databases[0].clone(); DATABASES_MAX + 1],
        ..hello()
    };
    let forged = Hello {
        host: "h\r\nrole:master".to_owned(),
        ..hello()
    };
    for refused in [bad, many, forged] {
        let mut frame = Vec::new();
        Message::Hello(Box::new(refused)).encode(&mut frame);
        assert!(Message::decode(payload(&frame)).is_err());
    }
}

#[test]
fn lengths_beyond_the_bound_are_refused() {
    let mut head = [0; FRAME_HEAD];
    assert_eq!(
        frame_length(head, 10),
        Err(FrameError::Length { length: 0, max: 10 })
    );
    head[0] = 11;
    assert_eq!(
        frame_length(head, 10),
        Err(FrameError::Length {
            length: 11,
            max: 10
        })
    );
    head[0] = 10;
    assert_eq!(frame_length(head, 10), Ok(10));
}

#[test]
fn records_packed_in_place_are_a_records_message() {
    let mut out = b"before".to_vec();
    let mut frame = RecordsFrame::begin(&mut out, StoredDatabase(4));
    frame.push(&mut out, b"one");
    frame.push(&mut out, b"");
    assert_eq!((frame.count(), frame.bytes(&out)), (2, 5));
    assert_eq!(frame.finish(&mut out, Lsn(99)), 2);
    let message = Message::decode(payload(&out[6..])).expect("decodes");
    let Message::Records {
        database: StoredDatabase(4),
        lsn: Lsn(99),
        packed,
    } = message
    else {
        panic!("not the records: {message:?}");
    };
    let mut records = PackedRecords::new(packed);
    assert_eq!(records.next_record(), Ok(Some(&b"one"[..])));
    assert_eq!(records.next_record(), Ok(Some(&b""[..])));
    assert_eq!(records.next_record(), Ok(None));
}

#[test]
fn an_empty_records_frame_is_removed() {
    let mut out = b"before".to_vec();
    let frame = RecordsFrame::begin(&mut out, StoredDatabase(4));
    assert_eq!(frame.finish(&mut out, Lsn(99)), 0);
    assert_eq!(out, b"before");
}

/// Returns the format and the flags of a hello on the wire, and the version that is read from them.
fn announced(hello: Hello) -> (u8, u8, Version) {
    let hello = Hello {
        host: "host".to_owned(),
        ..hello
    };
    let mut frame = Vec::new();
    Message::Hello(Box::new(hello)).encode(&mut frame);
    let bytes = payload(&frame);
    let host_at = bytes.windows(5).position(|it| it == b"\x04host").unwrap();
    let Ok(Message::Hello(decoded)) = Message::decode(bytes) else {
        panic!("it is a hello");
    };
    (bytes[1], bytes[host_at - 1], decoded.version)
}

#[test]
fn a_hello_has_its_version_and_flags_where_the_previous_release_reads_them() {
    assert_eq!(announced(hello()), (5, 0b0010_0011, Version::CURRENT));
}

#[test]
fn a_password_round_trips_and_is_never_shown() {
    let message = Message::Password(Secret::new("hunter2").unwrap());
    assert!(!format!("{message:?}").contains("hunter2"));
    let mut frame = Vec::new();
    message.encode(&mut frame);
    assert_eq!(Message::decode(payload(&frame)), Ok(message));
}

#[test]
fn a_compressed_handshake_decodes_and_cannot_claim_much_memory() {
    for message in [
        Message::Hello(Box::new(hello())),
        Message::Welcome(Box::new(welcome())),
    ] {
        let frame = message.to_handshake(Version::CURRENT);
        assert_eq!(Message::decode(&frame[FRAME_HEAD..]), Ok(message));
    }
    let refused = Message::decode(&[kind::COMPRESSED, 0xff, 0xff, 0xff, 0x10, 0]);
    assert!(refused.unwrap_err().to_string().contains("within bounds"));
}
