//! Pieces of a value. Each can be appended to a key by commands, or added to a digest that does not depend on how a
//! server orders or divides the value.

use sha2::{Digest as _, Sha256};

use crate::exchange::{Bytes, Request};

/// Size that a part should have.
pub(super) const PART_BYTES: usize = 1 << 20;

pub(crate) enum Part {
    /// The next bytes of a string.
    Text(Bytes),
    /// The next items of a list.
    Items(Vec<Bytes>),
    /// Elements without order, of `width` words each, and the command that adds them.
    Elements {
        command: &'static str,
        width: usize,
        words: Vec<Bytes>,
    },
    /// A command, with the arguments that follow the key.
    Command {
        name: &'static str,
        compared: Vec<Bytes>,
        /// Further arguments, which equal values need not share, such as idle times.
        rest: Vec<Bytes>,
    },
}

impl Part {
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Text(bytes) => bytes.len(),
            Self::Items(words)
            | Self::Elements { words, .. }
            | Self::Command {
                compared: words, ..
            } => words
                .iter()
                .map(|word| size_of::<Bytes>() + word.len())
                .sum(),
        }
    }

    /// Appends the commands that add this part to `key`.
    pub(crate) fn write(&self, key: &[u8], request: &mut Request) {
        let mut push = |name: &str, first: &[Bytes], rest: &[Bytes]| {
            let mut words: Vec<_> = name.split(' ').map(str::as_bytes).collect();
            words.push(key);
            words.extend(first.iter().chain(rest).map(Vec::as_slice));
            request.push(&words);
        };
        let (command, width, words) = match self {
            Self::Text(bytes) => return push("APPEND", std::slice::from_ref(bytes), &[]),
            Self::Command {
                name,
                compared,
                rest,
            } => return push(name, compared, rest),
            Self::Items(words) => ("RPUSH", 1, words),
            Self::Elements {
                command,
                width,
                words,
            } => (*command, *width, words),
        };
        // The size of a part is only estimated, and that of a command is limited.
        let commands = self.size().div_ceil(4 * PART_BYTES).max(1);
        for words in words.chunks((words.len() / width).div_ceil(commands).max(1) * width) {
            push(command, words, &[]);
        }
    }
}

/// Digest of the parts of one value.
#[derive(Default)]
pub(crate) struct Digest {
    ordered: Sha256,
    /// Sum of the hashes of the elements without order.
    unordered: u128,
}

impl Digest {
    pub(super) fn add(&mut self, part: &Part) {
        match part {
            Part::Text(bytes) => self.ordered.update(bytes),
            Part::Items(items) => hash_words(&mut self.ordered, items),
            Part::Elements {
                command,
                width,
                words,
            } => {
                for element in words.chunks(*width) {
                    self.add_element(command, element);
                }
            }
            Part::Command { compared, .. } if compared.is_empty() => {}
            Part::Command { name, compared, .. } => self.add_element(name, compared),
        }
    }

    fn add_element(&mut self, command: &str, words: &[Bytes]) {
        let mut hasher = Sha256::new_with_prefix(command);
        hash_words(&mut hasher, words);
        self.unordered = self.unordered.wrapping_add(truncate(hasher));
    }

    pub(super) fn finish(self) -> u128 {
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
