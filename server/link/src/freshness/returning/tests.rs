//! The ways in which a wait for other sites ends.

use super::*;

const PEER: ServerId = ServerId(2);
const IDLE: SiteState = SiteState::Returning { busy_age_ms: None };

fn at(ms: u64) -> Now {
    Now {
        uptime_ms: ms,
        wall_ms: ms,
    }
}

/// A primary that has started at time 0, with a timeout of 30 s.
struct Site {
    state: Return,
    table: Table,
    evidence: Evidence,
}

impl Site {
    fn new() -> Self {
        let need = Need {
            scope: Scope::All,
            groups: vec![PEER],
        };
        let mut site = Self {
            state: Return::new(at(0)),
            table: Table::default(),
            evidence: Evidence {
                needs: vec![need],
                timeout_ms: Some(30_000),
                is_introduced: true,
                is_primary: true,
                ..Evidence::default()
            },
        };
        site.review(0);
        site
    }

    fn review(&mut self, ms: u64) -> Option<Wait> {
        self.state.review(&self.evidence, &self.table, at(ms))
    }

    fn hears(&mut self, ms: u64, standing: SiteState, current_ms: Option<u64>) -> Option<Wait> {
        self.evidence.sources = vec![Source {
            scope: Scope::All,
            heard_ms: ms,
            standing: Some(standing),
            current_ms,
        }];
        self.review(ms)
    }
}

fn answer(left_ms: u64) -> Wait {
    let left_ms = Some(left_ms);
    Wait::Answer { left_ms }
}

#[test]
fn a_site_that_reaches_no_other_serves_after_the_timeout_unless_there_is_none() {
    let mut site = Site::new();
    assert_eq!(site.review(29_000), Some(answer(1_000)));
    assert_eq!(site.review(30_000), None);
    assert_eq!(site.hears(31_000, SiteState::Serving, None), None);

    let mut site = Site::new();
    site.evidence.timeout_ms = None;
    assert_eq!(site.review(900_000), Some(Wait::Answer { left_ms: None }));
}

#[test]
fn catching_up_with_a_serving_site_has_no_timeout() {
    let mut site = Site::new();
    let behind = site.hears(600_000, SiteState::Serving, Some(500_000));
    assert_eq!(behind, Some(Wait::Writes));
    assert_eq!(site.review(610_000), Some(answer(20_000)), "it is silent");
    assert_eq!(site.hears(620_000, SiteState::Serving, Some(619_000)), None);
    assert!(site.state.is_over());
}

#[test]
fn sites_that_start_together_serve_once_they_have_each_others_writes() {
    let mut site = Site::new();
    assert_eq!(site.hears(1_000, IDLE, None), Some(answer(29_000)));
    site.table.note_held(Scope::All, PEER, 1_000);
    assert_eq!(site.review(1_100), None);
}

#[test]
fn a_master_waits_for_as_long_as_its_gateway_catches_up() {
    let mut site = Site::new();
    let busy = SiteState::Returning {
        busy_age_ms: Some(1_000),
    };
    assert_eq!(site.hears(100_000, busy, None), Some(answer(29_000)));
    assert_eq!(SiteState::decode(busy.encode()), busy);
}

#[test]
fn a_replica_that_has_given_up_waits_again_when_it_is_promoted() {
    let mut site = Site::new();
    site.evidence.is_primary = false;
    assert_eq!(site.review(30_000), None);
    site.evidence.is_primary = true;
    assert_eq!(site.review(40_000), Some(answer(30_000)));
}

#[test]
fn a_primary_that_restarts_within_a_running_site_waits_only_briefly() {
    let mut site = Site::new();
    site.evidence.has_serving_replica = true;
    assert_eq!(site.review(RUNNING_SITE_MS), None);
}

#[test]
fn an_empty_site_waits_for_its_first_copy_without_a_limit() {
    let mut site = Site::new();
    site.evidence.is_unfilled = true;
    assert_eq!(site.review(900_000), Some(Wait::Copy));
    let beside_serving_master = site.hears(901_000, SiteState::Serving, Some(901_000));
    assert_eq!(beside_serving_master, None);
}

#[test]
fn a_site_that_has_lost_its_data_waits_without_a_limit() {
    let mut site = Site::new();
    site.evidence.is_rebuilt = true;
    assert_eq!(site.review(3_600_000), Some(Wait::Data));
    site.evidence.timeout_ms = Some(0);
    assert_eq!(site.review(3_600_001), None);
}
