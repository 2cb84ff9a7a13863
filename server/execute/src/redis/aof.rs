//! Reads the commands of an append-only file, without its annotations.

use std::io::{self, Read};
use tandem_proto::resp::{Args, Limits, Parsed, parse_command};

const READ_BYTES: usize = 256 << 10;
/// The remedy for a damaged file.
pub const REPAIR: &str = "copy it again, or drop the rest with `redis-check-aof --fix`";

/// Reason why a file cannot be read. Numbers are positions in it.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum AofError {
    #[error("it is neither an RDB nor an append-only file; unpack it or copy it again")]
    Unknown,
    #[error("it is damaged at byte {0}; {REPAIR}")]
    Damaged(u64),
    #[error("it is cut off in the command at byte {0}; {REPAIR}")]
    CutOff(u64),
    #[error(transparent)]
    Read(#[from] io::Error),
}

/// A command of a file.
#[derive(Debug, PartialEq, Eq)]
pub struct Logged {
    /// Its position in the file.
    pub at: u64,
    /// At least one.
    pub words: Vec<Vec<u8>>,
}

/// A reader of commands.
#[derive(Debug)]
pub struct Commands<R> {
    input: R,
    buffer: Vec<u8>,
    /// Position of the next command in the buffer, and in the file.
    start: usize,
    offset: u64,
    args: Args,
}

impl<R: Read> Commands<R> {
    /// Reads a file from `offset` on, where `input` stands.
    pub fn new(input: R, offset: u64) -> Self {
        Self {
            input,
            buffer: Vec::new(),
            start: 0,
            offset,
            args: Args::new(),
        }
    }

    /// Returns `None` at the end.
    pub fn next_command(&mut self) -> Result<Option<Logged>, AofError> {
        let limits = Limits {
            args_max: 1 << 26,
            ..Limits::default()
        };
        loop {
            let (rest, at) = (&self.buffer[self.start..], self.offset);
            match rest.first() {
                None => {}
                Some(b'#') => {
                    if let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
                        self.advance(end + 1);
                        continue;
                    }
                }
                Some(b'*') => {
                    let parsed = parse_command(rest, &limits, &mut self.args);
                    if let Parsed::Complete { consumed } = parsed.or(Err(AofError::Damaged(at)))? {
                        let words: Vec<_> =
                            self.args.view(rest).iter().map(<[u8]>::to_vec).collect();
                        // The parser skips the line end, and a crash can leave zeros in place of the last bytes.
                        if words.is_empty() || !rest[..consumed].ends_with(b"\r\n") {
                            return Err(AofError::Damaged(at));
                        }
                        self.advance(consumed);
                        return Ok(Some(Logged { at, words }));
                    }
                }
                Some(_) if at == 0 => return Err(AofError::Unknown),
                Some(_) => return Err(AofError::Damaged(at)),
            }
            if self.read_more()? == 0 {
                return if self.buffer.is_empty() {
                    Ok(None)
                } else {
                    Err(AofError::CutOff(at))
                };
            }
        }
    }

    fn advance(&mut self, bytes: usize) {
        self.start += bytes;
        self.offset += bytes as u64;
    }

    /// At least doubles the unread bytes, so that a long command is parsed only a few times.
    fn read_more(&mut self) -> io::Result<usize> {
        self.buffer.drain(..std::mem::take(&mut self.start));
        let bytes = self.buffer.len().max(READ_BYTES) as u64;
        Read::take(&mut self.input, bytes).read_to_end(&mut self.buffer)
    }
}
