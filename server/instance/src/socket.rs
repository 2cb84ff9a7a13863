//! Sockets between instances: plain, with certificates on both sides, or encrypted [without any](anonymous).

use crate::base::plaintext::opens_with_handshake;
use crate::base::tls::LinkTls;
use crate::state::Instance;
use std::io;
use std::net::{IpAddr, SocketAddr};
use tandem_client::anonymous;
use tandem_link::proof::Binding;
use tokio::net::TcpStream;
use tokio::net::lookup_host;
use tokio_rustls::{TlsAcceptor, TlsStream};
use tokio_util::either::Either;

/// A connection between two instances.
pub type Socket = Either<TcpStream, TlsStream<TcpStream>>;

/// Encrypts an accepted connection from here on, unless it is encrypted already. The caller sets the deadline.
pub async fn encrypt_accepted(socket: Socket) -> io::Result<Socket> {
    match socket {
        Either::Left(plain) => Ok(Either::Right(anonymous::accept(plain).await?.into())),
        Either::Right(_) => Ok(socket),
    }
}

/// The counterpart of [`encrypt_accepted`].
pub async fn encrypt_dialled(socket: Socket) -> io::Result<Socket> {
    match socket {
        Either::Left(plain) => Ok(Either::Right(anonymous::connect(plain).await?.into())),
        Either::Right(_) => Ok(socket),
    }
}

/// Returns the bytes that identify the TLS session; `None` without one.
pub fn binding(socket: &Socket) -> io::Result<Option<Binding>> {
    // RFC 9266, section 2.
    const LABEL: &[u8] = b"EXPORTER-Channel-Binding";
    let (space, context) = (Binding::default(), Some(&[][..]));
    let exported = match socket {
        Either::Left(_) => return Ok(None),
        Either::Right(TlsStream::Client(stream)) => stream
            .get_ref()
            .1
            .export_keying_material(space, LABEL, context),
        Either::Right(TlsStream::Server(stream)) => stream
            .get_ref()
            .1
            .export_keying_material(space, LABEL, context),
    };
    exported.map(Some).map_err(io::Error::other)
}

fn certificates(instance: &Instance) -> io::Result<LinkTls> {
    let identity = instance.tls.current();
    let links = identity.and_then(|identity| identity.links.clone());
    links.ok_or_else(|| {
        io::Error::other("TLS is configured, and there are no certificates with a CA")
    })
}

fn failed(error: &io::Error) -> io::Error {
    let text = format!(
        "TLS handshake failed: {error}; both sides need TLS, and certificates of the same CA"
    );
    io::Error::new(error.kind(), text)
}

/// Accepts a connection from another instance. With `tls-allow-plaintext`, that instance chooses whether it is
/// encrypted. The caller sets the deadline.
pub async fn accept(
    instance: &Instance,
    socket: TcpStream,
    is_encrypted: bool,
) -> io::Result<Socket> {
    socket.set_nodelay(true)?;
    let accepts_both = instance.config.read().tls_allow_plaintext;
    let is_encrypted = if accepts_both {
        opens_with_handshake(&socket).await?
    } else {
        is_encrypted
    };
    if !is_encrypted {
        return Ok(Either::Left(socket));
    }
    let acceptor = TlsAcceptor::from(certificates(instance)?.accept);
    let session = acceptor.accept(socket).await;
    Ok(Either::Right(
        session.map_err(|error| failed(&error))?.into(),
    ))
}

/// Connects to another instance.
pub async fn dial(
    instance: &Instance,
    host: &str,
    port: u16,
    is_encrypted: bool,
) -> io::Result<Socket> {
    let certificates = is_encrypted.then(|| certificates(instance)).transpose()?;
    let socket = connect(instance, host, port).await?;
    let Some(certificates) = certificates else {
        return Ok(Either::Left(socket));
    };
    let session = tandem_client::tls::handshake(certificates.dial, host, socket).await;
    Ok(Either::Right(
        session.map_err(|error| failed(&error))?.into(),
    ))
}

/// Opens a TCP connection. A name in `sync-voters` is looked up in the background, so that no election waits for that.
async fn connect(instance: &Instance, host: &str, port: u16) -> io::Result<TcpStream> {
    let is_listed = instance
        .config
        .read()
        .sync_voters
        .iter()
        .any(|it| it.host == host);
    if !is_listed || host.parse::<IpAddr>().is_ok() {
        return tandem_client::connect((host, port)).await;
    }
    let name = host.to_owned();
    let look_up = async move { Ok(lookup_host((name, 0)).await?.map(|it| it.ip()).collect()) };
    let mut ips = instance.names.resolve(host, look_up).await?;
    // Debian maps the name of a machine to 127.0.1.1, at which its server need not listen.
    if ips.iter().all(IpAddr::is_loopback) {
        ips.extend(bound_at(instance, port));
    }
    let addresses: Vec<SocketAddr> = ips.into_iter().map(|ip| (ip, port).into()).collect();
    tandem_client::connect(&addresses[..]).await
}

/// Returns the addresses at which this instance listens on a port.
fn bound_at(instance: &Instance, port: u16) -> Vec<IpAddr> {
    let config = instance.config.read();
    if port != config.client_port() && port != config.link_port() {
        return Vec::new();
    }
    config.bind.iter().map(|it| it.ip).collect()
}
