//! TLS tunnels for a story's plain-text clients.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context as _, Result};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::access::Cluster;
use crate::authority::{Authority, HOST};

/// Loopback ports that forward to TLS ports.
pub struct Tunnels {
    cluster: &'static Cluster,
    connector: TlsConnector,
    ports: RefCell<BTreeMap<SocketAddr, u16>>,
    shown: Shown,
}

/// The certificate that each server showed last.
type Shown = Arc<Mutex<BTreeMap<SocketAddr, Vec<u8>>>>;

impl std::fmt::Debug for Tunnels {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tunnels")
            .field("ports", &self.ports)
            .finish_non_exhaustive()
    }
}

impl Tunnels {
    /// Returns tunnels for clients that trust the authority and have no certificate.
    pub fn new(authority: &Authority, cluster: &'static Cluster) -> Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add(authority.certificate.der().clone())?;
        #[expect(deprecated, reason = "see `tandem_client::tls::provider`")]
        let provider = tokio_rustls::rustls::crypto::ring::default_provider();
        let config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Self {
            cluster,
            connector: TlsConnector::from(Arc::new(config)),
            ports: RefCell::default(),
            shown: Arc::default(),
        })
    }

    /// Returns the loopback port that forwards to a server.
    pub fn port_to(&self, server: SocketAddr) -> Result<u16> {
        if let Some(port) = self.ports.borrow().get(&server) {
            return Ok(*port);
        }
        let (connector, shown) = (self.connector.clone(), Arc::clone(&self.shown));
        let port = self.cluster.run(async move {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
            let port = listener.local_addr()?.port();
            tokio::spawn(async move {
                while let Ok((client, _)) = listener.accept().await {
                    let (connector, shown) = (connector.clone(), Arc::clone(&shown));
                    // On an error, the client sees its connection close.
                    tokio::spawn(async move { forward(client, server, connector, &shown).await });
                }
            });
            anyhow::Ok(port)
        })?;
        self.ports.borrow_mut().insert(server, port);
        Ok(port)
    }

    /// Returns the certificate that a server showed to the latest client.
    pub fn shown_by(&self, server: SocketAddr) -> Option<Vec<u8>> {
        let shown = self.shown.lock().unwrap_or_else(PoisonError::into_inner);
        shown.get(&server).cloned()
    }
}

async fn forward(
    mut client: TcpStream,
    server: SocketAddr,
    connector: TlsConnector,
    shown: &Shown,
) -> Result<()> {
    let stream = TcpStream::connect(server).await?;
    stream.set_nodelay(true)?;
    client.set_nodelay(true)?;
    let mut encrypted = connector.connect(HOST.try_into()?, stream).await?;
    let certificates = encrypted.get_ref().1.peer_certificates();
    let certificate = certificates.and_then(<[_]>::first);
    let certificate = certificate.context("the server has no certificate")?;
    shown
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .insert(server, certificate.to_vec());
    copy_bidirectional(&mut client, &mut encrypted).await?;
    Ok(())
}
