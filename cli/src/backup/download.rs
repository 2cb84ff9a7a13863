//! The connection over which a backup is read. If it breaks, the backup continues on a new one.
//!
//! Only the process that has begun a download knows its id, so a backup never continues on another instance.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join;
use tandem_config::deployment::PASSWORD_VARIABLE;
use tandem_link::backup::{Content, Digest, Request, WINDOW_PIECES};
use tandem_operator_core::instance_client::{
    BULK_TIMEOUT, Connection, Endpoint, Failure, Pipeline, call_for_bytes, full_status,
};
use tandem_operator_core::view;
use tandem_proto::status::InstanceStatus;
use tokio::sync::mpsc::{Sender, channel};
use tokio::time::{Instant, sleep, timeout};

use super::transfer::PING_INTERVAL;
use super::window::{Stop, Window};
use crate::cluster::Unavailable;
use crate::search::KnownGroup;

/// Silence after which a connection is replaced. With `PATIENCE`, it is less than the two minutes that a server waits.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Time for which the tool tries to connect again.
const PATIENCE: Duration = Duration::from_mins(1);
const RECONNECT_INTERVAL: Duration = Duration::from_millis(250);
/// Number of connections in a row that may break without any progress.
const BREAKS_MAX: u32 = 20;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Download {
    endpoint: Endpoint,
    /// `None` while it is in use, and after it broke.
    server: Option<Connection>,
    id: u64,
    /// Number of broken connections since the last progress.
    breaks: u32,
    /// The group of the server, as of [`Self::status`].
    group: KnownGroup,
}

impl Download {
    /// Begins a download on a connection to `endpoint`.
    pub(super) async fn open(mut server: Connection, endpoint: Endpoint) -> Result<Self> {
        let reply = server.call(&Request::Open.to_args(), BULK_TIMEOUT).await?;
        let id = reply.as_str().and_then(|text| text.parse().ok());
        let id = id.context("the reply is not the id of a download")?;
        Ok(Self {
            endpoint,
            server: Some(server),
            id,
            breaks: 0,
            group: KnownGroup::default(),
        })
    }

    /// Returns the full status of the server.
    pub(super) async fn status(&mut self) -> Result<InstanceStatus> {
        let status = self.call(full_status).await?;
        self.group.learn(&status);
        Ok(status)
    }

    /// Returns the primary that a quorum has elected in place of the server.
    pub(super) async fn successor(&self) -> Option<Endpoint> {
        Box::pin(self.group.successor(&self.endpoint)).await
    }

    /// Releases what the server keeps. If that fails, it expires there.
    pub(super) async fn close(mut self) {
        let closing = async {
            let mut server = match self.server.take() {
                Some(server) => server,
                None => self.connect().await?,
            };
            call_for_bytes(&mut server, &Request::Close(self.id).to_args()).await
        };
        timeout(CLOSE_TIMEOUT, closing).await.ok();
    }

    /// Runs commands, and repeats them if the connection breaks.
    pub(super) async fn call<T>(
        &mut self,
        work: impl AsyncFn(&mut Connection) -> Result<T>,
    ) -> Result<T> {
        loop {
            let mut server = self.take_connection().await?;
            match work(&mut server).await {
                Err(error) if !server.is_open() => self.note_break(error)?,
                outcome => {
                    self.server = Some(server);
                    self.breaks = 0;
                    return outcome;
                }
            }
        }
    }

    /// Awaits the store. Meanwhile, it keeps the server from ending the idle connection or the download.
    pub(super) async fn keep_alive<T>(&mut self, request: impl Future<Output = T>) -> Result<T> {
        let mut request = Box::pin(request);
        let args = Request::Keep(self.id).to_args();
        loop {
            if let Ok(outcome) = timeout(PING_INTERVAL, &mut request).await {
                return Ok(outcome);
            }
            let ping = async |server: &mut Connection| match server.call(&args, SILENCE_MAX).await {
                Ok(_) | Err(Failure::Refused(_)) => Ok(()),
                Err(error) => Err(anyhow::Error::from(error)),
            };
            self.call(ping).await?;
        }
    }

    /// Appends the frames of a database to a queue.
    pub(super) async fn frames(&mut self, database: u32, queue: Sender<Vec<u8>>) -> Result<()> {
        self.read(Content::Frames(database), queue).await
    }

    /// Passes each piece of a content to `take`.
    pub(super) async fn for_each(
        &mut self,
        content: Content,
        mut take: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        let (queue, mut pieces) = channel::<Vec<u8>>(WINDOW_PIECES);
        let taking = async {
            while let Some(piece) = pieces.recv().await {
                take(&piece)?;
            }
            anyhow::Ok(())
        };
        try_join(self.read(content, queue), taking).await.map(drop)
    }

    /// Returns the digest of the database whose frames have just ended. `report` gets the share that is done.
    pub(super) async fn digest(&mut self, database: u32, report: &dyn Fn(f64)) -> Result<Digest> {
        let mut all = Digest::default();
        let take = |piece: &[u8]| {
            all.extend(serde_json::from_slice(piece)?);
            report(all.share());
            Ok(())
        };
        self.for_each(Content::Digest(database), take).await?;
        Ok(all)
    }

    async fn read(&mut self, content: Content, queue: Sender<Vec<u8>>) -> Result<()> {
        let mut window = Window {
            id: self.id,
            content,
            received: 0,
        };
        loop {
            drop(self.keep_alive(queue.reserve()).await??);
            let mut server = Pipeline::new(self.take_connection().await?, SILENCE_MAX)?;
            let before = window.received;
            let stop = window.read(&mut server, &queue).await;
            if window.received > before {
                self.breaks = 0;
            }
            self.server = stop.is_ok().then(|| server.into_connection());
            match stop {
                Ok(Stop::Complete) => return Ok(()),
                Ok(Stop::Full) => {}
                Ok(Stop::Refused(refusal)) => bail!(Failure::Refused(refusal)),
                Err(failure) => self.note_break(failure.into())?,
            }
        }
    }

    /// Fails with the error of a broken connection, unless another one is worth trying.
    fn note_break(&mut self, error: anyhow::Error) -> Result<()> {
        self.breaks += 1;
        if self.breaks > BREAKS_MAX {
            return Err(error.context("lost the connection to the server"));
        }
        view::complain(&format!(
            "warning: lost the connection to {}, resuming: {error:#}\n",
            self.endpoint.server
        ));
        Ok(())
    }

    async fn take_connection(&mut self) -> Result<Connection> {
        if let Some(server) = self.server.take() {
            return Ok(server);
        }
        let begun = Instant::now();
        loop {
            let error = match self.connect().await {
                Ok(server) => return Ok(server),
                Err(error) => error,
            };
            let is_refused = matches!(
                error.downcast_ref(),
                Some(Failure::Refused(_) | Failure::WrongPassword(_))
            );
            let may_return = !is_refused && self.successor().await.is_none();
            ensure!(
                may_return && begun.elapsed() < PATIENCE,
                Unavailable(format!("failed to resume the backup: {error:#}"))
            );
            sleep(RECONNECT_INTERVAL).await;
        }
    }

    /// Connects once, and checks that the server has the download.
    async fn connect(&self) -> Result<Connection> {
        let mut server = Box::pin(self.endpoint.connect(PASSWORD_VARIABLE)).await?;
        server
            .call(&Request::Keep(self.id).to_args(), SILENCE_MAX)
            .await?;
        Ok(server)
    }
}
