//! Clients that speak plain RESP.

use super::{TIMEOUT, until};
use std::io::ErrorKind::{ConnectionReset, UnexpectedEof};
use std::io::Write as _;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use tandem_proto::value::{Value, encode_command};
use tandem_support::client;

/// A client connection whose methods fail the test on any error.
pub(crate) struct Client(client::Client);

impl Client {
    pub(crate) fn connect(port: u16) -> Self {
        Self::over(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("connects"))
    }

    /// Connects, and logs in as the default user.
    pub(crate) fn log_in(port: u16, password: &str) -> Self {
        let mut client = Self::connect(port);
        client.ok(&["AUTH", password]);
        client
    }

    /// Waits for a connection from a server.
    pub(crate) fn accept(listener: &TcpListener) -> Self {
        listener.set_nonblocking(true).expect("nonblocking");
        let mut socket = None;
        until("the server connects", || {
            socket = listener.accept().ok();
            socket.is_some()
        });
        Self::over(socket.expect("a socket").0)
    }

    pub(crate) fn over(socket: TcpStream) -> Self {
        socket.set_nodelay(true).expect("nodelay");
        socket
            .set_read_timeout(Some(TIMEOUT))
            .expect("a read timeout");
        Self(client::Client::over(socket))
    }

    pub(crate) fn socket(&self) -> &TcpStream {
        self.0.stream()
    }

    /// Sends bytes as they are.
    pub(crate) fn send(&mut self, bytes: &[u8]) {
        self.socket().write_all(bytes).expect("sends");
    }

    /// Sends a command without waiting.
    pub(crate) fn ask<A: AsRef<[u8]>>(&mut self, args: &[A]) {
        self.send(&encode_command(args));
    }

    /// The next reply.
    pub(crate) fn reply(&mut self) -> Value {
        self.next_reply().expect("a reply before the end")
    }

    /// Sends a command, and fails if the server has closed the connection.
    pub(crate) fn try_ask_line(&mut self, line: &str) -> std::io::Result<()> {
        self.0.queue(line.split(' ').collect::<Vec<_>>());
        self.0.flush()
    }

    /// Returns the next reply, or `None` if the server has closed the connection.
    pub(crate) fn next_reply(&mut self) -> Option<Value> {
        match self.0.read() {
            Ok(value) => Some(value),
            Err(error) if matches!(error.kind(), UnexpectedEof | ConnectionReset) => None,
            Err(error) => panic!("no reply: {error}"),
        }
    }

    /// Returns the next reply as it was sent.
    pub(crate) fn reply_bytes(&mut self) -> Vec<u8> {
        self.0.read_bytes().expect("a reply")
    }

    /// Returns the reply to a command as it was sent.
    pub(crate) fn call_bytes<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Vec<u8> {
        self.ask(args);
        self.reply_bytes()
    }

    /// Whether the server has already closed the connection.
    pub(crate) fn is_closed(&self) -> bool {
        self.socket().set_nonblocking(true).expect("nonblocking");
        let looked = self.socket().peek(&mut [0]);
        self.socket().set_nonblocking(false).expect("blocking");
        matches!(looked, Ok(0))
    }

    /// A command's reply.
    pub(crate) fn call<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Value {
        self.ask(args);
        self.reply()
    }

    /// Returns the reply to a command as text. Panics on an error reply.
    #[track_caller]
    pub(crate) fn text<A: AsRef<[u8]>>(&mut self, args: &[A]) -> String {
        let value = self.call(args);
        match value.as_str() {
            Some(text) => text.to_owned(),
            None => panic!("not a text: {value:?}"),
        }
    }

    #[track_caller]
    pub(crate) fn integer<A: AsRef<[u8]>>(&mut self, args: &[A]) -> i64 {
        let value = self.call(args);
        value
            .as_integer()
            .unwrap_or_else(|| panic!("not an integer: {value:?}"))
    }

    #[track_caller]
    pub(crate) fn error<A: AsRef<[u8]>>(&mut self, args: &[A]) -> String {
        let value = self.call(args);
        match value {
            Value::Error(text) => text,
            other => panic!("not an error: {other:?}"),
        }
    }

    /// Asserts that a command fails with an error that starts with `prefix`.
    #[track_caller]
    pub(crate) fn fails_with<A: AsRef<[u8]>>(&mut self, args: &[A], prefix: &str) {
        assert_error(&self.call(args), prefix);
    }

    /// Asserts that a command fails with an error that contains `part`.
    #[track_caller]
    pub(crate) fn fails_saying<A: AsRef<[u8]>>(&mut self, args: &[A], part: &str) {
        let error = self.error(args);
        assert!(error.contains(part), "`{part}` is not in: {error}");
    }

    #[track_caller]
    pub(crate) fn ok<A: AsRef<[u8]>>(&mut self, args: &[A]) {
        assert_eq!(self.call(args), simple("OK"));
    }

    /// Sends a command whose words are separated by spaces, without waiting.
    pub(crate) fn ask_line(&mut self, line: &str) {
        self.ask(&line.split_whitespace().collect::<Vec<_>>());
    }

    /// Returns the reply to a command whose words are separated by spaces.
    pub(crate) fn call_line(&mut self, line: &str) -> Value {
        self.ask_line(line);
        self.reply()
    }

    /// Runs a command whose words are separated by spaces, and returns the next message as text.
    pub(crate) fn line(&mut self, line: &str) -> String {
        flatten(&self.call_line(line))
    }

    /// Returns the next message as text, such as `[invalidate [k]]`.
    pub(crate) fn next_line(&mut self) -> String {
        flatten(&self.reply())
    }

    /// Runs commands and compares their replies.
    #[track_caller]
    pub(crate) fn expect(&mut self, exchanges: &[(&str, &str)]) {
        for (line, expected) in exchanges {
            assert_eq!(self.line(line), *expected, "{line}");
        }
    }

    /// One field of INFO.
    pub(crate) fn info(&mut self, section: &str, field: &str) -> Option<String> {
        let text = self.text(&["INFO", section]);
        let wanted = format!("{field}:");
        text.lines()
            .find_map(|line| line.strip_prefix(&wanted).map(ToOwned::to_owned))
    }

    /// Waits until a field of INFO has this value.
    pub(crate) fn wait_for_info(&mut self, section: &str, field: &str, value: &str) {
        until(&format!("{field} is {value}"), || {
            self.info(section, field).as_deref() == Some(value)
        });
    }

    /// Waits until a key has this string.
    pub(crate) fn wait_for_value(&mut self, key: &str, value: &str) {
        until(&format!("{key} is {value}"), || {
            self.call(&["GET", key]) == bulk(value)
        });
    }
}

fn flatten(value: &Value) -> String {
    let parts: Vec<String> = match value {
        Value::Array(all) | Value::Set(all) | Value::Push(all) => all.iter().map(flatten).collect(),
        Value::Map(pairs) => pairs
            .iter()
            .flat_map(|(k, v)| [k, v])
            .map(flatten)
            .collect(),
        Value::Null => return "nil".to_owned(),
        Value::Integer(number) => return number.to_string(),
        Value::Error(text) => return text.clone(),
        _ => {
            return value
                .as_str()
                .map_or_else(|| format!("{value:?}"), Into::into);
        }
    };
    format!("[{}]", parts.join(" "))
}

/// Asserts that a reply is an error that starts with `prefix`.
#[track_caller]
pub(crate) fn assert_error(reply: &Value, prefix: &str) {
    let is_expected = reply.as_error().is_some_and(|it| it.starts_with(prefix));
    assert!(is_expected, "not `{prefix}`: {reply:?}");
}

/// A status as a reply.
pub(crate) fn simple(text: &str) -> Value {
    Value::Simple(text.to_owned())
}

/// A byte string as a reply.
pub(crate) fn bulk(text: &str) -> Value {
    Value::Bulk(text.as_bytes().to_vec())
}
