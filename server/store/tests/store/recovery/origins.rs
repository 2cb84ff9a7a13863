//! A database never gets more origins than its files can hold.

use super::site::{Site, life};
use tandem_merge::ORIGINS_MAX;
use tandem_sim::disk::Crash;

#[test]
fn a_database_with_too_many_origins_refuses_writes_and_keeps_its_data() {
    let mut site = Site::new(u64::MAX).write_as(1);
    assert!(site.set("k", "old"));
    let last = ORIGINS_MAX as u64 / 2;
    {
        let mut commit = site.database.commit();
        for number in 2..=last {
            commit.history.origins.intern(life(number));
        }
    }
    let mut site = site.write_as(last + 1);
    assert!(!site.set("k", "new"));
    site.sync();
    assert!(site.database.checkpoint().unwrap());
    let site = site.crash(Crash::Process);
    assert_eq!(site.get("k").as_deref(), Some("old"));
}
