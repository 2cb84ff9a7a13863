//! TLS: clients, links, and certificates that are replaced.

use super::monitor::get;
use super::support::{
    Client, Site, TIMEOUT, converged, free_port, star_on, until, wait_for_replica,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use std::io::{self, Read};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use tandem_config::LINK_PORT_OFFSET;
use tandem_support::authority::{Authority, HOST};
use tandem_support::client;
use tandem_support::proxy::Proxy;
use tempfile::TempDir;

/// A certificate authority, and the files of the certificates that it has signed.
pub(crate) struct Certificates {
    directory: TempDir,
    authority: Authority,
}

impl Certificates {
    pub(crate) fn new() -> Self {
        let directory = TempDir::new().expect("a directory");
        let authority = Authority::new().expect("an authority");
        let certificate = authority.certificate.pem();
        std::fs::write(directory.path().join("ca.crt"), certificate).expect("writes");
        Self {
            directory,
            authority,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    /// Signs a certificate for `name`, replacing any existing one.
    pub(crate) fn sign(&self, name: &str) {
        let issued = self.authority.issue(HOST).expect("signs");
        let write = |ending: &str, text: String| {
            let path = self.path(&format!("{name}.{ending}"));
            std::fs::write(path, text).expect("writes");
        };
        write("key", issued.key);
        write("crt", issued.certificate);
    }

    /// Returns the configuration of a server that presents the certificate of this name.
    pub(crate) fn configuration(&self, name: &str) -> Vec<String> {
        let files = [
            ("--tls-cert-file", format!("{name}.crt")),
            ("--tls-key-file", format!("{name}.key")),
            ("--tls-ca-cert-file", "ca.crt".to_owned()),
        ];
        let files = files
            .into_iter()
            .flat_map(|(key, file)| [key.to_owned(), self.text(&file)]);
        files.collect()
    }

    /// Connects as a client that trusts the authority. With a `name`, it presents that certificate.
    pub(crate) fn connect(&self, port: u16, name: Option<&str>) -> Encrypted {
        let chain = |file: &Path| -> Vec<_> {
            let found = CertificateDer::pem_file_iter(file).expect("a file");
            found.map(|one| one.expect("a certificate")).collect()
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(chain(&self.path("ca.crt")));
        #[expect(deprecated, reason = "see `tandem_client::tls::provider`")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_root_certificates(roots);
        let config = match name {
            None => builder.with_no_client_auth(),
            Some(name) => {
                let key = PrivateKeyDer::from_pem_file(self.path(&format!("{name}.key")));
                builder
                    .with_client_auth_cert(
                        chain(&self.path(&format!("{name}.crt"))),
                        key.expect("a key"),
                    )
                    .expect("a certificate")
            }
        };
        let host = HOST.try_into().expect("a name");
        let session = ClientConnection::new(Arc::new(config), host).expect("a session");
        let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("connects");
        socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        Encrypted(client::Client::over(StreamOwned::new(session, socket)))
    }
}

/// A client under TLS.
pub(crate) struct Encrypted(client::Client<StreamOwned<ClientConnection, TcpStream>>);

impl Encrypted {
    pub(crate) fn call(&mut self, args: &[&[u8]]) -> io::Result<Vec<u8>> {
        self.0.call_bytes(args)
    }

    /// Returns the certificate that the server presented.
    fn shown(&self) -> Vec<u8> {
        let shown = self
            .0
            .stream()
            .conn
            .peer_certificates()
            .expect("a certificate");
        shown[0].to_vec()
    }
}

fn start(certificates: &Certificates, words: &[&str]) -> (Site, u16) {
    let port = free_port();
    let mut site = Site::prepare(words);
    let configuration = certificates.configuration("server");
    let words: Vec<&str> = configuration.iter().map(String::as_str).collect();
    site.configure(&words);
    site.configure(&["--tls-port", &port.to_string()]);
    site.begin();
    (site, port)
}

#[test]
fn clients_use_tls_and_present_a_certificate_when_required() {
    let certificates = Certificates::new();
    certificates.sign("server");
    certificates.sign("client");
    let (site, port) = start(&certificates, &[]);

    let mut client = certificates.connect(port, Some("client"));
    assert_eq!(client.call(&[b"PING"]).expect("a reply"), b"+PONG\r\n");
    // The value exceeds every buffer on the path, in both directions.
    let value = vec![b'x'; 20 << 20];
    assert_eq!(
        client.call(&[b"SET", b"k", &value]).expect("a reply"),
        b"+OK\r\n"
    );
    let reply = client.call(&[b"GET", b"k"]).expect("a reply");
    assert!(reply.windows(8).any(|part| part == b"xxxxxxxx") && reply.len() > value.len());
    // Both ports show the same data.
    assert_eq!(site.client().integer(&["STRLEN", "k"]), 20 << 20);

    assert!(certificates.connect(port, None).call(&[b"PING"]).is_err());
    let mut stranger = Client::connect(port);
    stranger.ask(&["PING"]);
    let mut answer = Vec::new();
    drop(stranger.socket().read_to_end(&mut answer));
    assert!(!answer.starts_with(b"+PONG"), "no reply in clear");

    site.client()
        .ok(&["CONFIG", "SET", "tls-auth-clients", "optional"]);
    let mut client = certificates.connect(port, None);
    assert_eq!(client.call(&[b"PING"]).expect("a reply"), b"+PONG\r\n");
    // A client that disconnects leaves nothing behind.
    drop(client);
    site.client()
        .wait_for_info("clients", "connected_clients", "2");
}

#[test]
fn the_sentinel_port_uses_tls_if_clients_have_no_other_port() {
    let certificates = Certificates::new();
    certificates.sign("server");
    let sentinel = free_port();
    let words = ["--port", "0", "--sentinel-port", &sentinel.to_string()];
    let (_site, port) = start(&certificates, &words);
    let question: [&[u8]; 3] = [b"SENTINEL", b"get-master-addr-by-name", b"mymaster"];
    let reply = certificates
        .connect(sentinel, Some("server"))
        .call(&question);
    assert!(reply.unwrap().ends_with(format!("\n{port}\r\n").as_bytes()));
    assert!(
        certificates
            .connect(sentinel, None)
            .call(&question)
            .is_err()
    );
}

#[test]
fn one_port_serves_and_counts_plaintext_clients_while_they_are_allowed() {
    let certificates = Certificates::new();
    certificates.sign("server");
    let sentinel = free_port();
    let metrics = free_port();
    let words = format!(
        "--port 0 --tls-allow-plaintext yes --sentinel-port {sentinel} --metrics-port {metrics}"
    );
    let (_site, port) = start(&certificates, &words.split(' ').collect::<Vec<_>>());
    let shows = |sample: &str| get(metrics, "/metrics").1.lines().any(|it| it == sample);
    // The test certificates end in the year 4096.
    assert!(shows(
        "tandem_certificate_expiry_timestamp_seconds 67090118400"
    ));

    let clients = [port, sentinel].map(|port| {
        let reply = certificates.connect(port, Some("server")).call(&[b"PING"]);
        assert_eq!(reply.unwrap(), b"+PONG\r\n");
        let mut client = Client::connect(port);
        assert_eq!(client.text(&["PING"]), "PONG");
        client
    });
    assert!(shows("tandem_plaintext_clients 2"));
    drop(clients);
    until("both have left", || shows("tandem_plaintext_clients 0"));
    assert!(shows("tandem_plaintext_connections_total 2"));

    Client::connect(port).ok(&["CONFIG", "SET", "tls-allow-plaintext", "no"]);
    for port in [port, sentinel] {
        let mut stranger = Client::connect(port);
        stranger.ask(&["PING"]);
        let mut answer = Vec::new();
        drop(stranger.socket().read_to_end(&mut answer));
        assert!(!answer.starts_with(b"+PONG"), "no reply in clear");
    }
}

#[test]
fn a_source_that_allows_plaintext_serves_both_kinds_of_link() {
    let certificates = Certificates::new();
    certificates.sign("server");
    let (primary, _) = start(
        &certificates,
        &["--server-id", "1", "--tls-allow-plaintext", "yes"],
    );
    primary.client().ok(&["SET", "k", "v"]);
    for (own, other) in [("no", "yes"), ("yes", "no")] {
        primary
            .client()
            .ok(&["CONFIG", "SET", "tls-replication", own]);
        let (replica, _) = start(
            &certificates,
            &["--server-id", "0", "--tls-replication", other],
        );
        replica
            .client()
            .ok(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
        wait_for_replica(&primary, &replica);
        converged(&primary, &replica);
    }
}

#[test]
fn certificates_are_replaced_while_the_server_runs() {
    let certificates = Certificates::new();
    certificates.sign("server");
    let (site, port) = start(&certificates, &["--tls-auth-clients", "no"]);
    let shown = || {
        let mut client = certificates.connect(port, None);
        client.call(&[b"PING"]).expect("a reply");
        client.shown()
    };
    let before = shown();
    certificates.sign("server");
    until("the new certificate is shown", || shown() != before);

    // An invalid setting changes nothing.
    let now = shown();
    std::fs::write(certificates.path("wrong"), "no certificate").expect("writes");
    site.client().fails_saying(
        &[
            "CONFIG",
            "SET",
            "tls-cert-file",
            &certificates.text("wrong"),
        ],
        "holds no certificate in PEM format",
    );
    assert_eq!(shown(), now);
    let held = site.client().call(&["CONFIG", "GET", "tls-cert-file"]);
    let held = held.as_elements().expect("key and value")[1].as_str();
    assert_eq!(held, Some(certificates.text("server.crt").as_str()));
}

#[test]
fn a_hub_relays_while_the_link_secret_and_the_certificates_change() {
    let certificates = Certificates::new();
    certificates.sign("old");
    certificates.sign("new");
    let files = certificates.configuration("old");
    let mut words: Vec<&str> = files.iter().map(String::as_str).collect();
    words.extend(["--tls-replication", "yes", "--link-secret", "hidden-old"]);
    let mut sites = star_on(&words, Default::default());
    let exchange = |sites: &[Site; 3]| {
        let before = sites[1].client().integer(&["INCR", "n"]);
        sites[2].client().integer(&["INCR", "n"]);
        for site in sites {
            site.client().wait_for_value("n", &(before + 1).to_string());
        }
        let links = sites.iter().flat_map(|site| site.status().links);
        links.map(|link| link.partial_resyncs).collect::<Vec<_>>()
    };
    let handshakes = exchange(&sites);
    let (certificate, key) = (certificates.text("new.crt"), certificates.text("new.key"));
    let changes: [&[&str]; 3] = [
        &[
            "link-secret",
            "hidden-new",
            "link-secret-previous",
            "hidden-old",
        ],
        &["tls-cert-file", &certificate, "tls-key-file", &key],
        &["link-secret-previous", ""],
    ];
    for change in changes {
        for site in &sites {
            site.client().ok(&[&["CONFIG", "SET"], change].concat());
            assert_eq!(exchange(&sites), handshakes, "a link was cut by {change:?}");
        }
    }
    for shown in [["INFO", "everything"], ["TANDEM", "STATUS"]] {
        assert!(!sites[0].client().text(&shown).contains("hidden"));
    }
    sites[0].restart();
    sites[0]
        .client()
        .ok(&["CONFIG", "SET", "link-secret", "hidden-new"]);
    exchange(&sites);
}

/// Forwards connections, and records their traffic.
pub(crate) fn listen_in(from: u16, to: u16) -> (Proxy, Arc<Mutex<Vec<u8>>>) {
    let passed = Arc::new(Mutex::new(Vec::new()));
    let kept = Arc::clone(&passed);
    let proxy = Proxy::between(from, to).expect("listens");
    proxy.observe(move |chunk, _| kept.lock().expect("whole").extend_from_slice(chunk));
    (proxy, passed)
}

#[test]
fn links_are_encrypted() {
    const SECRET: &str = "kept-from-those-who-listen";
    let certificates = Certificates::new();
    certificates.sign("server");
    let replicates = |encrypted: &str| {
        let mut sites = ["1", "0"].map(|id| {
            let words = [
                "--server-id",
                id,
                "--tls-replication",
                encrypted,
                "--masterauth",
                SECRET,
            ];
            let mut site = Site::prepare(&words);
            let files = certificates.configuration("server");
            site.configure(&files.iter().map(String::as_str).collect::<Vec<_>>());
            site.begin();
            site
        });
        let proxy = free_port();
        let (_listening, passed) =
            listen_in(proxy + LINK_PORT_OFFSET, sites[0].port + LINK_PORT_OFFSET);
        sites[0].client().ok(&["SET", "before", SECRET]);
        let [primary, replica] = &mut sites;
        replica
            .client()
            .ok(&["REPLICAOF", "127.0.0.1", &proxy.to_string()]);
        wait_for_replica(primary, replica);
        primary.client().ok(&["SET", "after", SECRET]);
        converged(primary, replica);
        let passed = passed.lock().expect("whole");
        assert!(passed.len() > SECRET.len());
        passed
            .windows(SECRET.len())
            .any(|part| part == SECRET.as_bytes())
    };
    assert!(replicates("no"), "the test sees what is sent in clear");
    assert!(!replicates("yes"));
}

#[test]
fn traffic_between_clusters_is_encrypted() {
    const VALUE: &str = "kept-from/those:who.listen";
    let (key, port, proxy) = ("5e".repeat(32), free_port(), free_port());
    let (_listening, passed) = listen_in(proxy, port);
    let east = Site::start(&["--server-id", "1"]);
    let west = Site::start(&["--server-id", "2", "--duplication-port", &port.to_string()]);
    let dial = ["DIAL", "127.0.0.1", &proxy.to_string()];
    for (site, own, other, dial) in [
        (&east, "east", "west", &dial[..]),
        (&west, "west", "east", &[]),
    ] {
        let mut client = site.client();
        client.ok(&["DUP", "CLUSTER", own]);
        client.ok(&[&["DUP", "REMOTE", other, "KEY", &key], dial].concat());
        client.integer(&["DUP", "ADD", "0", other]);
        assert!(!client.text(&["TANDEM", "STATUS"]).contains(&key));
    }
    east.client().ok(&["SET", "k", VALUE]);
    west.client().wait_for_value("k", VALUE);
    let passed = String::from_utf8_lossy(&passed.lock().expect("whole")).into_owned();
    assert!(passed.contains("east"), "the test sees the server name");
    assert!(!passed.contains(VALUE) && !passed.contains(&key) && !passed.contains("summaries"));
}
