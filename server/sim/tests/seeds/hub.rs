//! A hub without Kubernetes. Its nodes are the instances of the first group. They share one registry, because
//! their agreement on it has a test of its own.

use crate::call::CallId;
use crate::dial::address;
use std::collections::BTreeMap;
use tandem_hub::{Change, HubNode, Member, Order, Registry, Round};
use tandem_proto::admin::Peer;
use tandem_proto::status::InstanceStatus;
use tandem_proto::{Address, Epoch, ServerId};

/// The phase of a node's loop.
#[derive(Debug)]
pub(crate) enum Phase {
    /// Sleeps until this time.
    Sleep(u64),
    /// The pending status requests, and the replies so far.
    Observe(Vec<(usize, CallId)>, BTreeMap<Address, InstanceStatus>),
    /// The round, its pending orders, and those that have succeeded.
    Send(Box<Round>, Vec<(Order, Option<CallId>)>, Vec<Order>),
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) phase: Phase,
    /// The epoch under which it relays, if it does.
    pub(crate) relays: Option<Epoch>,
    /// When it last saw another relay, or started.
    pub(crate) relayed_ms: Option<u64>,
    /// When it last sent `TANDEM RESYNC` to each member.
    pub(crate) resyncs_ms: BTreeMap<Address, u64>,
    /// The peers that it last sent to its server.
    pub(crate) sent_peers: Option<Vec<Peer>>,
    /// Whether its last round had no orders.
    pub(crate) is_idle: bool,
}

impl Node {
    fn new() -> Self {
        Self {
            phase: Phase::Sleep(0),
            relays: None,
            relayed_ms: None,
            resyncs_ms: BTreeMap::new(),
            sent_peers: None,
            is_idle: false,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Hub {
    pub(crate) registry: Registry,
    pub(crate) nodes: Vec<Node>,
    /// The master of each group but the first, also while it is not in the registry.
    pub(crate) masters: BTreeMap<usize, usize>,
}

impl Hub {
    /// Creates a hub whose members are the first instances of the other groups.
    pub(crate) fn new(groups: &[usize]) -> Self {
        let (mut registry, mut masters) = (Registry::default(), BTreeMap::new());
        for at in 0..groups[0] {
            let (address, server_port) = (address(at), address(at).port);
            let node = HubNode {
                address,
                server_port,
            };
            registry.nodes.insert(at as u64, node);
        }
        for group in 1..groups.len() {
            let master = groups[..group].iter().sum();
            masters.insert(group, master);
            let id = ServerId(group as u32 + 1);
            let source = None;
            let member = Member::new(address(master), None);
            let added = registry.apply(&Change::Add { id, source, member });
            added.expect("the member is new");
        }
        Self {
            registry,
            nodes: (0..groups[0]).map(|_| Node::new()).collect(),
            masters,
        }
    }

    /// Resets the node of an instance whose process has ended.
    pub(crate) fn ended(&mut self, at: usize) {
        if let Some(node) = self.nodes.get_mut(at) {
            *node = Node::new();
        }
    }

    /// Whether exactly one node relays, and has no orders to send.
    pub(crate) fn is_idle(&self) -> bool {
        let mut relays = self.nodes.iter().filter(|node| node.relays.is_some());
        relays.next().is_some_and(|relay| relay.is_idle) && relays.next().is_none()
    }
}
