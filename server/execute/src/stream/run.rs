//! Runs: entries that a group cannot track by their numbers.
//!
//! A server that is alone does not number its entries, and the numbers of a retired writer are forgotten. One share
//! stands for each run of such entries. After a first merge, the share of writer 0 has one concurrent value for each
//! server that was alone, and the origin that wrote an entry tells which of them it belongs to.

use super::id::StreamId;
use super::layout::{FieldReader, Name, heir_in};
use super::view::Stream;
use tandem_merge::Origin;
use tandem_proto::ServerId;

/// The writer of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Author {
    /// Writer 0, with the origin of its last write.
    Lone {
        server_id: ServerId,
        incarnation: u64,
    },
    /// The retired writers of the group with this server id.
    Retired(ServerId),
}

impl Author {
    pub(super) fn lone(origin: Origin) -> Self {
        Self::Lone {
            server_id: origin.server_id,
            incarnation: origin.incarnation,
        }
    }

    fn lone_server(self) -> Option<ServerId> {
        match self {
            Self::Lone { server_id, .. } => Some(server_id),
            Self::Retired(_) => None,
        }
    }

    pub(super) fn is_lone(self) -> bool {
        self.lone_server().is_some()
    }

    /// Whether both are lone writers with the same server id. Unrelated servers can have had the same one.
    fn is_namesake(self, other: Self) -> bool {
        self.is_lone() && self.lone_server() == other.lone_server()
    }
}

/// The entries of an author up to an id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) author: Author,
    pub(super) last: StreamId,
}

/// Runs with different authors.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Runs(pub(super) Vec<Run>);

impl Runs {
    /// Returns all runs of a stream, or `None` if it [is not created](Stream::is_created).
    pub(super) fn read(stream: &Stream<'_>) -> Option<Self> {
        let mut shares = stream.starting_with(Name::writers()).peekable();
        shares.peek()?;
        let mut runs = Vec::new();
        let mut add = |author, share: &[u8]| {
            let last = FieldReader::of(share).id();
            runs.push(Run { author, last });
        };
        for (name, share) in shares.take_while(|(name, _)| name[1..].starts_with(&[0; 4])) {
            if let Some(server_id) = heir_in(name) {
                add(Author::Retired(server_id), share);
                continue;
            }
            for (origin, share) in stream.writes(name) {
                add(Author::lone(origin), share);
            }
        }
        Some(Self(runs))
    }

    fn count(&self, holds: impl Fn(Author) -> bool) -> usize {
        self.0.iter().filter(|run| holds(run.author)).count()
    }

    pub(super) fn lone_count(&self) -> usize {
        self.count(Author::is_lone)
    }

    /// Whether these are the runs of a server that has always been alone.
    pub(super) fn is_plain(&self) -> bool {
        matches!(self.0[..], [run] if run.author.is_lone())
    }

    /// Whether a write by `author` is known to come from the data set of `run`.
    pub(super) fn is_surely_of(&self, author: Author, run: Author) -> bool {
        author == run || author.is_namesake(run) && self.count(|one| one.is_namesake(run)) == 1
    }

    /// Whether an entry by `author` can belong to `run`. In doubt it does, and may be delivered twice.
    pub(super) fn may_be_of(&self, author: Author, run: Author) -> bool {
        if !author.is_lone() || !run.is_lone() || self.count(|one| one == author) > 0 {
            return author == run;
        }
        author.is_namesake(run) || self.count(|one| one.is_namesake(author)) == 0
    }
}
