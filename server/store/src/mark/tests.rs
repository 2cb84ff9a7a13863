//! The encoding of marks is part of the formats of logs, checkpoints, links and archives, so these values never change.

use super::*;

const CLUSTER: u32 = 0x1234_5678;
const INTENT: MoveStep = MoveStep::Intent { to: ShardId(7) };
const LEAVE: MoveStep = MoveStep::Leave {
    to: ShardId(7),
    masters: NonZeroU32::new(2).unwrap(),
};
const CLOSED: MoveStep = MoveStep::Closed {
    server_id: ServerId(9),
};
const WRITER: Origin = origin(1, 1, 0xa1a2_a3a4_a5a6_a7a8);

const fn origin(server_id: u32, epoch: u64, incarnation: u64) -> Origin {
    Origin {
        server_id: ServerId(server_id),
        epoch: Epoch(epoch),
        incarnation,
    }
}

fn of_move(number: u32, step: MoveStep) -> Mark {
    Mark::Move(MoveMark {
        cluster: CLUSTER,
        number,
        step,
    })
}

fn entry(now: Stamp) -> SwapEntry {
    SwapEntry {
        swap: SwapId::after(None, now, WRITER),
        number: 3,
        stored: 255,
    }
}

fn record(sequence: u64) -> Dot {
    Dot {
        origin: OriginIndex(0),
        sequence,
    }
}

/// Returns a history in which the records from 1 on carry these marks, and a later one closes a real origin.
fn history(marks: &[Mark]) -> History {
    let mut history = History::new();
    let closed = marks.iter().copied().map(Mark::encode).chain([WRITER]);
    history.ends.extend(closed.zip((1..).map(record)));
    history
}

#[test]
fn each_mark_keeps_its_encoding() {
    let golden = [
        (Mark::Level(4), origin(0xffff_fffb, 4, 0)),
        (
            of_move(5, INTENT),
            origin(0xffff_fffe, 0xedcb_a987_0000_0005, 0x0000_0001_0000_0007),
        ),
        (
            of_move(5, LEAVE),
            origin(0xffff_fffe, 0x1234_5678_0000_0005, 0x0000_0002_0000_0007),
        ),
        (
            of_move(5, CLOSED),
            origin(0xffff_fffe, 0x1234_5678_0000_0005, 0x0000_0000_0000_0009),
        ),
        (
            Mark::Swap(entry(0x42)),
            origin(0xffff_ffff, 0x8000_0000_0000_0042, 0xa1a2_a3a4_a5a6_03ff),
        ),
    ];
    for (mark, expected) in golden {
        assert_eq!(mark.encode(), expected, "{mark:?}");
        assert!(expected.server_id.0 > tandem_proto::status::SERVER_ID_MAX);
    }
    assert_eq!(
        entry(0x42).fingerprint(),
        (0x8000_0000_0000_0042, 0xa1a2_a3a4_a5a6_03ff)
    );
}

#[test]
fn each_reader_finds_its_own_marks_in_order() {
    let marks = [
        of_move(1, CLOSED),
        of_move(2, INTENT),
        of_move(2, LEAVE),
        Mark::Level(4),
        Mark::Swap(entry(1)),
        Mark::Swap(entry(2)),
    ];
    let history = history(&marks);
    let as_mark = |(mark, record): (MoveMark, Dot)| (Mark::Move(mark), record);

    let switches: Vec<_> = MoveMark::switches_in(&history, CLUSTER)
        .map(as_mark)
        .collect();
    assert_eq!(switches, [(marks[2], record(3)), (marks[0], record(1))]);
    let intents: Vec<_> = MoveMark::intents_in(&history, CLUSTER)
        .map(as_mark)
        .collect();
    assert_eq!(intents, [(marks[1], record(2))]);
    let swaps: Vec<_> = SwapEntry::all_in(&history).collect();
    assert_eq!(swaps, [entry(1), entry(2)]);

    assert_eq!(Mark::Level(4).record_in(&history), Some(record(4)));
    assert!(!of_move(2, CLOSED).is_in(&history));
    assert_eq!(MoveMark::switches_in(&history, CLUSTER + 1).next(), None);
}

#[test]
fn removing_swaps_leaves_other_marks_and_real_origins() {
    let mut history = history(&[
        of_move(1, LEAVE),
        Mark::Swap(entry(1)),
        Mark::Swap(entry(2)),
    ]);
    let others = [WRITER, of_move(1, LEAVE).encode()];

    let mut header = RecordHeader::plain(OriginIndex(0), 1, 1);
    header.closes.extend(history.ends.keys());
    assert!(strip_swap(&mut header));
    assert!(!strip_swap(&mut header));
    assert_eq!(header.closes, others);

    forget_other_swaps(&mut history, entry(2).swap);
    assert!(SwapEntry::all_in(&history).eq([entry(2)]));
    forget_swaps(&mut history);
    assert!(history.ends.keys().eq(&others));
}

#[test]
fn a_swap_follows_the_previous_one_whatever_the_clock_says() {
    let next = |previous, now| SwapId::after(Some(entry(previous).swap), now, WRITER).generation;
    assert_eq!(next(100, 200), 200);
    assert_eq!(next(100, 50), 101);
    assert_eq!(next(GENERATION_MAX, 50), GENERATION_MAX);
}
