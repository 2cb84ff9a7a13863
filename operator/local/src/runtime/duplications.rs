//! Duplications of a local runtime: their status in a file, and a port that leads to the gateway.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use kube::ResourceExt as _;
use parking_lot::Mutex;
use tandem_api::duplication::DuplicationStatus;
use tandem_operator_core::error::chain;
use tandem_plan::Address;
use tandem_plan::duplication::{Declared, Ingress, Report};
use tandem_proto::status::duplication::DUPLICATION_PORT_OFFSET;

use crate::error::Error;
use crate::files::atomic::Durable;
use crate::files::layout::Layout;
use crate::files::state::{read_json, write_json};
use crate::net::ports::Ports;
use crate::net::proxy::{Proxy, Target};

/// Status of each `Duplication`, by name.
pub type DuplicationStatuses = BTreeMap<String, DuplicationStatus>;

/// Returns the statuses that the runtime in a directory has written last.
pub fn read_duplications(layout: &Layout) -> DuplicationStatuses {
    let read = read_json(&layout.duplications()).inspect_err(|error| {
        tracing::warn!(error = %chain(error), "failed to read the status of the duplications");
    });
    read.ok().flatten().unwrap_or_default()
}

/// Returns the statuses without the seconds of their observation, which alone are no reason to write the file.
fn to_the_minute(statuses: &DuplicationStatuses) -> DuplicationStatuses {
    let mut statuses = statuses.clone();
    for status in statuses.values_mut() {
        let seconds = status.observed_at.rfind(':').unwrap_or(0);
        status.observed_at.truncate(seconds);
    }
    statuses
}

#[derive(Debug)]
pub(crate) struct Remotes {
    declared: Mutex<Declared>,
    /// Whether one of them, or one that the first shard maintains, fills the resource.
    is_filled: AtomicBool,
    statuses: Mutex<DuplicationStatuses>,
    proxy: tokio::sync::Mutex<Option<Proxy>>,
}

impl Remotes {
    pub(crate) fn open(layout: &Layout) -> Self {
        Self {
            declared: Mutex::default(),
            is_filled: AtomicBool::default(),
            statuses: Mutex::new(read_duplications(layout)),
            proxy: tokio::sync::Mutex::default(),
        }
    }

    pub(crate) fn declare(&self, declared: Declared) {
        self.note(&declared);
        *self.declared.lock() = declared;
    }

    /// Notes the duplications of the cluster, without maintaining them.
    pub(crate) fn note(&self, declared: &Declared) {
        self.is_filled.store(declared.fills(), Ordering::Relaxed);
    }

    pub(crate) fn is_filled(&self) -> bool {
        self.is_filled.load(Ordering::Relaxed)
    }

    pub(crate) fn declared(&self) -> Declared {
        let mut declared = self.declared.lock().clone();
        for object in &mut declared.objects {
            object.status = self.statuses.lock().get(&object.name_any()).cloned();
        }
        declared
    }

    pub(crate) fn report(&self, layout: &Layout, reports: Vec<Report>) -> Result<(), Error> {
        let latest = reports
            .into_iter()
            .map(|report| (report.name, report.status));
        let latest: DuplicationStatuses = latest.collect();
        let mut statuses = self.statuses.lock();
        if to_the_minute(&statuses) == to_the_minute(&latest) {
            return Ok(());
        }
        *statuses = latest;
        write_json(
            &layout.duplications(),
            &*statuses,
            "the duplications",
            Durable::Yes,
        )
    }

    pub(crate) async fn expose(&self, ports: &Ports, ingress: Ingress) -> Result<(), Error> {
        let mut proxy = self.proxy.lock().await;
        if ingress == Ingress::Closed {
            *proxy = None;
        }
        let gateway = match ingress {
            Ingress::Open(gateway) => gateway,
            // The proxy ends with the operator, so further targets would gain nothing.
            Ingress::Group(instances) => instances.into_iter().next(),
            Ingress::Unknown | Ingress::Closed => None,
        };
        let Some(instance) = gateway else {
            return Ok(());
        };
        let Address { host, port } = ports.instance(&instance);
        let [own, address] = [ports.base(), port].map(|port| Address {
            host: host.clone(),
            port: port.saturating_add(DUPLICATION_PORT_OFFSET),
        });
        let open = match proxy.take() {
            Some(open) => open,
            None => Proxy::listen(&own).await.map_err(|source| Error::Listen {
                address: own.to_string(),
                what: "other clusters".into(),
                source,
            })?,
        };
        proxy
            .insert(open)
            .switch(vec![Target { instance, address }]);
        Ok(())
    }
}
