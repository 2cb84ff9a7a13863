//! Applies `max-site-lag`: delays or refuses writes while another site is too far behind.

use crate::state::pause::Paused;
use crate::state::pause_guard::PauseGuard;
use crate::state::server::Server;
use crate::state::sites::{Site, SiteName};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tandem_config::OnAbsentSite;
use tandem_instance::base::machine::{now, uptime_ms};
use tandem_link::freshness::{Admission, Limit, Unconfirmed, backlog};
use tandem_merge::{Dot, Origin};
use tandem_proto::StoredDatabase;
use tandem_store::Lsn;
use tokio::task::block_in_place;
use tokio::time::sleep;

/// Interval between decisions, and between looks at the setting while it is off.
const PERIOD: Duration = Duration::from_millis(20);
const IDLE_PERIOD: Duration = Duration::from_millis(250);

/// Time for which the writers of a new primary wait for its peers to be set and linked, before any is refused.
const SETTLING_MS: u64 = 2_000;

/// The last local write to one database.
#[derive(Debug, Clone, Copy)]
struct LastWrite {
    database: StoredDatabase,
    dot: Dot,
    /// The log ends here, at or after the write.
    lsn: Lsn,
}

type Position = Vec<LastWrite>;

/// The writes of one origin that each site has not confirmed.
#[derive(Default)]
struct Backlogs {
    origin: Option<Origin>,
    /// Uptime at which that origin was first seen.
    begun_ms: u64,
    by_site: BTreeMap<SiteName, Unconfirmed<Position>>,
}

/// Must precede the first client, and continues in the background.
pub(crate) fn start(server: &Arc<Server>) {
    if limit_of(server).is_some_and(|it| it.includes_absent) {
        server.site_hold.await_decision();
    }
    server.spawn(run(Arc::clone(server)));
}

async fn run(server: Arc<Server>) {
    let mut backlogs = Backlogs::default();
    let mut pause = None;
    loop {
        let limit = limit_of(&server);
        let origin = limit.and(server.instance.current_origin());
        if origin != backlogs.origin {
            backlogs.by_site.clear();
            backlogs.origin = origin;
            backlogs.begun_ms = uptime_ms();
        }
        let is_strict = limit.is_some_and(|it| it.includes_absent);
        let limit = limit.filter(|_| origin.is_some());
        let strictest = limit.and_then(|limit| backlogs.review(&server, limit));
        let admission = strictest.as_ref().map_or(Admission::Open, |it| it.0);
        let is_settling = server.site_hold.is_undecided()
            && uptime_ms() < backlogs.begun_ms + SETTLING_MS
            && (admission == Admission::Refused || lacks_peers(&server));
        if is_strict && (origin.is_none() || is_settling) {
            server.site_hold.await_decision();
            pause = None;
            sleep(PERIOD).await;
            continue;
        }
        let reason = strictest.map(|(admission, site)| explain(admission, &site));
        if admission == Admission::Delayed {
            pause.get_or_insert_with(|| PauseGuard::new(Arc::clone(&server), Paused::Writes));
        } else {
            pause = None;
        }
        let was_undecided = server.site_hold.is_undecided();
        server
            .site_hold
            .set(reason, admission == Admission::Refused);
        if was_undecided {
            server.wake_workers();
        }
        sleep(if limit.is_some() { PERIOD } else { IDLE_PERIOD }).await;
    }
}

/// Whether the group has other masters, and this primary has not been told any.
fn lacks_peers(server: &Server) -> bool {
    let has_members = server
        .links()
        .is_some_and(|it| it.endpoint().reservations.has_members());
    has_members && server.instance.meta().peer_ids().is_empty()
}

fn limit_of(server: &Server) -> Option<Limit> {
    let config = server.instance.config.read();
    let lag = config.max_site_lag.filter(|_| !config.hub)?;
    Some(Limit {
        lag_ms: lag.as_millis() as u64,
        includes_absent: config.on_absent_site == OnAbsentSite::Stop,
    })
}

fn explain(admission: Admission, site: &SiteName) -> String {
    if admission == Admission::Refused {
        format!(
            "{site} is absent, and lacks writes older than `max-site-lag`; link it to this primary, or to \
             write without it, set `on-absent-site continue`"
        )
    } else {
        format!("writers are slowed, because {site} is close to `max-site-lag`")
    }
}

impl Backlogs {
    /// Returns the strictest decision and its site, unless all are open.
    fn review(&mut self, server: &Server, limit: Limit) -> Option<(Admission, SiteName)> {
        let sites = server.sites();
        let last_writes = last_writes(server);
        self.by_site
            .retain(|name, _| sites.iter().any(|it| it.name == *name));
        let decide = |site: Site| {
            let now_ms = uptime_ms();
            let shared = || last_writes.iter().filter(|it| site.shares(it.database));
            let count = shared().map(|it| it.dot.sequence).sum();
            // A full resync confirms nothing before its end, but it ends only if the link keeps up with the writers.
            let resync_of = |database| {
                site.resync_of(server, database)
                    .filter(|_| !limit.includes_absent)
            };
            let has_reached = |position: &Position| {
                let mut served = position
                    .iter()
                    .filter(|it| !server.is_elsewhere(it.database));
                served.all(|it| match resync_of(it.database) {
                    Some(link) => link.has_passed_in_resync(it.database, it.lsn),
                    None => site.holds(server, it.database, it.dot),
                })
            };
            let is_present = site.is_present || shared().any(|it| resync_of(it.database).is_some());
            let backlog = self.by_site.entry(site.name.clone()).or_insert_with(|| {
                // Otherwise the limit applies only once the site has caught up, which it could then never do.
                let origin = self.origin.filter(|_| limit.includes_absent);
                let found = origin.and_then(|own| block_in_place(|| inherited(server, &site, own)));
                found.unwrap_or_default()
            });
            backlog.sample(count, || shared().copied().collect(), now_ms);
            backlog.confirm(has_reached, now_ms);
            (backlog.admit(limit, is_present, now_ms), site.name)
        };
        let decisions = sites.into_iter().map(decide);
        decisions.filter(|it| it.0 != Admission::Open).max()
    }
}

/// Returns the writes of the group's earlier primaries that a site has not confirmed.
fn inherited(server: &Server, site: &Site, own: Origin) -> Option<Unconfirmed<Position>> {
    let is_earlier = |it: &Origin| it.server_id == own.server_id && *it != own;
    let (mut oldest_ms, mut position) = (None, Position::new());
    for database in server
        .instance
        .store
        .selectable()
        .filter(|it| site.shares(it.number))
    {
        let held = site.stored_position(server, database.number);
        let mut steps = backlog(database, &held, is_earlier, now().wall_ms);
        oldest_ms = oldest_ms.max(steps.first().map(|it| it.0));
        let Some((_, end)) = steps.pop() else {
            continue;
        };
        let end = end.vector(&database.commit().history.origins);
        position.extend(end.rows().map(|(origin, row)| LastWrite {
            database: database.number,
            dot: Dot {
                origin,
                sequence: row.high,
            },
            lsn: database.last_record(),
        }));
    }
    Some(Unconfirmed::inherited(position, oldest_ms?, uptime_ms()))
}

fn last_writes(server: &Server) -> Position {
    let databases = server.instance.store.selectable();
    let last = databases.filter_map(|database| {
        let commit = database.commit();
        let origin = commit.own()?;
        let sequence = commit.history.vv.high(origin);
        (sequence > 0).then(|| LastWrite {
            database: database.number,
            dot: Dot { origin, sequence },
            lsn: database.last_record(),
        })
    });
    last.collect()
}
