//! The new shard's connection to the old one.

use super::leave::new_pipe;
use super::room;
use crate::sharing::{self, REPLY_BYTES_MAX};
use crate::state::server::Server;
use anyhow::{Context as _, Result};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tandem_instance::caller::{CallError, Caller};
use tandem_link::shards::{Member as _, arrive};
use tandem_proto::admin::{AdminCommand, ShardsCommand};
use tandem_proto::shards::{Load, Move, ShardStatus};
use tandem_proto::status::LinkState;
use tandem_proto::{Address, Value};
use tandem_replication::pipe::pieces::PIECE_BYTES;
use tandem_replication::pipe::single;
use tandem_replication::state::shared::Shared;
use tandem_replication::state::upstream::Upstream;
use tandem_store::{Database, SYSTEM};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::task::block_in_place;
use tokio::time::sleep;

/// Timeout of a command to the old shard.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for inherited definitions to reach the other instances. Without it, the switch would follow only after
/// the next `PULL`, and frequent changes would prevent it.
const SPREAD_WAIT: Duration = Duration::from_millis(50);
/// Delay after a failed session.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Fetches a partition until the task is aborted.
pub(super) async fn run(server: Arc<Server>, shared: Arc<Shared>, id: Move, source: Address) {
    let _fetching = server.arrivals.begin(id.partition);
    let name = source.to_string();
    let mut requested = None;
    let mut failure = String::new();
    loop {
        let (pipe, far) = new_pipe(&shared);
        let upstream = OnceLock::new();
        let attached = |it: &Arc<Upstream>| drop(upstream.set(Arc::clone(it)));
        let session = single::receive(
            &shared,
            id.partition,
            (&name, far),
            &mut requested,
            attached,
        );
        let carrier = Carrier {
            server: &server,
            shared: &shared,
            caller: Caller::new(source.clone(), None).with_reply_bytes_max(REPLY_BYTES_MAX),
            id: &id,
            upstream: &upstream,
        };
        // Both run to their end, so that no two sessions apply records at once.
        let (session, carried) = tokio::join!(session, carrier.run(pipe));
        server.arrivals.set_transfer(id.partition, None);
        if let Err(error) = carried.and(session) {
            let reason = error.to_string();
            if reason != failure {
                tracing::info!(partition = id.partition.0, reason, "move interrupted");
            }
            server.arrivals.explain(id.partition, &reason);
            failure = reason;
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Carries one session over a client connection to the old shard.
struct Carrier<'a> {
    server: &'a Server,
    shared: &'a Arc<Shared>,
    caller: Caller,
    id: &'a Move,
    upstream: &'a OnceLock<Arc<Upstream>>,
}

impl Carrier<'_> {
    async fn run(mut self, mut pipe: DuplexStream) -> Result<()> {
        self.check_room().await?;
        let mut is_given = false;
        loop {
            // The old shard can send only in a reply. So take what the session has written, if anything, and call
            // without waiting for more.
            let mut piece = Vec::with_capacity(PIECE_BYTES / 16);
            let at_once = std::future::ready(());
            tokio::select! {
                biased;
                count = pipe.read_buf(&mut piece) => if count? == 0 { return Ok(()) },
                () = at_once => {}
            }
            let reply = self
                .call(ShardsCommand::Pull(self.id.clone(), piece))
                .await?;
            let piece = reply.as_bytes().context("the reply is not a piece")?;
            if pipe.write_all(piece).await.is_err() {
                return Ok(());
            }
            if !is_given {
                is_given = self.ask().await?;
            }
        }
    }

    /// Fails if the copy would stop the writes of all partitions here.
    async fn check_room(&mut self) -> Result<()> {
        let reply = self.call(ShardsCommand::Size(self.id.clone())).await?;
        // Without a size, the old shard has stopped serving it, and clients wait for the rest.
        let Some(size) = reply.as_integer() else {
            return Ok(());
        };
        if arrive::has_stopped(&**self.shared, self.id.partition) {
            return Ok(());
        }
        let status = self.call(ShardsCommand::Status).await?;
        let status: ShardStatus = serde_json::from_slice(status.as_bytes().unwrap_or_default())?;
        let reported = status.loads.get(&self.id.partition.0).copied();
        let load = Load {
            disk_bytes: size as u64,
            ..reported.unwrap_or_default()
        };
        room::check(self.shared, self.id.partition, load).await
    }

    /// Merges the old shard's definitions. Names an instance that differs.
    async fn inherit(&mut self) -> Result<Option<String>> {
        let instance = &self.shared.instance;
        let system = instance.store.open_stored(SYSTEM)?;
        // Another master may have inherited earlier ones, which only go away if they are known here.
        if let Some(name) = self.shared.group().find_lacking(|it| it.is_within(system)) {
            return Ok(Some(name));
        }
        let command = ShardsCommand::Definitions(self.id.clone());
        let reply = self.call(command).await?;
        let lacking = || self.shared.group().find_lacking(|it| it.reaches(system));
        if reply != Value::Null {
            block_in_place(|| sharing::inherit(self.server, &reply))?;
            let begun = Instant::now();
            while lacking().is_some() && begun.elapsed() < SPREAD_WAIT {
                sleep(Duration::from_millis(1)).await;
            }
        }
        Ok(lacking())
    }

    /// Asks for the partition if the whole shard is ready for it. Returns whether the old shard has agreed.
    async fn ask(&mut self) -> Result<bool> {
        let number = self.id.partition;
        let instance = &self.shared.instance;
        let arrivals = &self.server.arrivals;
        let Some(upstream) = self.upstream.get() else {
            return Ok(false);
        };
        let Some(database) = instance.store.get(number) else {
            return Ok(false);
        };

        // Once the old shard has stopped serving, clients are waiting, and nothing is a reason to delay the switch.
        if !arrive::has_stopped(&**self.shared, number)
            && let Some(reason) = self.obstacle(upstream, database).await?
        {
            arrivals.explain(number, &reason);
            return Ok(false);
        }
        let catalog = block_in_place(|| instance.refresh_catalog())?;
        let version = catalog.promised_version(&instance.meta().groups());

        // The old shard sends its clients here before its mark or its answer arrives, so they have to be expected
        // before the question is sent.
        arrivals.set_asked(number, true);
        arrivals.changed.notify_one();
        let answer = self
            .call(ShardsCommand::Give(self.id.clone(), version))
            .await;
        arrivals.set_asked(number, answer.is_ok());
        match answer {
            Ok(_) => Ok(true),
            Err(error) if error.refusal().is_some() => {
                arrivals.explain(number, &error.to_string());
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the reason why this shard is not ready for the partition.
    async fn obstacle(
        &mut self,
        upstream: &Upstream,
        database: &Database,
    ) -> Result<Option<String>> {
        let link = upstream.status();
        let arrivals = &self.server.arrivals;
        arrivals.set_transfer(self.id.partition, link.transfer);
        if link.state != LinkState::Streaming {
            return Ok(Some(link.reason));
        }
        let lacking = match arrive::obstacle(&**self.shared, database) {
            None => self.inherit().await?,
            straggler => straggler,
        };
        Ok(lacking.map(|name| format!("waiting for {name}")))
    }

    async fn call(&mut self, command: ShardsCommand) -> Result<Value, CallError> {
        let args = AdminCommand::Shards(command).to_args();
        let instance = &self.shared.instance;
        self.caller.call(instance, &args, CALL_TIMEOUT).await
    }
}
