//! A cluster of one group, without an operator. Other clusters reach its first primary through a proxy.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use redis::FromRedisValue;
use tandem_e2e::client::wait_for;
use tandem_e2e::story::{Instance, Proxy, Server, ports, wait_until_equal};
use tandem_proto::status::duplication::{DuplicationStatus, Phase};

use crate::stage::{EQUAL_TIMEOUT, TIMEOUT};

pub(crate) const KEY: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

pub(crate) struct Site {
    pub(crate) name: &'static str,
    pub(crate) master: Server,
    pub(crate) line: Proxy,
}

/// Sends a command whose arguments are separated by spaces.
pub(crate) fn ask<T: FromRedisValue>(instance: Instance, command: &str) -> Result<T> {
    instance.ask(&command.split(' ').collect::<Vec<_>>())
}

/// Returns a free `duplication-port`, and a proxy that leads to it.
pub(crate) fn line() -> Result<(String, Proxy)> {
    let port = ports::free()?;
    Ok((
        (port + ports::LINK_OFFSET).to_string(),
        Proxy::to_links_of(port)?,
    ))
}

/// Returns the arguments of `DUP REMOTE` that dial a proxy.
pub(crate) fn dial(line: &Proxy) -> String {
    format!("DIAL 127.0.0.1 {}", line.port() + ports::LINK_OFFSET)
}

impl Site {
    pub(crate) fn start(
        name: &'static str,
        server_id: u32,
        options: &[(&str, &str)],
    ) -> Result<Self> {
        Self::start_binary(None, name, server_id, options)
    }

    /// Like [`Self::start`], with the program of another release if one is given.
    pub(crate) fn start_binary(
        binary: Option<PathBuf>,
        name: &'static str,
        server_id: u32,
        options: &[(&str, &str)],
    ) -> Result<Self> {
        let (port, line) = line()?;
        let id = server_id.to_string();
        let own = [("server-id", id.as_str()), ("duplication-port", &port)];
        let mut master = Server::prepare(ports::free()?, &[&own, options].concat())?;
        master.set_binary(binary);
        master.start_again()?;
        let site = Self { name, master, line };
        site.run(&format!("DUP CLUSTER {name}"))?;
        Ok(site)
    }

    /// Starts `east` and `west`, with server ids 1 and 2. The first dials the second.
    pub(crate) fn two(options: &[(&str, &str)]) -> Result<[Self; 2]> {
        let sites = [
            Self::start("east", 1, options)?,
            Self::start("west", 2, options)?,
        ];
        sites[0].dial(&sites[1])?;
        Ok(sites)
    }

    pub(crate) fn at(&self) -> Instance {
        self.master.instance()
    }

    pub(crate) fn run(&self, command: &str) -> Result<()> {
        ask::<redis::Value>(self.at(), command).map(drop)
    }

    /// Checks that a command is refused with a text that contains `expected`.
    pub(crate) fn refuses(&self, command: &str, expected: &str) -> Result<()> {
        let words: Vec<&str> = command.split(' ').collect();
        self.at().refuses(&words, expected)
    }

    /// Enters both clusters in each other's address book.
    pub(crate) fn dial(&self, other: &Self) -> Result<()> {
        other.run(&format!("DUP REMOTE {} KEY {KEY}", self.name))?;
        self.run(&format!(
            "DUP REMOTE {} KEY {KEY} {}",
            other.name,
            dial(&other.line)
        ))
    }

    /// Duplicates database 0, with options for this side, and returns the id on this side.
    pub(crate) fn add(&self, other: &Self, options: &str) -> Result<u64> {
        other.run(&format!("DUP ADD 0 {}", self.name))?;
        ask(
            self.at(),
            format!("DUP ADD 0 {} {options}", other.name).trim(),
        )
    }

    /// Like [`Self::add`], and waits until both sides are streaming.
    pub(crate) fn duplicate(&self, other: &Self, options: &str) -> Result<u64> {
        let id = self.add(other, options)?;
        self.wait_for_log()?;
        other.wait_for_log()?;
        Ok(id)
    }

    /// Duplicates database 0 with this cluster as its initial writer, and waits until both sides are streaming.
    pub(crate) fn lead(&self, other: &Self) -> Result<()> {
        other.run(&format!("DUP ADD 0 {0} WRITER {0}", self.name))?;
        self.duplicate(other, &format!("WRITER {}", self.name))
            .map(drop)
    }

    /// Returns the status of the newest duplication.
    pub(crate) fn status(&self) -> Result<DuplicationStatus> {
        let mut cluster = self.at().status()?.cluster.context("no cluster")?;
        cluster.duplications.pop().context("no duplication")
    }

    pub(crate) fn wait_for(
        &self,
        what: &str,
        holds: impl Fn(&DuplicationStatus) -> bool,
    ) -> Result<DuplicationStatus> {
        wait_for(&format!("{what} in {}", self.name), TIMEOUT, || {
            let status = self.status()?;
            ensure!(holds(&status), "{status:?}");
            Ok(Some(status))
        })
    }

    pub(crate) fn wait_for_log(&self) -> Result<DuplicationStatus> {
        self.wait_for("DS_LOG", |one| {
            one.phase == Phase::Log && one.reason.is_empty()
        })
    }

    pub(crate) fn wait_for_reason(&self, part: &str) -> Result<DuplicationStatus> {
        self.wait_for(part, |one| one.reason.contains(part))
    }

    /// Waits until database 0 is equal, and returns the milliseconds that this took.
    pub(crate) fn equals(&self, other: &Self) -> Result<u128> {
        Ok(wait_until_equal(&[self.at(), other.at()], EQUAL_TIMEOUT)?.as_millis())
    }

    /// Kills the primary and promotes a replica. Afterwards, `replica` is the former primary.
    pub(crate) fn fail_over(&mut self, replica: &mut Server) -> Result<()> {
        self.master.kill();
        std::mem::swap(&mut self.master, replica);
        self.master.drop_option("replicaof");
        replica.set_option("replicaof", &format!("127.0.0.1 {}", self.master.port()));
        self.run("REPLICAOF NO ONE")
    }
}
