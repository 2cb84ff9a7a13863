//! Metrics of links, receivers and reservations.

use super::exposition::{Page, read, seconds};
use crate::state::server::Server;
use std::fmt::Result;
use tandem_proto::status::audit::AuditStatus;
use tandem_proto::status::sites::GroupLag;
use tandem_proto::status::{LinkState, LinkStatus, ReceiverStatus};

pub(super) fn write(server: &Server, page: &mut Page<'_>) -> Result {
    let refills = server.links().map_or(0, |it| read(&it.shared.refills));
    page.counter(
        "tandem_refills",
        "Full resyncs begun by an instance that had keys.",
        refills,
    )?;
    page.counter(
        "tandem_repaired_bytes",
        "Bytes fetched from other instances to repair damaged data files.",
        server
            .links()
            .map_or(0, |it| read(&it.shared.repaired_bytes)),
    )?;
    let Some(links) = server.links() else {
        return Ok(());
    };
    let (dialled, receivers) = links.status();
    sites(server, page)?;
    pulled_links(&dialled, page)?;
    served_links(&receivers, page)?;
    audits(&receivers, page)?;
    let reservations = links.reservations();
    let owner = |owner: &str| [("owner", owner.to_owned())];
    page.gauges(
        "tandem_reserved_log_bytes",
        "Bytes of the log that are kept for a receiver.",
        reservations
            .iter()
            .map(|one| (owner(&one.owner), one.log_bytes)),
    )?;
    page.gauges(
        "tandem_reservation_lost",
        "Whether a receiver needs a full resync because its log was purged.",
        reservations
            .iter()
            .map(|one| (owner(&one.owner), u32::from(one.needs_full_resync))),
    )?;
    let (full, partial) = links.served();
    let counters = [
        (
            "tandem_full_resyncs_served",
            "Full resyncs served to other instances.",
            full,
        ),
        (
            "tandem_partial_resyncs_served",
            "Partial resyncs served to other instances.",
            partial,
        ),
        (
            "tandem_partial_resyncs_refused",
            "Partial resyncs refused because the log was purged.",
            links.refused_places(),
        ),
        (
            "tandem_duplicate_records",
            "Records that were received more than once.",
            links.duplicates(),
        ),
    ];
    for (name, help, value) in counters {
        page.counter(name, help, value)?;
    }
    page.gauge(
        "tandem_replicas_in_sync",
        "Replicas that count for min-replicas-to-write.",
        server.good_replicas(),
    )
}

/// Labels of a link, by kind and address of the other side.
fn link_labels(kind: &'static str, host: &str, port: u16) -> [(&'static str, String); 2] {
    [
        ("kind", kind.to_owned()),
        ("peer", format!("{host}:{port}")),
    ]
}

/// Writes 1 for the current state of each link and 0 for the others.
fn link_states(
    name: &str,
    help: &str,
    links: impl Iterator<Item = ([(&'static str, String); 2], LinkState)>,
    page: &mut Page<'_>,
) -> Result {
    let samples = links.flat_map(|(labels, current)| {
        LinkState::ALL.map(|state| {
            let labels = (labels.clone(), [("state", state.as_str())]);
            (labels, u32::from(state == current))
        })
    });
    page.gauges(name, help, samples)
}

/// Writes the metrics of the other sites.
fn sites(server: &Server, page: &mut Page<'_>) -> Result {
    let instance = &server.instance;
    let sample = |group: GroupLag| {
        let labels = [("server_id", group.server_id.to_string())];
        Some((labels, seconds(group.lag_ms?)))
    };
    page.gauges(
        "tandem_site_lag_seconds",
        "Age of the latest moment up to which this instance holds all writes of another group.",
        instance.group_lags().into_iter().filter_map(sample),
    )?;
    page.gauge(
        "tandem_returning",
        "Whether clients get LOADING until this instance has caught up with the other sites.",
        u32::from(instance.freshness.wait().is_some()),
    )?;
    page.gauge(
        "tandem_site_lag_holds_writes",
        "Whether max-site-lag delays or refuses writes.",
        u32::from(server.site_hold.reason().is_some()),
    )
}

/// Writes the metrics of links that this instance dials.
fn pulled_links(dialled: &[LinkStatus], page: &mut Page<'_>) -> Result {
    let labels = |link: &LinkStatus| link_labels(link.kind.as_str(), &link.host, link.port);
    link_states(
        "tandem_link_state",
        "Links that this instance pulls over: 1 for the state of each, 0 for the others.",
        dialled.iter().map(|link| (labels(link), link.state)),
        page,
    )?;
    page.gauges(
        "tandem_link_lag_records",
        "Records that the source holds and this instance has not applied.",
        dialled.iter().map(|link| (labels(link), link.lag_records)),
    )?;
    page.gauges(
        "tandem_link_lag_seconds",
        "Time since all records of the source were last known to be applied; 0 while they are.",
        dialled
            .iter()
            .map(|link| (labels(link), seconds(link.lag_ms))),
    )?;
    page.gauges(
        "tandem_link_last_message_age_seconds",
        "Time since anything came from the source; absent before the first contact.",
        dialled
            .iter()
            .filter_map(|link| Some((labels(link), seconds(link.last_contact_ms?)))),
    )?;
    page.gauges(
        "tandem_link_transfer_ratio",
        "Estimated share of a running full resync that is done.",
        dialled
            .iter()
            .filter_map(|link| Some((labels(link), link.transfer?.percent() as f64 / 100.0))),
    )?;
    page.gauges(
        "tandem_link_transfer_remaining_seconds",
        "Estimated time left of a running full resync; absent if it is unknown.",
        dialled
            .iter()
            .filter_map(|link| Some((labels(link), link.transfer?.seconds_left? as f64))),
    )?;
    page.counters(
        "tandem_full_resyncs",
        "Full resyncs received, by link.",
        dialled.iter().map(|link| (labels(link), link.full_resyncs)),
    )?;
    page.counters(
        "tandem_partial_resyncs",
        "Continuations from the log received, by link.",
        dialled
            .iter()
            .map(|link| (labels(link), link.partial_resyncs)),
    )
}

/// Name, help text and value of a metric of receivers.
type OfReceiver = (&'static str, &'static str, fn(&ReceiverStatus) -> f64);

/// Writes the metrics of receivers.
fn served_links(receivers: &[ReceiverStatus], page: &mut Page<'_>) -> Result {
    let labels = |one: &ReceiverStatus| link_labels(one.kind.as_str(), &one.host, one.port);
    link_states(
        "tandem_receiver_state",
        "Receivers that pull from this instance: 1 for the state of each, 0 for the others.",
        receivers.iter().map(|one| (labels(one), one.state)),
        page,
    )?;
    let families: [OfReceiver; 4] = [
        (
            "tandem_receiver_lag_records",
            "Records held here that a receiver has not acknowledged.",
            |one| one.lag_records as f64,
        ),
        (
            "tandem_receiver_lag_bytes",
            "Bytes of log that a receiver has not applied.",
            |one| one.lag_bytes as f64,
        ),
        (
            "tandem_receiver_lag_seconds",
            "Time since what a receiver has made durable last reached the end of the log.",
            |one| seconds(one.last_durable_ms),
        ),
        (
            "tandem_receiver_ack_age_seconds",
            "Time since a receiver's last ack.",
            |one| seconds(one.last_ack_ms),
        ),
    ];
    for (name, help, value) in families {
        let samples = receivers.iter().map(|one| (labels(one), value(one)));
        page.gauges(name, help, samples)?;
    }
    Ok(())
}

/// Name, help text and value of a metric of audits.
type OfAudit = (&'static str, &'static str, fn(&AuditStatus) -> f64);

/// Writes the results of the comparisons with receivers.
fn audits(receivers: &[ReceiverStatus], page: &mut Page<'_>) -> Result {
    let families: [OfAudit; 3] = [
        (
            "tandem_receiver_equal_timestamp_seconds",
            "Unix time at which a receiver's data was last found equal; 0 before that.",
            |audit| seconds(audit.equal_at_ms.unwrap_or(0)),
        ),
        (
            "tandem_receiver_differing_keys",
            "Keys that differ on a receiver although it has the same records.",
            |audit| audit.differing_keys as f64,
        ),
        (
            "tandem_receiver_skipped_keys",
            "Keys that the last audit left out because they were being written.",
            |audit| audit.skipped_keys as f64,
        ),
    ];
    for (name, help, value) in families {
        let samples = receivers.iter().filter_map(|one| {
            let labels = link_labels(one.kind.as_str(), &one.host, one.port);
            Some((labels, value(one.audit.as_ref()?)))
        });
        page.gauges(name, help, samples)?;
    }
    Ok(())
}
