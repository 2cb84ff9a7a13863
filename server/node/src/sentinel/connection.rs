//! Accepts Sentinel clients, and runs their connections.

use super::session::{Next, Session};
use super::view::View;
use crate::auth::login::{CHANGE_PERIOD, awaits_change};
use crate::state::server::Server;
use crate::state::session::refuse_denied;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tandem_client::Stream;
use tandem_instance::base::listener::keep_alive;
use tandem_instance::base::log_limiter::LogLimiter;
use tandem_instance::base::machine::uptime_ms;
use tandem_instance::base::plaintext::opens_with_handshake;
use tandem_instance::base::tasks::boxed;
use tandem_instance::base::unauthenticated::ConnectionLimiter;
use tandem_proto::{Args, Limits, Parsed, Protocol, Reply, Side, parse_command};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_rustls::TlsAcceptor;

/// Longest wait of a question for a master. During a failover, the client gets the new one as soon as it serves.
const MASTER_WAIT: Duration = Duration::from_secs(1);
/// Time without a master after which a subscriber is disconnected, so that it looks for another instance.
const SUBSCRIBER_WAIT: Duration = Duration::from_secs(3);
/// Longest wait of a login for a change of its user. The client then tries another instance.
const LOGIN_WAIT: Duration = Duration::from_secs(3);
/// Timeout for the TLS handshake, and for a client to take a reply.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
const READ_BYTES: usize = 512;
/// A request can have the size of an unauthenticated one on the client port, but in more and shorter arguments, because
/// Lettuce subscribes to all its channels at once.
const LIMITS: Limits = Limits {
    args_max: 64,
    bulk_bytes_max: 2 << 10,
    ..Limits::unauthenticated()
};

static FAILURES: LogLimiter = LogLimiter::new();

/// Accepts connections until the task is dropped.
pub(super) async fn listen(
    server: Arc<Server>,
    listener: TcpListener,
    side: Side,
    limiter: Arc<ConnectionLimiter>,
    views: watch::Receiver<View>,
) {
    loop {
        match listener.accept().await {
            Ok((socket, peer)) if server.denies(peer.ip()) => {
                if !is_encrypted(&server)
                    && let Ok(socket) = socket.into_std()
                {
                    refuse_denied(socket);
                }
            }
            Ok((socket, peer)) => {
                let Some(mut permit) = limiter.admit(peer.ip()) else {
                    continue;
                };
                let serving = serve(Arc::clone(&server), socket, side, views.clone());
                tokio::spawn(boxed(async move {
                    if let Some(Err(error)) = permit.hold(serving).await {
                        let error = &error as &dyn std::error::Error;
                        tracing::debug!(%peer, error, "Sentinel client left");
                    }
                }));
            }
            Err(error) => {
                if let Some(omitted) = FAILURES.admit() {
                    let error = &error as &dyn std::error::Error;
                    tracing::warn!(error, omitted, "Sentinel client not accepted");
                }
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Whether the port uses TLS. Clients use the same setting for the master, whose port has it in the same case.
fn is_encrypted(server: &Server) -> bool {
    let config = server.instance.config.read();
    config.port == 0 && config.tls_port != 0
}

async fn serve(
    server: Arc<Server>,
    socket: TcpStream,
    side: Side,
    views: watch::Receiver<View>,
) -> io::Result<()> {
    socket.set_nodelay(true)?;
    keep_alive(&socket, server.keepalive())?;
    let (peer, local) = (socket.peer_addr()?, socket.local_addr()?.ip());
    let offers_tls = is_encrypted(&server);
    let accepts_both = offers_tls && server.instance.config.read().tls_allow_plaintext;
    let declines_tls = accepts_both && !opens_with_handshake(&socket).await?;
    let _counted = declines_tls.then(|| server.instance.tls.plaintext.enter());
    let socket: Box<dyn Stream> = if offers_tls && !declines_tls {
        let identity = server.instance.tls.current();
        let identity = identity.ok_or_else(|| io::Error::other("there is no certificate"))?;
        let accepting = TlsAcceptor::from(Arc::clone(&identity.clients)).accept(socket);
        Box::new(timeout(CLIENT_TIMEOUT, accepting).await??)
    } else {
        Box::new(socket)
    };
    let session = Session::new(Arc::clone(&server), peer, local, side, &views.borrow());
    let mut connection = Connection {
        server,
        socket,
        session,
        views,
        output: Vec::new(),
        lost_at: None,
    };
    connection.run().await?;
    timeout(CLIENT_TIMEOUT, connection.socket.shutdown()).await?
}

struct Connection {
    server: Arc<Server>,
    socket: Box<dyn Stream>,
    session: Session,
    views: watch::Receiver<View>,
    output: Vec<u8>,
    /// Since when a subscriber has had no master.
    lost_at: Option<Instant>,
}

impl Connection {
    /// Runs one command at a time, and sends its reply before the next, which bounds both buffers.
    async fn run(&mut self) -> io::Result<()> {
        let (mut input, mut args) = (Vec::new(), Args::new());
        loop {
            let next = match parse_command(&input, &LIMITS, &mut args) {
                Ok(Parsed::Complete { consumed }) => {
                    let words: Vec<&[u8]> = args.view(&input).iter().collect();
                    let next = self.execute(&words).await;
                    input.drain(..consumed);
                    next
                }
                Ok(Parsed::Incomplete { need }) => self.receive(&mut input, need).await?,
                Err(error) => {
                    let mut reply = Reply::new(&mut self.output, Protocol::Resp2);
                    reply.error_display(format_args!("ERR {error}"));
                    Next::Close
                }
            };
            if let Next::Delay(delay) = next {
                sleep(delay).await;
            }
            self.send().await?;
            if next == Next::Close {
                return Ok(());
            }
            // The runtime also serves the links.
            tokio::task::coop::consume_budget().await;
        }
    }

    async fn execute(&mut self, words: &[&[u8]]) -> Next {
        let deadline = Instant::now() + LOGIN_WAIT;
        while awaits_change(&self.server.frontend.users, &self.server.instance, words) {
            if Instant::now() >= deadline {
                return Next::Close;
            }
            sleep(CHANGE_PERIOD).await;
        }
        let needs_master = self.session.needs_master(words);
        if needs_master {
            let is_usable = |view: &View| view.can_name_master(uptime_ms());
            drop(timeout(MASTER_WAIT, self.views.wait_for(is_usable)).await);
        }
        let mut view = self.view();
        if needs_master && !view.can_name_master(uptime_ms()) {
            view.master = None;
        }
        if self.session.is_failover(words) {
            Box::pin(self.session.fail_over(words[2], &view, &mut self.output)).await;
            return Next::Continue;
        }
        self.session.run(words, &view, &mut self.output)
    }

    /// Returns the latest view, or an empty one if it is outdated.
    fn view(&mut self) -> View {
        let view = self.views.borrow_and_update();
        if view.is_outdated(uptime_ms()) {
            return View::default();
        }
        view.clone()
    }

    /// Reads until `input` has grown to at least `need` bytes, and sends events meanwhile.
    async fn receive(&mut self, input: &mut Vec<u8>, need: usize) -> io::Result<Next> {
        let (need, begun) = (need.max(input.len() + 1), Instant::now());
        let is_subscribed = self.session.is_subscribed();
        while input.len() < need {
            let view = self.view();
            self.session.announce(&view, &mut self.output);
            self.send().await?;
            let is_lost = is_subscribed && view.master.is_none();
            self.lost_at = is_lost.then(|| self.lost_at.unwrap_or_else(Instant::now));
            let idle = self.server.idle_timeout();
            let deadline = match self.lost_at {
                Some(at) => Some(at + SUBSCRIBER_WAIT),
                None => (!is_subscribed && !idle.is_zero()).then(|| begun + idle),
            };
            input.reserve(READ_BYTES);
            tokio::select! {
                count = self.socket.read_buf(input) => if count? == 0 {
                    return Ok(Next::Close);
                },
                changed = self.views.changed(), if is_subscribed => changed.map_err(io::Error::other)?,
                () = sleep_until(deadline.unwrap_or(begun)), if deadline.is_some() => return Ok(Next::Close),
            }
        }
        Ok(Next::Continue)
    }

    async fn send(&mut self) -> io::Result<()> {
        if self.output.is_empty() {
            return Ok(());
        }
        let output = std::mem::take(&mut self.output);
        let sending = async {
            self.socket.write_all(&output).await?;
            self.socket.flush().await
        };
        timeout(CLIENT_TIMEOUT, sending).await?
    }
}
