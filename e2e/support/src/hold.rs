//! A background task of a server that a test holds and steps, through `DEBUG`.

use crate::client::Client;
use anyhow::Result;
use std::net::SocketAddr;

/// A held task. Drop releases it.
#[derive(Debug)]
#[must_use = "dropping it releases the task"]
pub struct Hold {
    client: Client,
    task: &'static str,
}

impl Hold {
    /// Holds a task of the server at this address, and waits for the end of its running step.
    pub fn begin(address: SocketAddr, task: &'static str) -> Result<Self> {
        let mut client = Client::connect(address)?;
        client.ask(["DEBUG", "HOLD", task])?;
        Ok(Self { client, task })
    }

    /// Lets the task take one step, and waits for its end.
    pub fn step(&mut self) -> Result<()> {
        self.client.ask(["DEBUG", "STEP", self.task]).map(drop)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        // A server that has ended has forgotten the hold.
        self.client.ask(["DEBUG", "RELEASE", self.task]).ok();
    }
}
