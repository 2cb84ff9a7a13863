//! `tandem hub`: a hub without Kubernetes. Each of its nodes contains a server with all data.
//!
//! ```text
//! redis-cli ─▶ commands ─▶ topology ─▶ consensus ─▶ registry ─▶ relay ─ TANDEM commands ─▶ members, other nodes
//!                                          ▲
//!                                          └─ votes of the other nodes
//! ```
//!
//! A majority of the nodes agrees on the membership. The data needs no agreement: two nodes that relay at the same time
//! cause duplicates, but lose nothing. A node therefore relays even if it is the last one.

pub mod config;

mod commands;
mod consensus;
mod info;
mod listen;
mod node;
mod registry;
mod relay;
mod topology;
mod watch;

pub use config::HubConfig;
pub use node::LOST_AFTER;
pub use registry::{Change, HubNode, Leaving, Member, Nodes, Outcome, Registry};
pub use relay::plan::{Command, Order, Round, plan};
pub use relay::{Candidate, should_relay};

use node::Node;
use std::time::Duration;
use tandem_node::process::start::Running;

/// Time that tasks get to finish at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs a node until it is asked to shut down.
pub fn run(config: HubConfig) -> anyhow::Result<()> {
    tandem_node::process::service::run(&config.server.clone(), || serve(config))
}

fn serve(config: HubConfig) -> anyhow::Result<()> {
    let running = Running::start(config.server.clone())?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .thread_name("tandem-hub")
        .enable_all()
        .build()?;
    let server = running.server();
    let node = runtime.block_on(async {
        let node = Node::open(config, &server.instance, &server.frontend)?;
        listen::start(&node)?;
        watch::start(&node);
        anyhow::Ok(node)
    })?;
    runtime.spawn(relay::run(node));
    running.wait()?;
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    running.stop();
    Ok(())
}
