//! Output that drops text if the descriptor is closed or full, so that a missing reader neither blocks nor ends the
//! process.

use std::os::fd::AsFd;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

/// Bytes that a writable pipe accepts without blocking: `PIPE_BUF` of pipe(7).
const CHUNK_BYTES: usize = 4096;
/// Time that a slow reader has to make room. After a timeout, writes do not wait until one succeeds.
const ROOM_TIMEOUT: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 50_000_000,
};
const AT_ONCE: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 0,
};

/// A descriptor that is written to only while it has room.
#[derive(Debug)]
pub struct Output<F> {
    file: F,
    /// Whether the last write timed out.
    is_stuck: bool,
    /// Whether the last text was truncated.
    is_cut: bool,
}

impl<F: AsFd> Output<F> {
    /// Wraps a descriptor.
    pub fn new(file: F) -> Self {
        Self {
            file,
            is_stuck: false,
            is_cut: false,
        }
    }

    /// Writes the whole text, or drops the rest. Returns whether all of it was written.
    pub fn put(&mut self, text: &str) -> bool {
        if self.is_cut && self.write(b"\n") != Some(1) {
            return false;
        }
        self.is_cut = false;
        let mut rest = text.as_bytes();
        while !rest.is_empty() {
            let chunk = &rest[..rest.len().min(CHUNK_BYTES)];
            let Some(count) = self.write(chunk) else {
                self.is_cut = rest.len() < text.len();
                return false;
            };
            rest = &rest[count..];
        }
        true
    }

    fn write(&mut self, chunk: &[u8]) -> Option<usize> {
        let timeout = if self.is_stuck { AT_ONCE } else { ROOM_TIMEOUT };
        let mut asked = [PollFd::new(&self.file, PollFlags::OUT)];
        self.is_stuck = poll(&mut asked, Some(&timeout)) != Ok(1);
        if self.is_stuck {
            return None;
        }
        loop {
            match rustix::io::write(&self.file, chunk) {
                Err(Errno::INTR) => {}
                written => return written.ok().filter(|count| *count > 0),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read as _;

    #[test]
    fn text_without_a_reader_is_dropped() {
        let (reader, writer) = std::io::pipe().unwrap();
        let mut output = Output::new(writer);
        assert!(output.put("read\n"));
        drop(reader);
        assert!(!output.put("lost\n"));
    }

    #[test]
    fn a_stalled_reader_does_not_block_and_resumes_with_a_whole_line() {
        let (mut reader, writer) = std::io::pipe().unwrap();
        let mut output = Output::new(writer);
        let long = format!("{}\n", "x".repeat(10_000));
        let written = (0..100).take_while(|_| output.put(&long)).count();
        assert!(written < 100, "the pipe never filled up");
        assert!(!output.put("lost\n"));

        let mut buffer = vec![0; 1 << 20];
        let read = reader.read(&mut buffer).unwrap();
        assert!(output.put("next\n"));
        drop(output);
        let mut rest = String::from_utf8(buffer[..read].to_vec()).unwrap();
        reader.read_to_string(&mut rest).unwrap();
        assert!(rest.ends_with("x\nnext\n"), "{}", rest.len());
        assert!(!rest.contains("lost"));
    }
}
