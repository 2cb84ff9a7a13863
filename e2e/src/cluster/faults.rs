//! Fault injection through `e2e/cluster/fault`. All faults are healed before and after each story.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::program;
use super::stage::Stage;
use crate::process::empty_directory;
use crate::story::Instance;

/// Timeout for injecting a fault. The slowest faults wait for an API server or a container runtime.
const LIMIT: Duration = Duration::from_mins(3);

impl Stage {
    /// Kills a container's process with SIGKILL.
    pub fn kill(&self, pod: &str) -> Result<()> {
        self.fault(&["kill", &self.path(pod)])
    }

    /// Kills a pod's container and its sandbox, so that the pod starts again with a new address.
    pub fn kill_sandbox(&self, pod: &str) -> Result<()> {
        self.fault(&["sandbox-kill", &self.path(pod)])
    }

    /// Kills the process of the named container.
    pub fn kill_container(&self, pod: &str, container: &str) -> Result<()> {
        self.fault(&["kill", &self.path(pod), container])
    }

    /// Empties a pod's volume while its process is suspended, and then kills the process.
    pub fn wipe(&self, pod: &str) -> Result<()> {
        let path = self.volume_directory(self.get(&format!("data-{pod}"))?)?;
        self.hang(pod)?;
        empty_directory(&path)?;
        self.kill(pod)
    }

    /// Suspends a container's process.
    pub fn hang(&self, pod: &str) -> Result<()> {
        self.fault(&["stop", &self.path(pod)])
    }

    /// Resumes a suspended container.
    pub fn resume(&self, pod: &str) -> Result<()> {
        self.fault(&["cont", &self.path(pod)])
    }

    /// Suspends the process of the named container.
    pub fn hang_container(&self, pod: &str, container: &str) -> Result<()> {
        self.fault(&["stop", &self.path(pod), container])
    }

    /// Resumes the named container.
    pub fn resume_container(&self, pod: &str, container: &str) -> Result<()> {
        self.fault(&["cont", &self.path(pod), container])
    }

    /// Returns the host process id of a container, so that a story can signal it at a precise moment.
    pub fn process(&self, pod: &str) -> Result<i32> {
        let printed = self.run_fault(&["pid", &self.path(pod)])?;
        let text = printed.trim();
        text.parse()
            .with_context(|| format!("`{text}` is no process id"))
    }

    /// Disconnects a node from the network. Its processes keep running.
    pub fn isolate_node(&self, node: &str) -> Result<()> {
        self.fault(&["node-down", node])
    }

    /// Reconnects an isolated node.
    pub fn join_node(&self, node: &str) -> Result<()> {
        self.fault(&["node-up", node])
    }

    /// Simulates a power loss: the node's network and all its processes stop at once.
    pub fn kill_node(&self, node: &str) -> Result<()> {
        self.fault(&["node-kill", node])
    }

    /// Restarts a killed node with its disk intact.
    pub fn start_node(&self, node: &str) -> Result<()> {
        self.fault(&["node-start", node])
    }

    /// Freezes the routes of Services, so that clients on this machine keep reaching the current targets.
    pub fn stop_routes(&self) -> Result<()> {
        self.fault(&["routes-stop"])
    }

    /// Resumes updating the routes of Services.
    pub fn start_routes(&self) -> Result<()> {
        self.fault(&["routes-start"])
    }

    /// Stops the API server.
    pub fn stop_apiserver(&self) -> Result<()> {
        self.fault(&["apiserver-stop"])
    }

    /// Restarts the API server and waits until it answers.
    pub fn start_apiserver(&self) -> Result<()> {
        self.fault(&["apiserver-start"])
    }

    /// Suspends etcd, so that the API server runs but does not answer.
    pub fn pause_etcd(&self) -> Result<()> {
        self.fault(&["etcd-pause"])
    }

    /// Resumes etcd.
    pub fn resume_etcd(&self) -> Result<()> {
        self.fault(&["etcd-resume"])
    }

    /// Drops packets between two pods, both ways.
    pub fn cut(&self, one: &str, other: &str) -> Result<()> {
        self.fault(&["cut", &self.path(one), &self.path(other)])
    }

    /// Drops packets between two addresses, both ways.
    pub fn cut_addresses(&self, one: IpAddr, other: IpAddr) -> Result<()> {
        self.fault(&["cut", &one.to_string(), &other.to_string()])
    }

    /// Drops packets from one pod to another, in that direction only.
    pub fn cut_one_way(&self, from: &str, to: &str) -> Result<()> {
        self.fault(&["cut", &self.path(from), &self.path(to), "one-way"])
    }

    /// Drops packets between a pod and the API server, both ways.
    pub fn cut_from_api(&self, pod: &str) -> Result<()> {
        self.fault(&["cut", &self.path(pod), "control-plane"])
    }

    /// Lets packets between two pods pass again.
    pub fn heal(&self, one: &str, other: &str) -> Result<()> {
        self.fault(&["heal", &self.path(one), &self.path(other)])
    }

    /// Delays every packet to a pod. Zero removes the delay.
    pub fn delay(&self, pod: &str, delay: Duration) -> Result<()> {
        let milliseconds = delay.as_millis().to_string();
        self.fault(&["delay", &self.path(pod), &milliseconds])
    }

    /// Moves a pod's volume to a file system of this many megabytes, and restarts its container.
    pub fn shrink_volume(&self, pod: &str, megabytes: u32) -> Result<()> {
        self.fault(&["volume-small", &self.path(pod), &megabytes.to_string()])
    }

    /// Resizes the file system of [`Self::shrink_volume`] while it is mounted.
    pub fn grow_volume(&self, pod: &str, megabytes: u32) -> Result<()> {
        self.fault(&["volume-grow", &self.path(pod), &megabytes.to_string()])
    }

    /// Connects to an instance from its own node, which works even if the node is off the network.
    pub fn tunnel(&self, pod: &str) -> Result<Instance> {
        let printed = self.run_fault(&["tunnel", &self.path(pod)])?;
        let port = printed.trim().parse();
        Ok(Instance::at(
            port.with_context(|| format!("`{printed}` is no port"))?,
        ))
    }

    /// Heals all faults.
    pub fn heal_all(&self) -> Result<()> {
        if self.cluster().is_built_in() {
            self.run_fault(&["heal-all"])?;
        }
        Ok(())
    }

    fn path(&self, pod: &str) -> String {
        format!("{}/{pod}", self.namespace())
    }

    /// Injects or heals one fault, and prints the output.
    fn fault(&self, words: &[&str]) -> Result<()> {
        let printed = self.run_fault(words)?;
        self.says(printed.trim_end());
        Ok(())
    }

    fn run_fault(&self, words: &[&str]) -> Result<String> {
        ensure!(
            self.cluster().is_built_in(),
            "only the built-in cluster can be broken: unset KUBECONFIG"
        );
        program::run("fault", words, LIMIT)
    }
}
