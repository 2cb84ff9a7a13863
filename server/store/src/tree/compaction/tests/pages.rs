//! Garbage among the pages of collections.

use tandem_merge::PageId;

use super::{Subject, VALUE_BYTES};

const PAGES: usize = 4_000;
const LIVE_BYTES: u64 = (PAGES * VALUE_BYTES) as u64;

/// Removes some pages, and writes new ones in one run. `live` has the pages in the order of their age.
fn replace(subject: &mut Subject, live: &mut Vec<PageId>, mut removed: Vec<PageId>, count: usize) {
    let added: Vec<PageId> = std::iter::repeat_with(subject.tree.new_page())
        .take(count)
        .collect();
    removed.sort_unstable();
    removed.dedup();
    live.retain(|page| removed.binary_search(page).is_err());
    live.extend(&added);
    let mut bytes = [0; VALUE_BYTES];
    let written = subject.tree.ingest(|_, sink| {
        removed
            .iter()
            .try_for_each(|page| sink.put_page(*page, None))?;
        added.iter().try_for_each(|page| {
            subject.random.fill(&mut bytes);
            sink.put_page(*page, Some(&bytes))
        })
    });
    written.unwrap();
    subject.compact();
}

/// Replaces all pages three times over. Returns the bytes that compaction has written for each byte of a new page.
fn churn(subject: &mut Subject, choose: fn(&mut fastrand::Rng, &[PageId]) -> Vec<PageId>) -> f64 {
    let mut live = Vec::new();
    replace(subject, &mut live, Vec::new(), PAGES);
    let mut added = 0;
    while added < 3 * PAGES {
        let removed = choose(&mut subject.random, &live);
        let count = removed.len();
        replace(subject, &mut live, removed, count);
        added += count;
    }
    let numbers: Vec<u64> = live.iter().map(|page| page.get()).collect();
    assert_eq!(subject.tree.page_numbers(), numbers);
    assert_eq!(subject.tree.compaction_stall(), None);
    subject.tree.compaction_report().written_bytes as f64 / (added * VALUE_BYTES) as f64
}

fn any(random: &mut fastrand::Rng, live: &[PageId]) -> Vec<PageId> {
    random.choose_multiple(live.iter().copied(), PAGES / 10)
}

#[test]
fn scattered_garbage_waits_until_it_is_cheap_to_collect() {
    let mut subject = Subject::new(1 << 30);
    let copied = churn(&mut subject, any);
    assert!(copied < 1.0, "each page was copied {copied:.2} times");
    assert!(subject.used_bytes() < LIVE_BYTES * 5 / 2);
    // Nothing is being changed any more.
    subject.restart();
    subject.compact();
    assert!(subject.used_bytes() < LIVE_BYTES * 14 / 10);
}

#[test]
fn scattered_garbage_does_not_wait_on_a_small_volume() {
    let mut subject = Subject::new(LIVE_BYTES * 2);
    churn(&mut subject, any);
    assert!(subject.used_bytes() < LIVE_BYTES * 14 / 10);
}

#[test]
fn the_garbage_of_a_queue_does_not_wait() {
    let mut subject = Subject::new(1 << 30);
    churn(&mut subject, |_, live| live[..PAGES / 10].to_vec());
    assert!(subject.used_bytes() < LIVE_BYTES * 14 / 10);
}
