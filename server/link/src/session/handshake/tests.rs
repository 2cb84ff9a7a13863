use super::*;
use crate::message::{FullMode, WelcomeDatabase};
use crate::version::Version;
use std::sync::LazyLock;
use tandem_merge::{History, Origin, OriginIndex, Origins, Row, VersionVector};

fn hello(kind: LinkKind) -> Hello {
    Hello {
        version: Version::CURRENT,
        kind,
        cluster_id: "bbb".to_owned(),
        cluster_agreed: false,
        server_id: ServerId(2),
        instance_id: "receiver".into(),
        run: 1,
        own: None,
        epoch: Epoch(5),
        by_hand: false,
        merges_lost_place: false,
        host: String::new(),
        port: 7002,
        databases: Vec::new(),
        compares: false,
    }
}

fn local() -> Local<'static> {
    static SOURCE: LazyLock<InstanceId> = LazyLock::new(|| "source".into());
    Local {
        cluster_id: "aaa",
        cluster_agreed: false,
        server_id: ServerId(1),
        instance_id: &SOURCE,
        epoch: Epoch(5),
        peers: &[ServerId(2)],
        members: &[],
    }
}

fn replica() -> Hello {
    Hello {
        server_id: ServerId(1),
        ..hello(LinkKind::Replica)
    }
}

fn code(hello: &Hello, local: &Local<'_>) -> Option<RefuseCode> {
    decide(hello, local).err().map(|refusal| refusal.code)
}

#[test]
fn this_and_the_former_release_are_understood_and_no_other() {
    let with = |format| Hello {
        version: Version(format),
        ..hello(LinkKind::Peer)
    };
    for spoken in [4, 5] {
        assert_eq!(code(&with(spoken), &local()), None, "{spoken}");
    }
    for other in [3, 6] {
        assert_eq!(code(&with(other), &local()), Some(RefuseCode::Format));
    }
}

#[test]
fn an_epoch_that_no_promotion_could_exceed_is_refused_on_both_sides() {
    let claims = |epoch, by_hand| Hello {
        epoch: Epoch(epoch),
        by_hand,
        ..replica()
    };
    let known = local().epoch.0;
    for by_hand in [false, true] {
        for epoch in [u64::MAX, known + EPOCH_LEAD_MAX + 1] {
            assert_eq!(
                code(&claims(epoch, by_hand), &local()),
                Some(RefuseCode::Epoch)
            );
        }
    }
    assert_eq!(code(&claims(known + EPOCH_LEAD_MAX, true), &local()), None);
    let answer = |server_id, epoch| {
        let answer = welcome("bbb", server_id, epoch);
        let checked = check_welcome(&replica(), &answer, None);
        checked.err().map(|refusal| refusal.code)
    };
    assert_eq!(answer(1, u64::MAX), Some(RefuseCode::Epoch));
    assert_eq!(
        answer(7, u64::MAX),
        Some(RefuseCode::Epoch),
        "it joins this group"
    );
    assert_eq!(answer(1, 6), None);
}

#[test]
fn an_instance_does_not_follow_itself() {
    let mut mirror = replica();
    mirror.instance_id = "source".into();
    let refusal = decide(&mirror, &local()).expect_err("refused");
    assert_eq!(refusal.code, RefuseCode::Same);
    assert_eq!(
        refusal.reason,
        "The master ip:port and the slave ip:port are the same"
    );
}

#[test]
fn server_ids_fit_the_kind_of_link() {
    let with = |kind, server_id| Hello {
        server_id: ServerId(server_id),
        ..hello(kind)
    };
    let alone = Local {
        peers: &[],
        ..local()
    };
    let with_members = Local {
        peers: &[],
        members: &[ServerId(1), ServerId(2), ServerId(3)],
        ..local()
    };
    let table = [
        (with(LinkKind::Peer, 2), local(), None),
        (with(LinkKind::Peer, 3), local(), Some(RefuseCode::ServerId)),
        (with(LinkKind::Peer, 1), local(), Some(RefuseCode::ServerId)),
        (with(LinkKind::Peer, 0), local(), Some(RefuseCode::ServerId)),
        (
            with(LinkKind::Peer, 2),
            Local {
                server_id: ServerId(0),
                ..local()
            },
            Some(RefuseCode::ServerId),
        ),
        (with(LinkKind::Peer, 2), alone, Some(RefuseCode::ServerId)),
        (with(LinkKind::Peer, 3), with_members, None),
        (with(LinkKind::Replica, 1), local(), None),
        (with(LinkKind::Replica, 0), local(), None),
        (with(LinkKind::Replica, 9), local(), None),
        (
            with(LinkKind::Replica, 2),
            local(),
            Some(RefuseCode::ServerId),
        ),
        (with(LinkKind::Handover, 1), local(), None),
        (
            with(LinkKind::Handover, 2),
            local(),
            Some(RefuseCode::ServerId),
        ),
    ];
    for (hello, local, expected) in table {
        assert_eq!(
            code(&hello, &local),
            expected,
            "{:?} {}",
            hello.kind,
            hello.server_id
        );
    }
}

#[test]
fn an_old_claim_to_be_primary_is_refused_on_both_sides() {
    let newer = Hello {
        epoch: Epoch(6),
        ..replica()
    };
    assert_eq!(code(&newer, &local()), Some(RefuseCode::Superseded));
    assert_eq!(
        code(
            &Hello {
                by_hand: true,
                ..newer.clone()
            },
            &local()
        ),
        None
    );
    assert_eq!(
        code(
            &Hello {
                kind: LinkKind::Handover,
                ..newer.clone()
            },
            &local()
        ),
        None
    );
    let answer = welcome("bbb", 1, 5);
    let refusal = check_welcome(&newer, &answer, None).expect_err("refused");
    assert_eq!(refusal.code, RefuseCode::Superseded);
    check_welcome(&newer, &welcome("bbb", 1, 6), None).expect("an equal epoch is fine");
}

fn welcome(cluster_id: &str, server_id: u32, epoch: u64) -> Welcome {
    Welcome {
        cluster_id: cluster_id.to_owned(),
        server_id: ServerId(server_id),
        instance_id: "source".into(),
        run: 1,
        epoch: Epoch(epoch),
        port: 7001,
        databases: Vec::<WelcomeDatabase>::new(),
        lead: crate::message::Lead::Unknown,
    }
}

#[test]
fn a_pair_agrees_on_the_smaller_id_once() {
    let theirs = |agreed| Hello {
        cluster_agreed: agreed,
        ..hello(LinkKind::Peer)
    };
    let mine = |agreed| Local {
        cluster_agreed: agreed,
        ..local()
    };
    let accept = |id: &str, agree, same_cluster| {
        Ok(Decision {
            cluster_id: id.to_owned(),
            agree,
            same_cluster,
        })
    };
    assert_eq!(
        decide(&theirs(false), &mine(false)),
        accept("aaa", true, false)
    );
    assert_eq!(
        decide(&theirs(true), &mine(false)),
        accept("bbb", true, false)
    );
    assert_eq!(
        decide(&theirs(false), &mine(true)),
        accept("aaa", false, false)
    );
    assert_eq!(code(&theirs(true), &mine(true)), Some(RefuseCode::Cluster));
    let same = Hello {
        cluster_id: "aaa".to_owned(),
        ..theirs(true)
    };
    assert_eq!(decide(&same, &mine(true)), accept("aaa", false, true));
    assert_eq!(decide(&same, &mine(false)), accept("aaa", true, true));
}

#[test]
fn a_replica_takes_its_primarys_id_and_a_peer_keeps_an_agreed_one() {
    let agreed = Hello {
        cluster_agreed: true,
        ..replica()
    };
    let decision = decide(&agreed, &local()).expect("accepted");
    assert_eq!(
        (decision.cluster_id.as_str(), decision.agree),
        ("aaa", false)
    );
    let taken = check_welcome(&agreed, &welcome("aaa", 1, 5), None).expect("accepted");
    assert_eq!((taken.cluster_id.as_str(), taken.agree), ("aaa", true));
    let peer = Hello {
        cluster_agreed: true,
        ..hello(LinkKind::Peer)
    };
    let refusal =
        check_welcome(&peer, &welcome("aaa", 1, 5), Some(ServerId(1))).expect_err("refused");
    assert_eq!(refusal.code, RefuseCode::Cluster);
}

#[test]
fn a_handover_never_changes_the_cluster_id_of_the_source() {
    let decided = |theirs, mine| {
        let hello = Hello {
            cluster_agreed: theirs,
            server_id: ServerId(1),
            ..hello(LinkKind::Handover)
        };
        let local = Local {
            cluster_agreed: mine,
            cluster_id: "ccc",
            ..local()
        };
        let decision = decide(&hello, &local).ok()?;
        assert!(!decision.agree);
        let welcome = welcome(&decision.cluster_id, 1, 5);
        let taken =
            check_welcome(&hello, &welcome, None).expect("the receiver accepts the welcome");
        Some(taken.cluster_id)
    };
    let some = |id: &str| Some(id.to_owned());
    assert_eq!(decided(false, false), some("ccc"));
    assert_eq!(decided(false, true), some("ccc"));
    assert_eq!(decided(true, false), some("bbb"));
    assert_eq!(decided(true, true), None);
}

#[test]
fn a_peer_with_an_unexpected_server_id_is_refused() {
    let refusal = check_welcome(
        &hello(LinkKind::Peer),
        &welcome("aaa", 3, 5),
        Some(ServerId(1)),
    );
    assert_eq!(refusal.expect_err("refused").code, RefuseCode::ServerId);
}

fn origin(server_id: u32) -> Origin {
    Origin {
        server_id: ServerId(server_id),
        epoch: Epoch(1),
        incarnation: u64::from(server_id),
    }
}

fn source(rows: &[(u32, u64)], base: &[(u32, u64)]) -> History {
    let mut history = History::new();
    for (server_id, high) in rows {
        let index = history.origins.intern(origin(*server_id));
        history.vv.raise(index, *high);
    }
    for (server_id, high) in base {
        let index = history.origins.intern(origin(*server_id));
        history.base.raise(index, *high);
    }
    history
}

fn held(rows: &[(u32, u64)], source: &History) -> Held {
    let (mut origins, mut vv) = (Origins::default(), VersionVector::new());
    for (server_id, high) in rows {
        vv.raise(origins.intern(origin(*server_id)), *high);
    }
    Held::new(&origins, &vv, &source.origins)
}

/// Gives the first origin the records up to `high`, except those from `first` to `last`.
fn set_with_hole(vv: &mut VersionVector, high: u64, first: u64, last: u64) {
    let holes = vec![(first, last)];
    vv.set_row(OriginIndex(0), Row { high, holes });
}

fn verdict_code(verdict: &Verdict) -> Result<Option<FullMode>, RefuseCode> {
    match verdict {
        Verdict::Partial => Ok(None),
        Verdict::Full(mode) => Ok(Some(*mode)),
        Verdict::Refused(refusal) => Err(refusal.code),
    }
}

type Expected = Result<Option<FullMode>, RefuseCode>;
type Case<'c> = (LinkKind, &'c [(u32, u64)], Option<FullMode>, bool, Expected);

#[test]
fn the_verdict_depends_on_the_records_that_the_receiver_holds() {
    use FullMode::{Merge, Overwrite, Rescue};
    use LinkKind::{Handover, Peer, Replica};
    let source = source(&[(1, 100), (2, 50)], &[(1, 20)]);
    let table: [Case<'_>; 20] = [
        (Replica, &[(1, 20)], None, true, Ok(None)),
        (Replica, &[(1, 19)], None, true, Ok(Some(Rescue))),
        (Replica, &[], None, false, Ok(Some(Rescue))),
        (Replica, &[(1, 101)], None, true, Ok(None)),
        (
            Replica,
            &[(1, 19), (2, 51)],
            None,
            true,
            Err(RefuseCode::HandoverFirst),
        ),
        (Replica, &[(9, 1)], None, false, Err(RefuseCode::Foreign)),
        (Replica, &[(1, 20), (9, 1)], None, true, Ok(None)),
        (
            Replica,
            &[(9, 1)],
            None,
            true,
            Err(RefuseCode::HandoverFirst),
        ),
        (
            Replica,
            &[(9, 1)],
            Some(Overwrite),
            false,
            Ok(Some(Overwrite)),
        ),
        (
            Replica,
            &[(9, 1)],
            Some(Rescue),
            true,
            Err(RefuseCode::HandoverFirst),
        ),
        (Replica, &[(1, 50)], Some(Rescue), true, Ok(Some(Rescue))),
        (Peer, &[(1, 20), (9, 3)], None, false, Ok(None)),
        (Peer, &[(1, 19)], None, true, Err(RefuseCode::LostPlace)),
        (Peer, &[(9, 1)], None, true, Err(RefuseCode::LostPlace)),
        (Peer, &[], None, true, Ok(Some(Merge))),
        (Peer, &[(1, 19)], Some(Merge), true, Ok(Some(Merge))),
        (Peer, &[(9, 1)], Some(Merge), true, Ok(Some(Merge))),
        (Peer, &[(9, 1)], Some(Overwrite), true, Ok(Some(Overwrite))),
        (Handover, &[(1, 90)], None, true, Ok(None)),
        (Handover, &[(1, 10)], None, true, Ok(Some(Merge))),
    ];
    for (kind, rows, requested_resync, same_cluster, expected) in table {
        let held = held(rows, &source);
        let verdict = judge(kind, &held, requested_resync, &source, same_cluster);
        assert_eq!(
            verdict_code(&verdict),
            expected,
            "{kind:?} {rows:?} {requested_resync:?} {same_cluster}"
        );
    }
}

#[test]
fn a_source_with_holes_refuses_full_resyncs_and_receivers_that_need_the_holes() {
    let mut source = source(&[(1, 100)], &[]);
    set_with_hole(&mut source.vv, 100, 10, 20);
    let judged = |rows: &[(u32, u64)], requested_resync| {
        verdict_code(&judge(
            LinkKind::Peer,
            &held(rows, &source),
            requested_resync,
            &source,
            true,
        ))
    };
    assert_eq!(judged(&[(1, 19)], None), Err(RefuseCode::Hole));
    assert_eq!(judged(&[(1, 20)], None), Ok(None));
    assert_eq!(
        judged(&[(1, 20)], Some(FullMode::Merge)),
        Err(RefuseCode::Hole)
    );
    assert_eq!(
        judged(&[(1, 20)], Some(FullMode::Overwrite)),
        Err(RefuseCode::Hole)
    );
}

#[test]
fn holes_are_repaired_only_by_a_source_that_holds_all_else() {
    let source = source(&[(1, 100), (2, 5)], &[]);
    let mut held = held(&[(1, 50), (2, 5)], &source);
    set_with_hole(&mut held.vv, 50, 10, 20);
    let judged = |held: &Held| {
        verdict_code(&judge(
            LinkKind::Peer,
            held,
            Some(FullMode::Merge),
            &source,
            true,
        ))
    };
    assert_eq!(judged(&held), Ok(Some(FullMode::Merge)));
    held.vv.raise(OriginIndex(1), 6);
    assert_eq!(judged(&held), Err(RefuseCode::HandoverFirst));
}

#[test]
fn an_instance_with_holes_gets_a_full_resync_without_requesting_it() {
    let source = source(&[(1, 100)], &[]);
    let mut held = held(&[(1, 100)], &source);
    set_with_hole(&mut held.vv, 100, 10, 20);
    let judged = |kind| verdict_code(&judge(kind, &held, None, &source, true));
    assert_eq!(judged(LinkKind::Replica), Ok(Some(FullMode::Rescue)));
    assert_eq!(judged(LinkKind::Peer), Ok(Some(FullMode::Merge)));
}

#[test]
fn an_instance_that_holds_only_holes_counts_as_empty() {
    let source = source(&[(1, 100)], &[(1, 60)]);
    let mut held = held(&[], &source);
    set_with_hole(&mut held.vv, 50, 1, 50);
    assert!(held.is_empty());
}

#[test]
fn only_an_empty_receiver_gets_a_full_resync_instead_of_a_long_log() {
    use LinkKind::{Handover, Peer, Replica};
    let source = source(&[(1, 100)], &[]);
    let (empty, some) = (held(&[], &source), held(&[(1, 1)], &source));
    let code =
        |kind, held, bytes| verdict_code(&shorten(Verdict::Partial, kind, held, &source, bytes));
    assert_eq!(code(Replica, &empty, 1 << 30), Ok(Some(FullMode::Rescue)));
    assert_eq!(code(Peer, &empty, 1 << 30), Ok(Some(FullMode::Merge)));
    assert_eq!(code(Handover, &empty, 1 << 30), Ok(None));
    assert_eq!(code(Replica, &some, 1 << 30), Ok(None));
    assert_eq!(code(Replica, &empty, 1 << 20), Ok(None));
}
