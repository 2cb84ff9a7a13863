//! The commands of a transaction, in one buffer.

use smallvec::SmallVec;
use tandem_merge::codec::{Reader, put_prefixed};
use tandem_proto::command::CommandSpec;

/// Initial size of the buffer, which suffices for most transactions.
const USUAL_BYTES: usize = 512;

/// Commands with their arguments.
#[derive(Debug, Default)]
pub struct Queue {
    /// Each command, with the number of its words.
    commands: SmallVec<(&'static CommandSpec, usize), 4>,
    /// All words, each after its length.
    words: Vec<u8>,
}

impl Queue {
    pub fn push(&mut self, spec: &'static CommandSpec, args: &[&[u8]]) {
        self.commands.push((spec, args.len()));
        if self.words.is_empty() {
            self.words.reserve(USUAL_BYTES);
        }
        for word in args {
            put_prefixed(&mut self.words, word);
        }
    }

    /// Returns the number of commands.
    pub fn count(&self) -> usize {
        self.commands.len()
    }

    /// Splits the [`words`](Self::words) into commands.
    pub fn commands<'w>(
        &self,
        mut words: &'w [&'w [u8]],
    ) -> impl Iterator<Item = (&'static CommandSpec, &'w [&'w [u8]])> {
        self.commands
            .iter()
            .map_while(move |(spec, count)| Some((*spec, words.split_off(..*count)?)))
    }

    /// Returns the words of all commands.
    pub fn words(&self) -> Vec<&[u8]> {
        let mut words = Vec::with_capacity(self.commands.iter().map(|(_, count)| count).sum());
        let mut reader = Reader::new(&self.words);
        words.extend(std::iter::from_fn(|| reader.prefixed("word").ok()));
        words
    }
}
