//! HTTP on loopback: a client, a stand-in for a store or an API server, and a proxy.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tungstenite::handshake::derive_accept_key;
use tungstenite::protocol::Role;
use tungstenite::{Message, WebSocket};

/// The first byte of a forwarded port's messages that carry data.
const DATA_CHANNEL: u8 = 0;

/// Requests a path, and returns the whole response with its status line.
pub fn get(port: u16, path: &str) -> Result<String> {
    let mut socket = TcpStream::connect(("127.0.0.1", port))?;
    socket.set_read_timeout(Some(Duration::from_secs(30)))?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    socket.write_all(request.as_bytes())?;
    let mut response = String::new();
    socket.read_to_string(&mut response)?;
    Ok(response)
}

/// A request, and the connection that it came on. Dropping it closes the connection.
#[derive(Debug)]
pub struct Request {
    /// Its method.
    pub method: String,
    /// Path and query, or the address in a `CONNECT`.
    pub target: String,
    /// Its header lines.
    pub headers: Vec<String>,
    /// Its body.
    pub body: Vec<u8>,
    stream: TcpStream,
}

impl Request {
    fn read(stream: TcpStream) -> Result<Self> {
        let mut reader = BufReader::new(stream);
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let mut lines = lines.take_while(|line| !line.is_empty());
        let first = lines.next().context("no request")?;
        let headers: Vec<String> = lines.collect();
        let length = headers.iter().find_map(|line| {
            let line = line.to_lowercase();
            line.strip_prefix("content-length: ")?.parse().ok()
        });
        let mut body = vec![0; length.unwrap_or(0)];
        reader.read_exact(&mut body)?;
        let mut words = first.split(' ').map(String::from);
        Ok(Self {
            method: words.next().context("no method")?,
            target: words.next().context("no target")?,
            headers,
            body,
            stream: reader.into_inner(),
        })
    }

    /// Sends a response.
    pub fn answer(self, status: u16, body: &[u8]) -> Result<()> {
        self.answer_partly(status, body, body.len())
    }

    /// Sends a response that breaks off after `sent` bytes of its body.
    pub fn answer_partly(mut self, status: u16, body: &[u8], sent: usize) -> Result<()> {
        let head = format!(
            "HTTP/1.1 {status} -\r\nContent-Length: {}\r\nConnection: close\r\nETag: \"1\"\r\n\
             Last-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\r\n",
            body.len()
        );
        Ok(self
            .stream
            .write_all(&[head.as_bytes(), &body[..sent]].concat())?)
    }

    /// Accepts a `CONNECT`, and relays it to `server`, whichever address it names.
    pub fn tunnel(mut self, server: SocketAddr) -> Result<()> {
        let server = TcpStream::connect(server)?;
        self.stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        let relay = |mut from: &TcpStream, mut to: &TcpStream| {
            std::io::copy(&mut from, &mut to).ok();
            to.shutdown(Shutdown::Both).ok();
        };
        std::thread::scope(|scope| {
            scope.spawn(|| relay(&server, &self.stream));
            relay(&self.stream, &server);
        });
        Ok(())
    }

    /// Accepts a request to forward a pod's port as an API server does, and relays it to `server`.
    pub fn forward_port(mut self, server: SocketAddr) -> Result<()> {
        let (_, port) = self.target.split_once("ports=").context("no port")?;
        let port: u16 = port.parse()?;
        let mut headers = self.headers.iter();
        let key = headers.find_map(|line| line.strip_prefix("sec-websocket-key: "));
        let accept = derive_accept_key(key.context("no key")?.as_bytes());
        let server = TcpStream::connect(server)?;
        write!(
            self.stream,
            "HTTP/1.1 101 -\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
             Sec-WebSocket-Accept: {accept}\r\nSec-WebSocket-Protocol: v4.channel.k8s.io\r\n\r\n"
        )?;
        std::thread::scope(|scope| {
            scope.spawn(|| forward_replies(&server, &self.stream, port));
            forward_requests(&self.stream, &server).ok();
            server.shutdown(Shutdown::Both).ok();
        });
        Ok(())
    }
}

fn forward_requests(client: &TcpStream, mut server: &TcpStream) -> Result<()> {
    let mut client = WebSocket::from_raw_socket(client, Role::Server, None);
    while let Message::Binary(bytes) = client.read()? {
        server.write_all(bytes.strip_prefix(&[DATA_CHANNEL]).context("no data")?)?;
    }
    Ok(())
}

fn forward_replies(mut server: &TcpStream, client: &TcpStream, port: u16) -> Result<()> {
    let mut client = WebSocket::from_raw_socket(client, Role::Server, None);
    let message = |bytes: &[u8]| Message::binary([[DATA_CHANNEL].as_slice(), bytes].concat());
    client.send(message(&port.to_le_bytes()))?;
    let mut buffer = [0; 4096];
    loop {
        match server.read(&mut buffer)? {
            0 => return Ok(()),
            length => client.send(message(&buffer[..length]))?,
        }
    }
}

/// Serves requests on a free port until the test program ends.
pub fn serve(handle: impl Fn(Request) -> Result<()> + Send + Sync + 'static) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let (address, handle) = (listener.local_addr()?, Arc::new(handle));
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let handle = Arc::clone(&handle);
            std::thread::spawn(move || Request::read(stream).and_then(&*handle));
        }
    });
    Ok(address)
}
