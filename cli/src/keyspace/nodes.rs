//! The masters of a Redis or Valkey Cluster. It needs only `CLUSTER SLOTS`, which hosted services allow.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tandem_operator_core::instance_client::{Connection, Endpoint, Pipeline};
use tandem_proto::value::Value;

/// Silence after which a master is given up, because another one may have replaced it by then.
pub(crate) const MASTER_TIMEOUT: Duration = Duration::from_secs(15);
/// Time after which another node is asked for the topology.
const SLOTS_TIMEOUT: Duration = Duration::from_secs(3);

/// A range of slots, with the address and the id of its master.
type Range = (RangeInclusive<u16>, String, String);

pub(crate) struct Nodes {
    given: Endpoint,
    password_variable: &'static str,
    database: u32,
    /// In the order of their slots.
    ranges: Vec<Range>,
    /// The addresses of all masters and replicas.
    known: BTreeSet<String>,
    /// The node that has told the topology.
    informant: Option<Connection>,
    /// Number of times that the ranges have changed.
    pub(super) changes: usize,
}

impl Nodes {
    /// Asks the node at `given` for the others.
    pub(super) async fn discover(
        given: &Endpoint,
        password_variable: &'static str,
        database: u32,
    ) -> Result<Self> {
        let mut nodes = Self {
            given: given.clone(),
            password_variable,
            database,
            ranges: Vec::new(),
            known: BTreeSet::new(),
            informant: None,
            changes: 0,
        };
        let asked = nodes.ask(given.connect(password_variable).await?).await;
        asked.with_context(|| {
            format!(
                "{} is a node of a cluster, but does not name the others; allow CLUSTER SLOTS",
                given.server
            )
        })?;
        for master in nodes.masters() {
            let connected = nodes.connect(&master.server.address).await;
            connected.context(
                "every master of the cluster must be reachable at the address that it announces",
            )?;
        }
        Ok(nodes)
    }

    /// Reads the topology from any node. Returns whether it has changed.
    pub(super) async fn refresh(&mut self) -> Result<bool> {
        if let Some(informant) = self.informant.take()
            && let Ok(has_changed) = self.ask(informant).await
        {
            return Ok(has_changed);
        }
        for address in self
            .known
            .clone()
            .iter()
            .chain([&self.given.server.address.clone()])
        {
            let (endpoint, variable) = (self.endpoint(address), self.password_variable);
            if let Ok(Ok(node)) =
                tokio::time::timeout(SLOTS_TIMEOUT, endpoint.connect(variable)).await
                && let Ok(has_changed) = self.ask(node).await
            {
                return Ok(has_changed);
            }
        }
        bail!("no node of the cluster answers")
    }

    async fn ask(&mut self, mut node: Connection) -> Result<bool> {
        let reply = node.call(&["CLUSTER", "SLOTS"], SLOTS_TIMEOUT).await?;
        let (ranges, known) = self.decode(&reply).context("it knows no slots")?;
        let has_changed = ranges != self.ranges;
        self.changes += usize::from(has_changed);
        (self.ranges, self.known, self.informant) = (ranges, known, Some(node));
        Ok(has_changed)
    }

    fn decode(&self, reply: &Value) -> Option<(Vec<Range>, BTreeSet<String>)> {
        let node = |node: &Value| {
            let [host, port, rest @ ..] = node.as_elements()? else {
                return None;
            };
            let address = format!(
                "{}:{}",
                host.as_str().unwrap_or_default(),
                port.as_integer()?
            );
            let id = rest.first().and_then(Value::as_str).unwrap_or(&address);
            Some((self.complete(&address), id.to_owned()))
        };
        let (mut ranges, mut known) = (Vec::new(), BTreeSet::new());
        for range in reply.as_elements()? {
            let [first, last, all @ ..] = range.as_elements()? else {
                return None;
            };
            let slot = |value: &Value| u16::try_from(value.as_integer()?).ok();
            let (address, id) = node(all.first()?)?;
            ranges.push((slot(first)?..=slot(last)?, address, id));
            known.extend(all.iter().filter_map(node).map(|(address, _)| address));
        }
        ranges.sort_by_key(|(slots, ..)| *slots.start());
        (!ranges.is_empty()).then_some((ranges, known))
    }

    /// Makes an announced address usable. One without a host means that of the given node.
    pub(super) fn complete(&self, address: &str) -> String {
        let (host, port) = address.rsplit_once(':').unwrap_or_default();
        let (given, _) = self
            .given
            .server
            .address
            .rsplit_once(':')
            .unwrap_or_default();
        match host {
            "" | "?" => format!("{given}:{port}"),
            _ if host.contains(':') && !host.starts_with('[') => format!("[{host}]:{port}"),
            _ => address.to_owned(),
        }
    }

    fn endpoint(&self, address: &str) -> Endpoint {
        let mut endpoint = self.given.clone();
        address.clone_into(&mut endpoint.server.address);
        endpoint
    }

    pub(super) async fn connect(&self, address: &str) -> Result<Pipeline> {
        let mut node = self
            .endpoint(address)
            .connect(self.password_variable)
            .await?;
        if self.database != 0 {
            node.call(&["SELECT", &self.database.to_string()], MASTER_TIMEOUT)
                .await?;
        }
        Ok(Pipeline::new(node, MASTER_TIMEOUT)?)
    }

    pub(super) fn id(&self) -> String {
        self.ranges.first().map_or_default(|(.., id)| id.clone())
    }

    pub(super) fn master_of(&self, slot: u16) -> Result<String> {
        let at = self
            .ranges
            .partition_point(|(slots, ..)| *slots.end() < slot);
        let range = self
            .ranges
            .get(at)
            .filter(|(slots, ..)| slots.contains(&slot));
        let master = range.map(|(_, address, _)| address.clone());
        master.with_context(|| format!("slot {slot} has no master; repair the cluster"))
    }

    /// Returns one slot for the address of each master.
    fn samples(&self) -> BTreeMap<&str, u16> {
        let all = self.ranges.iter();
        all.map(|(slots, address, _)| (address.as_str(), *slots.start()))
            .collect()
    }

    pub(super) fn masters(&self) -> Vec<Endpoint> {
        self.samples()
            .keys()
            .map(|address| self.endpoint(address))
            .collect()
    }

    pub(super) fn sample_slots(&self) -> Vec<u16> {
        self.samples().into_values().collect()
    }
}
