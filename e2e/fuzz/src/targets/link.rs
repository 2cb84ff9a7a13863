//! Frames of a link. A message that decodes must survive a round trip, and so must the structures that it carries.
//!
//! An input is the type and body of a frame.

use crate::keyspace::{Keyspace, encoded};
use tandem_link::message::{
    CALL_BYTES_MAX, Call, FRAME_BYTES_MAX, FRAME_HEAD, PackedRecords, Verdict, WelcomeDatabase,
    check_frame, frame_length, put_frame,
};
use tandem_link::neighbours::{Card, Neighbour, Neighbours, Search};
use tandem_link::proof::{Challenge, Greeting};
use tandem_link::reservations::Start;
use tandem_link::{
    Ack, Frontier, FullMode, Hello, HelloDatabase, Message, Owner, Refusal, RefuseCode,
    Reservations, Version, Welcome,
};
use tandem_merge::codec::Reader;
use tandem_merge::{History, OriginIndex, Row, VersionVector};
use tandem_proto::status::LinkKind;
use tandem_proto::{Address, Epoch, ServerId, StoredDatabase};
use tandem_store::Lsn;

pub(super) fn check(input: &[u8]) -> bool {
    if input.is_empty() {
        return false;
    }
    assert_eq!(payload(&encoded(|out| put_frame(out, input))), input);
    if let Ok(Some(call)) = Call::decode(input) {
        check_call(&call);
        return true;
    }
    let opening = Greeting::decode(input);
    let Ok(message) = Message::decode(input) else {
        return opening.is_ok();
    };
    let frame = encoded(|out| message.encode(out));
    assert_eq!(Message::decode(payload(&frame)).unwrap(), message);
    match message {
        Message::Records { packed, .. } => {
            let (mut records, mut bytes) = (PackedRecords::new(packed), 0);
            while let Ok(Some(record)) = records.next_record() {
                bytes += 1 + record.len();
                assert!(bytes <= packed.len(), "the records overlap");
            }
        }
        Message::FullBegin { history, .. } => check_history(history),
        _ => {}
    }
    true
}

/// Verifies the header of a frame, and returns the rest.
fn payload(frame: &[u8]) -> &[u8] {
    let (head, payload) = frame.split_first_chunk::<FRAME_HEAD>().unwrap();
    assert_eq!(frame_length(*head, FRAME_BYTES_MAX), Ok(payload.len()));
    check_frame(*head, payload).unwrap();
    payload
}

fn check_call(call: &Call) {
    let frame = encoded(|out| call.encode(out));
    // Fields that the input has left out make the frame longer.
    if frame.len() <= CALL_BYTES_MAX {
        assert_eq!(Call::decode(payload(&frame)).unwrap().as_ref(), Some(call));
    }
    let mut neighbours = Neighbours::default();
    neighbours.called(&call.card, "h");
    for address in neighbours.due(&Search::default(), 0) {
        neighbours.answered(&address, &call.card, 0, 0);
    }
    assert_eq!(neighbours.address_of(&neighbours.card().instance_id), None);
}

fn sample_call() -> Call {
    let other = Neighbour {
        instance_id: "j".into(),
        server_id: ServerId(2),
        address: Address {
            host: "h".to_owned(),
            port: 6379,
        },
        name: "j.svc".to_owned(),
    };
    let card = Card {
        instance_id: "i".into(),
        primary_of: Some(Epoch(9)),
        is_writing: true,
        group: vec![other],
        ..Card::default()
    };
    Call {
        card,
        to: Some("j".into()),
        body: Some("{}".to_owned()),
    }
}

fn check_history(bytes: &[u8]) {
    if let Ok(history) = History::decode(&mut Reader::new(bytes)) {
        let bytes = encoded(|out| history.encode(out));
        let again = History::decode(&mut Reader::new(&bytes)).unwrap();
        assert_eq!(encoded(|out| again.encode(out)), bytes);
    }
}

fn vector() -> VersionVector {
    let (mut vector, holes) = (VersionVector::new(), vec![(3, 5), (9, 9)]);
    vector.raise(OriginIndex(0), 7);
    vector.set_row(OriginIndex(1), Row { high: 20, holes });
    vector
}

fn handshake() -> [Message<'static>; 5] {
    let origins = Keyspace::new().origins;
    let hello = Hello {
        version: Version::CURRENT,
        kind: LinkKind::Peer,
        cluster_id: "c".to_owned(),
        cluster_agreed: true,
        server_id: ServerId(2),
        instance_id: "i".into(),
        run: 77,
        own: origins.origin(OriginIndex(1)),
        epoch: Epoch(9),
        by_hand: false,
        merges_lost_place: true,
        host: "h".to_owned(),
        port: 6379,
        databases: vec![HelloDatabase {
            number: StoredDatabase(0),
            origins: origins.clone(),
            vv: vector(),
            requested_resync: None,
        }],
        compares: false,
    };
    let welcome = Welcome {
        cluster_id: "c".to_owned(),
        server_id: ServerId(1),
        instance_id: "j".into(),
        run: 5,
        epoch: Epoch(4),
        port: 7001,
        databases: vec![WelcomeDatabase {
            number: StoredDatabase(0),
            origins,
            vv: vector(),
            verdict: Verdict::Full(FullMode::Merge),
        }],
        lead: tandem_link::message::Lead::Unknown,
    };
    [
        Message::Challenge(Challenge {
            version: Version::CURRENT,
            nonce: [3; 32],
            is_required: true,
        }),
        Message::Proofs(vec![[4; 32]]),
        Message::Hello(Box::new(hello)),
        Message::Welcome(Box::new(welcome)),
        Message::Refuse(Refusal::new(RefuseCode::Auth, "no")),
    ]
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let origins = Keyspace::new().origins;
    let held = Frontier::new(&vector(), &origins);
    let mut reservations = Reservations::default();
    reservations.attach(
        Owner::Member(ServerId(2)),
        &"i".into(),
        [(StoredDatabase(3), Start::State(held.clone()))],
    );
    let history = encoded(|out| History::default().encode(out));
    let database = StoredDatabase(1);
    let messages = [
        Message::Origins {
            database,
            first: 2,
            origins: origins.iter().map(|(_, origin)| origin).collect(),
        },
        Message::Records {
            database,
            lsn: Lsn(1 << 40),
            packed: b"\x03abc\x01d",
        },
        Message::Ack(Ack {
            database,
            applied: vec![(OriginIndex(0), 5)],
            applied_lsn: Lsn(8),
            durable_lsn: Lsn(7),
        }),
        Message::Held { database, held },
        Message::Reservations {
            clock_ms: 1,
            all: Box::new(reservations),
        },
        Message::Chain(["0123abcd".into()].into()),
        Message::FullBegin {
            database,
            mode: FullMode::Rescue,
            bytes: 1 << 30,
            history: &history,
        },
        Message::FullEnd {
            database,
            vv: (&vector()).into(),
        },
    ];
    let body = |message: &Message<'_>| encoded(|out| message.encode(out)).split_off(FRAME_HEAD);
    let mut seeds: Vec<_> = handshake().iter().map(body).collect();
    seeds.extend(messages.iter().map(body));
    seeds.push(encoded(|out| sample_call().encode(out)).split_off(FRAME_HEAD));
    seeds
}
