//! The requests of a download: a backup whose pieces have indexes, so that a client can ask for many at once, and ask
//! again on another connection.
//!
//! ```text
//! TANDEM BACKUP OPEN                 returns the id of a new download
//! TANDEM BACKUP db id index          returns a piece of the frames, or an empty one after their end
//! TANDEM BACKUPDIGEST db id index    the same for the digest that follows them
//! TANDEM BACKUP KEEP id              postpones the expiry
//! TANDEM BACKUP CLOSE id
//! ```
//!
//! They use the subcommands of a plain backup, so they need the same permissions. Earlier releases refuse them.

/// Number of pieces that a server can send again. A client has at most that many requests in flight.
pub const WINDOW_PIECES: usize = 128;

/// A sequence of pieces of one database.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Content {
    /// The frames of the database with this number.
    Frames(u32),
    /// Its digest, as of the end of the frames.
    Digest(u32),
}

/// A request that concerns a download.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    /// Begins a download.
    Open,
    /// Reads a piece.
    Read {
        /// Id of the download.
        id: u64,
        /// The sequence to which the piece belongs.
        content: Content,
        /// Position in that sequence, from 0.
        index: usize,
    },
    /// Postpones the expiry of the download with this id.
    Keep(u64),
    /// Ends the download with this id.
    Close(u64),
}

impl Request {
    /// Parses the arguments after `TANDEM`. Returns `None` for any other command.
    pub fn parse(args: &[&[u8]]) -> Option<Self> {
        let is = |arg: &[u8], word: &str| arg.eq_ignore_ascii_case(word.as_bytes());
        let is_backup = args.first()?.eq_ignore_ascii_case(b"BACKUP");
        match *args {
            [_, verb] if is_backup && is(verb, "OPEN") => Some(Self::Open),
            [_, verb, id] if is_backup && is(verb, "KEEP") => number(id).map(Self::Keep),
            [_, verb, id] if is_backup && is(verb, "CLOSE") => number(id).map(Self::Close),
            [name, database, id, index] if is_backup || is(name, "BACKUPDIGEST") => {
                let database = number(database)?;
                let content = if is_backup {
                    Content::Frames(database)
                } else {
                    Content::Digest(database)
                };
                Some(Self::Read {
                    id: number(id)?,
                    content,
                    index: number(index)?,
                })
            }
            _ => None,
        }
    }

    /// Returns the words of the command, beginning with `TANDEM`.
    pub fn to_args(self) -> Vec<String> {
        let line = match self {
            Self::Open => "TANDEM BACKUP OPEN".to_owned(),
            Self::Read { id, content, index } => match content {
                Content::Frames(database) => format!("TANDEM BACKUP {database} {id} {index}"),
                Content::Digest(database) => format!("TANDEM BACKUPDIGEST {database} {id} {index}"),
            },
            Self::Keep(id) => format!("TANDEM BACKUP KEEP {id}"),
            Self::Close(id) => format!("TANDEM BACKUP CLOSE {id}"),
        };
        line.split(' ').map(str::to_owned).collect()
    }
}

fn number<T: std::str::FromStr>(arg: &[u8]) -> Option<T> {
    std::str::from_utf8(arg).ok()?.parse().ok()
}
