//! Pieces of a value. Each can be appended to a key by commands, or added to a digest that does not depend on how a
//! server orders or divides the value.

use sha2::{Digest as _, Sha256};
use tandem_execute::KeyCommand;
use tandem_merge::Kind;

use super::dialect::Dialect;
use crate::exchange::{Bytes, Request};

/// Size that a part should have.
pub(super) const PART_BYTES: usize = 1 << 20;

pub(crate) enum Part {
    /// The next bytes of a string.
    Text(Bytes),
    /// The next items of a list.
    Items(Vec<Bytes>),
    /// Elements without order, of `width` words each, in the command that adds them.
    Elements { command: KeyCommand, width: usize },
    /// A JSON document as the server has it, and in a form that is the same on all servers.
    Document { text: Bytes, normalized: Bytes },
    /// The next bytes of a Bloom filter, or with the iterator 1, its header.
    Chunk { iterator: i64, bytes: Bytes },
    /// Anything else.
    Command(KeyCommand),
}

impl Part {
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Text(bytes) | Self::Document { text: bytes, .. } | Self::Chunk { bytes, .. } => {
                bytes.len()
            }
            Self::Items(words)
            | Self::Elements {
                command: KeyCommand { content: words, .. },
                ..
            }
            | Self::Command(KeyCommand { content: words, .. }) => words
                .iter()
                .map(|word| size_of::<Bytes>() + word.len())
                .sum(),
        }
    }

    /// Appends the commands that add this part to `key`.
    pub(crate) fn write(&self, key: &[u8], target: Dialect, request: &mut Request) {
        let (name, width, words) = match self {
            Self::Text(bytes) => return request.push(&[b"APPEND", key, bytes]),
            Self::Document { text, .. } => return request.push(&[b"JSON.SET", key, b"$", text]),
            Self::Chunk { iterator, bytes } => {
                // The chunks of Redis have up to 16 MiB.
                let mut end = iterator - bytes.len() as i64;
                return bytes.chunks(PART_BYTES).for_each(|part| {
                    end += part.len() as i64;
                    request.push(&[b"BF.LOADCHUNK", key, end.to_string().as_bytes(), part]);
                });
            }
            Self::Command(command) => return request.push(&command.words(key)),
            Self::Items(words) => (KeyCommand::adding(Kind::List), 1, words),
            // The `HSET` of Pika takes one field.
            Self::Elements { command, width }
                if command.name == "HSET" && target.pika().is_some() =>
            {
                ("HMSET", *width, &command.content)
            }
            Self::Elements { command, width } => (command.name, *width, &command.content),
        };
        // The size of a part is only estimated, and that of a command is limited.
        let commands = self.size().div_ceil(4 * PART_BYTES).max(1);
        for words in words.chunks((words.len() / width).div_ceil(commands).max(1) * width) {
            request.push(&KeyCommand::new(name, words.to_vec()).words(key));
        }
    }
}

/// Digest of the parts of one value.
#[derive(Clone, Default)]
pub(crate) struct Digest {
    ordered: Sha256,
    /// Sum of the hashes of the elements without order.
    unordered: u128,
}

impl Digest {
    pub(crate) fn add(&mut self, part: &Part) {
        match part {
            // A header has options and rounded numbers that do not affect the content.
            Part::Chunk { iterator: 1, .. } => {}
            Part::Text(bytes)
            | Part::Document {
                normalized: bytes, ..
            }
            | Part::Chunk { bytes, .. } => {
                self.ordered.update(bytes);
            }
            Part::Items(items) => hash_words(&mut self.ordered, items),
            Part::Elements { command, width } => {
                for element in command.content.chunks(*width) {
                    self.add_element(command.name, element);
                }
            }
            Part::Command(command) if command.content.is_empty() => {}
            Part::Command(command) => self.add_element(command.name, &command.content),
        }
    }

    fn add_element(&mut self, command: &str, words: &[Bytes]) {
        let mut hasher = Sha256::new_with_prefix(command);
        hash_words(&mut hasher, words);
        self.unordered = self.unordered.wrapping_add(truncate(hasher));
    }

    pub(crate) fn finish(self) -> u128 {
        self.unordered.wrapping_add(truncate(self.ordered))
    }
}

fn hash_words(hasher: &mut Sha256, words: &[Bytes]) {
    for word in words {
        hasher.update((word.len() as u64).to_le_bytes());
        hasher.update(word);
    }
}

fn truncate(hasher: Sha256) -> u128 {
    let hash = hasher.finalize();
    u128::from_le_bytes(std::array::from_fn(|at| hash[at]))
}
