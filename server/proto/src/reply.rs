//! Writes replies directly into the output buffer of a connection, in RESP2 or RESP3.
//!
//! In RESP2, the RESP3 types are converted as in Redis: map → flat array, set and push → array, double and big number →
//! bulk, boolean → 1 or 0, null → `$-1`.
//!
//! A reply may have a size limit. Excess output is dropped, so that an oversized reply is never built. The caller must
//! then close the connection, as Redis does at its output limit.

use std::fmt;

use crate::number;
use crate::refusal::Refusal;

/// Redis's error for an unknown option or a wrong combination of arguments.
pub const SYNTAX: &str = "ERR syntax error";
/// Redis's error for an argument that has to be an integer.
pub const NOT_INTEGER: &str = "ERR value is not an integer or out of range";

/// The version of RESP that a connection speaks (`HELLO`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Protocol {
    /// The protocol of a new connection.
    #[default]
    Resp2,
    /// After `HELLO 3`.
    Resp3,
}

/// Returns the bytes of the reply that `write` produces.
pub fn encoded(protocol: Protocol, write: impl FnOnce(&mut Reply<'_>)) -> Vec<u8> {
    let mut bytes = Vec::new();
    write(&mut Reply::new(&mut bytes, protocol));
    bytes
}

/// Appends reply values to an output buffer. The methods for aggregates write only the header; the values that are
/// written next are the elements.
#[derive(Debug)]
pub struct Reply<'a> {
    out: &'a mut Vec<u8>,
    protocol: Protocol,
    /// Limit for the length of the buffer. Only byte strings and raw replies are checked against it.
    bytes_max: usize,
    is_cut: bool,
}

impl<'a> Reply<'a> {
    /// Binds an output buffer to a protocol.
    #[inline]
    pub fn new(out: &'a mut Vec<u8>, protocol: Protocol) -> Self {
        Self {
            out,
            protocol,
            bytes_max: usize::MAX,
            is_cut: false,
        }
    }

    /// Bounds the length of the output buffer, earlier replies included.
    #[inline]
    #[must_use]
    pub fn bounded(mut self, bytes_max: usize) -> Self {
        self.bytes_max = bytes_max;
        self
    }

    /// Lets `write` add at most `count` bytes. Returns false, and takes its output back, if that was too little although
    /// the limit of the buffer allows more.
    #[inline]
    pub fn within(&mut self, count: usize, write: impl FnOnce(&mut Self)) -> bool {
        let (start, outer) = (self.out.len(), self.bytes_max);
        let is_narrower = count < self.bytes_left() && !self.is_cut;
        if is_narrower {
            self.bytes_max = start + count;
        }
        write(self);
        self.bytes_max = outer;
        let is_refused = is_narrower && self.is_cut;
        if is_refused {
            self.rewind(start);
        }
        !is_refused
    }

    /// Returns the number of bytes that still fit.
    #[inline]
    pub fn bytes_left(&self) -> usize {
        self.bytes_max.saturating_sub(self.out.len())
    }

    /// Whether output was dropped at the limit, so that the buffer holds an incomplete reply.
    #[inline]
    pub fn is_cut(&self) -> bool {
        self.is_cut
    }

    /// Whether `count` more bytes fit. Marks the reply as cut if they do not.
    #[inline]
    fn has_room(&mut self, count: usize) -> bool {
        self.is_cut |= count > self.bytes_left();
        !self.is_cut
    }

    /// Switches the protocol for the following values, because `HELLO` replies in the protocol that it selects.
    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
    }

    /// Returns the current protocol.
    #[inline]
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Returns the contents of the buffer, including earlier replies.
    #[inline]
    pub fn written(&self) -> &[u8] {
        self.out
    }

    /// Truncates the buffer to `length` bytes.
    pub fn rewind(&mut self, length: usize) {
        self.out.truncate(length);
        self.is_cut = false;
    }

    /// Appends replies that are already encoded.
    #[inline]
    pub fn raw(&mut self, encoded: &[u8]) {
        if self.has_room(encoded.len()) {
            self.out.extend_from_slice(encoded);
        }
    }

    /// Writes `+OK`.
    #[inline]
    pub fn ok(&mut self) {
        self.out.extend_from_slice(b"+OK\r\n");
    }

    /// Writes `+text`, with line breaks replaced by spaces.
    pub fn simple(&mut self, text: &str) {
        self.out.push(b'+');
        self.line(text.as_bytes());
    }

    /// Writes `-text`, with line breaks replaced by spaces. `text` begins with the error code (`ERR`, `WRONGTYPE`,
    /// ...).
    pub fn error(&mut self, text: &str) {
        self.out.push(b'-');
        self.line(text.as_bytes());
    }

    /// Like [`error`](Self::error), but formats the text directly into the buffer.
    pub fn error_display(&mut self, text: impl fmt::Display) {
        use std::io::Write as _;
        self.out.push(b'-');
        let start = self.out.len();
        write!(self.out, "{text}").expect("writing into a Vec cannot fail");
        blank_line_ends(&mut self.out[start..]);
        self.out.extend_from_slice(b"\r\n");
    }

    /// Writes a refusal, with line breaks replaced by spaces.
    pub fn refusal(&mut self, refusal: &Refusal) {
        let [code, space, text] = refusal.parts();
        self.out.push(b'-');
        self.out.extend_from_slice(code.as_bytes());
        self.out.extend_from_slice(space.as_bytes());
        self.line(text.as_bytes());
    }

    /// Writes `+OK`, or the error.
    pub fn ok_or_error(&mut self, result: Result<(), impl fmt::Display>) {
        match result {
            Ok(()) => self.ok(),
            Err(error) => self.error_display(error),
        }
    }

    /// Writes an integer.
    #[inline]
    pub fn integer(&mut self, value: i64) {
        self.head(b':', value);
    }

    /// Writes a byte string.
    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        if !self.has_room(bytes.len()) {
            return;
        }
        self.out.reserve(bytes.len() + 24);
        self.head(b'$', bytes.len() as i64);
        self.out.extend_from_slice(bytes);
        self.out.extend_from_slice(b"\r\n");
    }

    /// Writes an array of byte strings.
    pub fn bulks(&mut self, items: &[impl AsRef<[u8]>]) {
        self.array(items.len());
        for item in items {
            self.bulk(item.as_ref());
        }
    }

    /// Writes an integer as a byte string, as `GET` returns a counter.
    #[inline]
    pub fn bulk_integer(&mut self, value: i64) {
        self.bulk(itoa::Buffer::new().format(value).as_bytes());
    }

    /// Writes a null.
    #[inline]
    pub fn null(&mut self) {
        self.out.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"$-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Writes a null array, as `EXEC` replies after a watched key has changed.
    pub fn null_array(&mut self) {
        self.out.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"*-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Begins an array of `count` values.
    #[inline]
    pub fn array(&mut self, count: usize) {
        self.head(b'*', count as i64);
    }

    /// Begins a map of `count` pairs: twice as many values follow.
    #[inline]
    pub fn map(&mut self, count: usize) {
        match self.protocol {
            Protocol::Resp2 => self.head(b'*', count as i64 * 2),
            Protocol::Resp3 => self.head(b'%', count as i64),
        }
    }

    /// Begins a set of `count` values.
    pub fn set(&mut self, count: usize) {
        self.resp3_or_array(b'~', count);
    }

    /// Begins an out-of-band message of `count` values.
    pub fn push(&mut self, count: usize) {
        self.resp3_or_array(b'>', count);
    }

    /// Writes a float with the fewest digits that identify it.
    pub fn double(&mut self, value: f64) {
        let text = number::shortest(value);
        match self.protocol {
            Protocol::Resp2 => self.bulk(text.as_bytes()),
            Protocol::Resp3 => {
                self.out.push(b',');
                self.line(text.as_bytes());
            }
        }
    }

    /// Writes a boolean.
    pub fn boolean(&mut self, value: bool) {
        self.out.extend_from_slice(match (self.protocol, value) {
            (Protocol::Resp2, true) => b":1\r\n",
            (Protocol::Resp2, false) => b":0\r\n",
            (Protocol::Resp3, true) => b"#t\r\n",
            (Protocol::Resp3, false) => b"#f\r\n",
        });
    }

    /// Writes an integer of any size, given by its decimal digits.
    pub fn big_number(&mut self, digits: &str) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(digits.as_bytes()),
            Protocol::Resp3 => {
                self.out.push(b'(');
                self.line(digits.as_bytes());
            }
        }
    }

    /// Writes human-readable text, as `INFO` does. `format` is `txt` or `mkd`.
    pub fn verbatim(&mut self, format: [u8; 3], text: &[u8]) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => {
                self.head(b'=', text.len() as i64 + 4);
                self.out.extend_from_slice(&format);
                self.out.push(b':');
                self.out.extend_from_slice(text);
                self.out.extend_from_slice(b"\r\n");
            }
        }
    }

    fn resp3_or_array(&mut self, kind: u8, count: usize) {
        match self.protocol {
            Protocol::Resp2 => self.head(b'*', count as i64),
            Protocol::Resp3 => self.head(kind, count as i64),
        }
    }

    #[inline]
    fn head(&mut self, kind: u8, number: i64) {
        let digit = |number: i64| b'0' + number as u8;
        match number {
            0..10 => self
                .out
                .extend_from_slice(&[kind, digit(number), b'\r', b'\n']),
            10..100 => self.out.extend_from_slice(&[
                kind,
                digit(number / 10),
                digit(number % 10),
                b'\r',
                b'\n',
            ]),
            _ => self.long_head(kind, number),
        }
    }

    fn long_head(&mut self, kind: u8, number: i64) {
        let mut digits = itoa::Buffer::new();
        let digits = digits.format(number);
        self.out.push(kind);
        self.out.extend_from_slice(digits.as_bytes());
        self.out.extend_from_slice(b"\r\n");
    }

    fn line(&mut self, text: &[u8]) {
        let start = self.out.len();
        self.out.extend_from_slice(text);
        blank_line_ends(&mut self.out[start..]);
        self.out.extend_from_slice(b"\r\n");
    }
}

/// Replaces CR and LF by spaces, as Redis does, because they would end the line.
fn blank_line_ends(text: &mut [u8]) {
    for byte in text {
        if matches!(byte, b'\r' | b'\n') {
            *byte = b' ';
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn both(write: impl Fn(&mut Reply<'_>)) -> (String, String) {
        let one = |protocol| {
            let mut out = Vec::new();
            write(&mut Reply::new(&mut out, protocol));
            String::from_utf8(out).unwrap()
        };
        (one(Protocol::Resp2), one(Protocol::Resp3))
    }

    #[track_caller]
    fn assert_both(write: impl Fn(&mut Reply<'_>), resp2: &str, resp3: &str) {
        assert_eq!(both(write), (resp2.to_owned(), resp3.to_owned()));
    }

    #[test]
    fn basic_types_are_equal_in_both_protocols() {
        let same = |write: &dyn Fn(&mut Reply<'_>), bytes: &str| assert_both(write, bytes, bytes);
        same(&|r| r.ok(), "+OK\r\n");
        same(&|r| r.simple("QUEUED"), "+QUEUED\r\n");
        same(&|r| r.error("ERR a\r\nb"), "-ERR a  b\r\n");
        same(
            &|r| r.error_display(format_args!("ERR {}\n{}", 1, 2)),
            "-ERR 1 2\r\n",
        );
        same(&|r| r.integer(0), ":0\r\n");
        same(&|r| r.integer(9), ":9\r\n");
        same(&|r| r.integer(10), ":10\r\n");
        same(&|r| r.integer(-1), ":-1\r\n");
        same(&|r| r.integer(i64::MIN), ":-9223372036854775808\r\n");
        same(&|r| r.bulk(b""), "$0\r\n\r\n");
        same(&|r| r.bulk(b"hello\r\nworld"), "$12\r\nhello\r\nworld\r\n");
        same(&|r| r.bulk_integer(-12), "$3\r\n-12\r\n");
        same(&|r| r.array(0), "*0\r\n");
        same(&|r| r.array(1000), "*1000\r\n");
    }

    #[test]
    fn resp3_types_are_converted_to_resp2_as_in_redis() {
        let nulls = |r: &mut Reply<'_>| {
            r.null();
            r.null_array();
        };
        assert_both(nulls, "$-1\r\n*-1\r\n", "_\r\n_\r\n");
        assert_both(|r| r.map(3), "*6\r\n", "%3\r\n");
        assert_both(|r| r.set(2), "*2\r\n", "~2\r\n");
        assert_both(|r| r.push(3), "*3\r\n", ">3\r\n");
        assert_both(|r| r.double(3.1), "$3\r\n3.1\r\n", ",3.1\r\n");
        assert_both(|r| r.double(f64::INFINITY), "$3\r\ninf\r\n", ",inf\r\n");
        assert_both(|r| r.double(f64::NAN), "$3\r\nnan\r\n", ",nan\r\n");
        assert_both(|r| r.boolean(true), ":1\r\n", "#t\r\n");
        assert_both(|r| r.boolean(false), ":0\r\n", "#f\r\n");
        assert_both(|r| r.big_number("123"), "$3\r\n123\r\n", "(123\r\n");
        assert_both(
            |r| r.verbatim(*b"txt", b"a\nb"),
            "$3\r\na\nb\r\n",
            "=7\r\ntxt:a\nb\r\n",
        );
    }

    #[test]
    fn output_beyond_a_narrower_limit_is_taken_back() {
        let mut out = Vec::new();
        let mut reply = Reply::new(&mut out, Protocol::Resp2).bounded(100);
        assert!(reply.within(20, |it| it.bulk(b"short")));
        assert!(!reply.within(20, |it| it.bulk(&[b'x'; 30])));
        assert_eq!(reply.written(), b"$5\r\nshort\r\n");
        assert!(reply.within(500, |it| it.bulk(&[b'x'; 200])) && reply.is_cut());
    }

    #[test]
    fn a_bounded_reply_is_cut_at_its_limit() {
        let mut out = b"+OK\r\n".to_vec();
        let mut reply = Reply::new(&mut out, Protocol::Resp2).bounded(1000);
        let before = reply.written().len();
        reply.array(1_000_000);
        for _ in 0..1_000_000 {
            reply.bulk(&[b'x'; 100]);
        }
        assert!(reply.is_cut());
        assert!(reply.written().len() < 1100);
        reply.raw(b"+late\r\n");
        assert!(!reply.written().ends_with(b"+late\r\n"));
        reply.rewind(before);
        reply.error("ERR whole again");
        assert!(!reply.is_cut());
        assert_eq!(out, b"+OK\r\n-ERR whole again\r\n");
    }

    #[test]
    fn a_rewound_reply_leaves_the_earlier_ones() {
        let mut out = b"+OK\r\n".to_vec();
        let mut reply = Reply::new(&mut out, Protocol::Resp2);
        let before = reply.written().len();
        reply.array(3);
        reply.rewind(before);
        reply.null();
        assert_eq!(out, b"+OK\r\n$-1\r\n");
    }

    #[test]
    fn a_refusal_has_the_bytes_of_its_line() {
        for (refusal, line) in [
            (Refusal::SYNTAX, SYNTAX),
            (Refusal::NOT_INTEGER, NOT_INTEGER),
            (Refusal::err("a\r\nb"), "ERR a  b"),
            (Refusal::parse("no code"), "no code"),
        ] {
            let written = encoded(Protocol::Resp2, |reply| reply.refusal(&refusal));
            assert_eq!(written, format!("-{line}\r\n").as_bytes());
            assert_eq!(refusal.to_resp(), written);
        }
    }
}
