//! The file with the reservations, and their regular update.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use tandem_config::Config;
use tandem_instance::Instance;
use tandem_instance::base::machine::now;
use tandem_instance::identity::StoredRole;
use tandem_link::reservation_table::{Membership, ReservationTable};
use tandem_link::reservations::{Bounds, End, PRESENCE_MS};
use tandem_link::source::Receiver;
use tandem_link::{Endpoint, Owner};
use tandem_proto::InstanceId;

/// Name of the file. It contains one frame of the link protocol.
const FILE: &str = "reservations";

/// Loads the reservations.
pub(crate) fn load(instance: &Instance) -> ReservationTable {
    let read = || -> Result<ReservationTable, Box<dyn std::error::Error>> {
        let Some(saved) = instance.file.read_other(FILE)? else {
            return Ok(ReservationTable::default());
        };
        let id = instance.meta().instance_id;
        Ok(ReservationTable::load(&saved, &instance.store, &id, now())?)
    };
    read().unwrap_or_else(|error| {
        tracing::warn!(
            file = FILE,
            error = &*error,
            "failed to load reservations; absent receivers may need a full resync"
        );
        ReservationTable::default()
    })
}

/// Ends reservations that exceed a limit, and stores changes.
pub(crate) fn review(
    instance: &Instance,
    endpoint: &Endpoint,
    receivers: &[Arc<Receiver>],
) -> io::Result<()> {
    let now = now();
    let mut linked: BTreeMap<Owner, BTreeSet<InstanceId>> = BTreeMap::new();
    for receiver in receivers {
        if let Some(owner) = &receiver.owner
            && receiver.idle_ms(now) <= PRESENCE_MS
        {
            let instances = linked.entry(owner.clone()).or_default();
            instances.insert(receiver.instance_id.clone());
        }
    }
    let meta = instance.meta();
    let peers = meta.peer_ids();
    let others = (!meta.members.is_empty()).then(|| [meta.members, peers.clone()].concat());
    let membership = Membership {
        instance_id: &meta.instance_id,
        is_writer: meta.role == StoredRole::Writer,
        others: others.as_deref(),
        peers: &peers,
        bounds: bounds(&instance.config.read()),
    };
    let (store, reservations) = (&instance.store, &endpoint.reservations);
    for (owner, end) in reservations.review(store, &membership, &linked, now) {
        warn_of_end(&owner, end);
    }
    reservations.save(store, now, |bytes| instance.file.replace_other(FILE, bytes))
}

fn bounds(config: &Config) -> Bounds {
    let absence_max = config.member_absence_bound;
    let peer_max = config.peer_log_max_age.unwrap_or(absence_max);
    Bounds {
        absence_max_ms: absence_max.as_millis() as u64,
        peer_absence_max_ms: peer_max.as_millis() as u64,
        peer_log_bytes_max: match config.peer_log_limit {
            0 => u64::MAX,
            bytes => bytes,
        },
    }
}

fn warn_of_end(owner: &Owner, end: End) {
    let reason = match end {
        End::Absence => {
            "it was absent for longer than `member-absence-bound` or `peer-log-max-age` allows"
        }
        End::Size => "more log was written during its absence than `peer-log-limit` allows",
        End::Room => {
            "data has arrived by a full resync, or the log has reached `binlog-size-max` or `binlog-space-percent`"
        }
    };
    tracing::warn!(
        %owner,
        reason,
        "log is no longer kept for a receiver; it needs a full resync unless it is back before the log \
         is purged"
    );
}
