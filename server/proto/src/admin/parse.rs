//! Parses the arguments of `TANDEM`. Subcommands and options are case-insensitive.

use std::str::FromStr;
use std::time::Duration;

use super::command::{
    AdminCommand, ArchiveCommand, BulkCommand, CutOverCommand, ImportCommand, KeyChangesCommand,
    Peer, QuorumCommand, RwCommand, ShardsCommand,
};
use crate::address::{Address, is_host};
use crate::ids::{Epoch, InstanceId, ServerId, ShardId, StoredDatabase};
use crate::number::parse_i64;
use crate::refusal::Refusal;
use crate::secret::Secret;
use crate::shards::Move;
use crate::status::quorum::{CharterStamp, Term, Voters};
use crate::status::{DIGEST_SLICES, Route, SERVER_ID_MAX, SYSTEM_DATABASE};

/// Properties of the receiving instance that some arguments are checked against.
#[derive(Debug, Clone, Copy)]
pub struct Context {
    /// Server id of its group, which no peer may have.
    pub server_id: ServerId,
    /// Number of its databases.
    pub database_count: u32,
}

/// Invalid arguments of `TANDEM`. The message is the complete error reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum ParseError {
    #[error(
        "ERR unknown TANDEM subcommand; there are STATUS, PROMOTE, DEMOTE, FOLLOW, PEER, PEERS, MEMBERS, REMOVE, \
         RESYNC, INSTANCES, LATEWRITES, AWAIT, MEET, DISCONNECT, RW, QUORUM, DIGEST, SLICEDIGESTS, KEYDIGESTS, \
         BACKUP, BACKUPDIGEST, RESTORE, IMPORT, ARCHIVE, SHARDS, HANDOVER, CONFLICTS"
    )]
    Unknown,
    /// Invalid arguments of `HANDOVER`.
    #[error("ERR usage: TANDEM HANDOVER STATUS | BEGIN cluster | PAUSE | TO host port | UNDO")]
    CutOverUsage,
    #[error("ERR use TANDEM STATUS [FULL | PROBE hang-timeout-ms], with at least 100 ms")]
    StatusUsage,
    #[error("ERR use TANDEM FOLLOW epoch host port")]
    FollowUsage,
    #[error("ERR use TANDEM PEERS [host port server-id [AUTH password]]...")]
    PeersUsage,
    #[error("ERR use TANDEM REMOVE server-id [FORCE]")]
    RemoveUsage,
    #[error("ERR use TANDEM DISCONNECT [KEEPRW | AGE min-ms max-ms]")]
    DisconnectUsage,
    #[error(
        "ERR use TANDEM RW SET|RELEASE revision instance-id host port, or TANDEM RW OPEN revision"
    )]
    RwUsage,
    #[error(
        "ERR use TANDEM QUORUM LEAD epoch version voters timeout-ms [FIRST host:port] [host:port]... [FORCE], VOTERS \
         epoch version voters, PREFER epoch stamp json, or SEAL epoch round instance-id server-id"
    )]
    QuorumUsage,
    #[error(
        "ERR use TANDEM IMPORT host port [REPLACE] [TLS] [AUTH [username] password], TANDEM IMPORT url [REPLACE], \
         or TANDEM IMPORT STOP [FORCE]"
    )]
    ImportUsage,
    #[error(
        "ERR use TANDEM BACKUP db, BACKUPDIGEST db, RESTORE db saved-db bytes, DIGEST [db], SLICEDIGESTS db \
         slice... or KEYDIGESTS db slice"
    )]
    BulkUsage,
    #[error("ERR use TANDEM ARCHIVE HEAD, READ [position], STORED progress or END")]
    ArchiveUsage,
    #[error(
        "ERR use TANDEM SHARDS STATUS, SET assignment, DIRECTORY directory, SIZE move, DEFINITIONS move, PULL move \
         bytes, GIVE move version, RELAY cluster shard or PUBLISH cluster (channel message)...; a move is: cluster \
         partition number"
    )]
    ShardsUsage,
    #[error("ERR epoch is not a number")]
    InvalidEpoch,
    #[error("ERR Invalid master host")]
    InvalidHost,
    #[error("ERR Invalid master port")]
    InvalidPort,
    #[error("ERR `{}` is not a server id; give a number from 1 to {SERVER_ID_MAX}", .0.escape_default())]
    InvalidServerId(String),
    #[error("ERR server id {0} is this group's own; name the other groups only")]
    LocalServerId(ServerId),
    #[error("ERR a database has {DIGEST_SLICES} slices")]
    NoSuchSlice,
    #[error("ERR database {0} does not exist")]
    NoSuchDatabase(u32),
}

impl From<ParseError> for Refusal {
    fn from(error: ParseError) -> Self {
        Self::parse(&error.to_string())
    }
}

impl AdminCommand {
    /// Parses the arguments that follow `TANDEM`.
    ///
    /// NOTE: some invalid arguments are tolerated, as in every release: `DEMOTE` reads an invalid epoch as 0, and
    /// `MEMBERS` and `PROMOTE` skip the ids and options that they cannot parse.
    pub fn parse(args: &[&[u8]], context: Context) -> Result<Self, ParseError> {
        let (name, args) = args.split_first().ok_or(ParseError::Unknown)?;
        let name = name.to_ascii_lowercase();
        Ok(match (name.as_slice(), args) {
            (b"status", _) => status(args).ok_or(ParseError::StatusUsage)?,
            (b"promote", [epoch, options @ ..]) => promote(
                integer(epoch).map(Epoch).ok_or(ParseError::InvalidEpoch)?,
                options,
            ),
            (b"demote", [epoch]) => Self::Demote {
                epoch: integer(epoch).map_or(Epoch::NONE, Epoch),
            },
            (b"follow", [epoch, host, port]) => Self::Follow {
                epoch: integer(epoch).map(Epoch).ok_or(ParseError::FollowUsage)?,
                primary: address(host, port).map_err(|_| ParseError::FollowUsage)?,
            },
            (b"peer", [none]) if is(none, "none") => Self::Peers(Vec::new()),
            (b"peer", [host, port, id]) => Self::Peer {
                server_id: peer_id(id, context)?,
                address: address(host, port)?,
            },
            (b"peers", _) => Self::Peers(peers(args, context)?),
            (b"members", ids) => Self::Members(
                ids.iter()
                    .filter_map(|id| integer(id).map(ServerId))
                    .collect(),
            ),
            (b"remove", [id, options @ ..]) => Self::Remove {
                is_forced: match options {
                    [] => false,
                    [option] if is(option, "force") => true,
                    _ => return Err(ParseError::RemoveUsage),
                },
                server_id: server_id(id)?,
            },
            (b"resync", [] | [_]) => Self::Resync {
                server_id: args.first().map(|id| server_id(id)).transpose()?,
            },
            (b"instances", ids) => Self::Instances(ids.iter().map(|id| text(id).into()).collect()),
            (b"latewrites", [word]) if is(word, "on") => Self::LateWrites(true),
            (b"latewrites", [word]) if is(word, "off") => Self::LateWrites(false),
            (b"await", [word]) if is(word, "on") => Self::Await(true),
            (b"await", [word]) if is(word, "off") => Self::Await(false),
            (b"meet", _) => Self::Meet(address_pairs(args)?),
            (b"disconnect", []) => Self::Disconnect,
            (b"disconnect", [option]) if is(option, "keeprw") => Self::Drain,
            (b"disconnect", [option, min, max]) if is(option, "age") => {
                let min = integer(min).ok_or(ParseError::DisconnectUsage)?;
                let max = integer(max).ok_or(ParseError::DisconnectUsage)?;
                Self::Recall { age_ms: min..=max }
            }
            (b"handover", words) => cut_over(words)?,
            (b"rw", _) => Self::Rw(rw(args).ok_or(ParseError::RwUsage)?),
            (b"quorum", _) => Self::Quorum(quorum(args).ok_or(ParseError::QuorumUsage)?),
            (b"import", _) => Self::Import(import(args).ok_or(ParseError::ImportUsage)?),
            (b"shards", _) => Self::Shards(shards(args).ok_or(ParseError::ShardsUsage)?),
            (b"archive", _) => Self::Bulk(BulkCommand::Archive(archive(args)?)),
            (
                b"backup" | b"backupdigest" | b"restore" | b"digest" | b"slicedigests"
                | b"keydigests",
                _,
            ) => Self::Bulk(bulk(&name, args, context)?),
            _ => return Err(ParseError::Unknown),
        })
    }
}

fn status(args: &[&[u8]]) -> Option<AdminCommand> {
    match args {
        [] => Some(AdminCommand::Status),
        [option] if is(option, "full") => Some(AdminCommand::FullStatus),
        [option, ms] if is(option, "probe") => {
            let hang_timeout_ms = integer(ms).filter(|ms| (100..=86_400_000).contains(ms))?;
            Some(AdminCommand::Probe { hang_timeout_ms })
        }
        _ => None,
    }
}

fn promote(epoch: Epoch, options: &[&[u8]]) -> AdminCommand {
    let (mut from, mut timeout) = (Vec::new(), None);
    for [option, value] in options.as_chunks().0 {
        if is(option, "from")
            && let Some(address) = joined_address(value)
        {
            from.push(address);
        } else if is(option, "timeout") {
            timeout = parse_i64(value).map(|ms| Duration::from_millis(ms.max(0) as u64));
        }
    }
    AdminCommand::Promote {
        epoch,
        from,
        timeout,
    }
}

fn peers(mut args: &[&[u8]], context: Context) -> Result<Vec<Peer>, ParseError> {
    let mut peers = Vec::new();
    while let [host, port, id, rest @ ..] = args {
        let password;
        (password, args) = match rest {
            [option, password, rest @ ..] if is(option, "auth") => {
                (Secret::new(&text(password)), rest)
            }
            _ => (None, rest),
        };
        peers.push(Peer {
            server_id: peer_id(id, context)?,
            target: address(host, port)?,
            password,
        });
    }
    args.is_empty()
        .then_some(peers)
        .ok_or(ParseError::PeersUsage)
}

fn rw(args: &[&[u8]]) -> Option<RwCommand> {
    match args {
        [verb, revision] if is(verb, "open") => Some(RwCommand::Open {
            revision: from_str(revision)?,
        }),
        [verb, revision, holder, host, port, rest @ ..] => {
            let route = Route {
                revision: from_str(revision)?,
                epoch: match rest {
                    [] => Epoch::NONE,
                    [epoch] => from_str(epoch)?,
                    _ => return None,
                },
                holder: str::from_utf8(holder).ok()?.into(),
                address: Some(Address {
                    host: Some(text(host)).filter(|host| is_host(host))?,
                    port: from_str(port)?,
                }),
            };
            match verb.to_ascii_lowercase().as_slice() {
                b"set" => Some(RwCommand::Set(route)),
                b"release" => Some(RwCommand::Release(route)),
                _ => None,
            }
        }
        _ => None,
    }
}

fn quorum(args: &[&[u8]]) -> Option<QuorumCommand> {
    let (verb, args) = args.split_first()?;
    Some(match (verb.to_ascii_lowercase().as_slice(), args) {
        (b"lead", [epoch, version, sets, timeout, rest @ ..]) => {
            let is_forced = rest.last().is_some_and(|last| is(last, "force"));
            let rest = &rest[..rest.len() - usize::from(is_forced)];
            let (first, from) = match rest {
                [option, first, from @ ..] if is(option, "first") => {
                    (Some(joined_address(first)?), from)
                }
                from => (None, from),
            };
            let from = from.iter().map(|address| joined_address(address));
            QuorumCommand::Lead {
                epoch: integer(epoch).map(Epoch)?,
                voters: voters(version, sets)?,
                timeout: Duration::from_millis(integer::<u32>(timeout)?.into()),
                first,
                from: from.collect::<Option<_>>()?,
                is_forced,
            }
        }
        (b"seal", [epoch, round, candidate, server_id]) => QuorumCommand::Seal {
            term: Term {
                epoch: integer(epoch).map(Epoch)?,
                round: integer(round)?,
            },
            candidate: str::from_utf8(candidate).ok()?.into(),
            server_id: integer(server_id).map(ServerId)?,
        },
        (b"prefer", [epoch, seen, json]) => QuorumCommand::Prefer {
            epoch: integer(epoch).map(Epoch)?,
            seen: stamp(seen)?,
            preferences: serde_json::from_slice(json).ok()?,
        },
        (b"voters", [epoch, version, sets]) => QuorumCommand::Voters {
            epoch: integer(epoch).map(Epoch)?,
            voters: voters(version, sets)?,
        },
        _ => return None,
    })
}

fn stamp(text: &[u8]) -> Option<CharterStamp> {
    let mut parts = text.splitn(3, |byte| *byte == b'.');
    let term = Term {
        epoch: integer(parts.next()?).map(Epoch)?,
        round: integer(parts.next()?)?,
    };
    let version = integer(parts.next()?)?;
    Some(CharterStamp { term, version })
}

fn voters(version: &[u8], sets: &[u8]) -> Option<Voters> {
    let seats = |set: &str| set.split(',').map(InstanceId::from).collect();
    let mut sets = str::from_utf8(sets).ok()?.split('/').map(seats);
    Some(Voters {
        version: integer(version)?,
        current: sets.next()?,
        earlier: sets.collect(),
    })
}

/// Parses `host:port`.
fn joined_address(arg: &[u8]) -> Option<Address> {
    let text = text(arg);
    let (host, port) = text.rsplit_once(':')?;
    Some(Address {
        host: host.to_owned(),
        port: port.parse().ok()?,
    })
}

fn import(args: &[&[u8]]) -> Option<ImportCommand> {
    let args = args.iter().map(|arg| str::from_utf8(arg).ok());
    let args: Vec<&str> = args.collect::<Option<_>>()?;
    match args.join(" ").to_lowercase().as_str() {
        "stop" => return Some(ImportCommand::Stop { is_forced: false }),
        "stop force" => return Some(ImportCommand::Stop { is_forced: true }),
        _ => {}
    }
    if let [url, options @ ..] = &args[..]
        && url.contains("://")
    {
        let replaces = matches!(options, [option] if option.eq_ignore_ascii_case("replace"));
        let url = Secret::new(url).filter(|_| replaces || options.is_empty())?;
        return Some(ImportCommand::StartAt { url, replaces });
    }
    let ([host, port], options) = args.split_first_chunk()?;
    let source = Address {
        host: is_host(host).then(|| (*host).to_owned())?,
        port: port.parse().ok().filter(|port| *port > 0)?,
    };
    let (mut replaces, mut is_encrypted, mut credentials) = (false, false, Vec::new());
    let mut options = options.iter().copied();
    while let Some(option) = options.next() {
        match option.to_lowercase().as_str() {
            "replace" => replaces = true,
            "tls" => is_encrypted = true,
            "auth" if matches!(options.len(), 1 | 2) => {
                credentials = options.by_ref().map(Secret::new).collect::<Option<_>>()?;
            }
            _ => return None,
        }
    }
    Some(ImportCommand::Start {
        source,
        replaces,
        is_encrypted,
        credentials,
    })
}

fn bulk(name: &[u8], args: &[&[u8]], context: Context) -> Result<BulkCommand, ParseError> {
    let number = |arg: &[u8]| from_str::<u32>(arg).ok_or(ParseError::BulkUsage);
    let slice_of = |database: &[u8], slice: &[u8]| {
        let slice = number(slice)? as usize;
        if slice >= DIGEST_SLICES {
            return Err(ParseError::NoSuchSlice);
        }
        match number(database)? {
            database if database < context.database_count || database == SYSTEM_DATABASE.0 => {
                Ok((StoredDatabase(database), slice))
            }
            database => Err(ParseError::NoSuchDatabase(database)),
        }
    };
    Ok(match (name, args) {
        (b"backup", [database]) => BulkCommand::Backup {
            database: number(database)?,
        },
        (b"backupdigest", [database]) => BulkCommand::BackupDigest {
            database: number(database)?,
        },
        (b"restore", [database, saved_database, piece]) => BulkCommand::Restore {
            database: number(database)?,
            saved_database: number(saved_database)?,
            piece: piece.to_vec(),
        },
        (b"digest", [] | [_]) => BulkCommand::Digest {
            database: StoredDatabase(args.first().map_or(Ok(0), |database| number(database))?),
        },
        (b"slicedigests", [database, slices @ ..]) if slices.len() <= DIGEST_SLICES => {
            let slices = slices.iter().map(|slice| Ok(slice_of(database, slice)?.1));
            BulkCommand::SliceDigests {
                slices: slices.collect::<Result<_, ParseError>>()?,
                // The database is checked with each slice. Without slices, the reply is empty anyway.
                database: StoredDatabase(number(database).unwrap_or(0)),
            }
        }
        (b"keydigests", [database, slice]) => {
            let (database, slice) = slice_of(database, slice)?;
            BulkCommand::KeyDigests { database, slice }
        }
        _ => return Err(ParseError::BulkUsage),
    })
}

fn archive(args: &[&[u8]]) -> Result<ArchiveCommand, ParseError> {
    Ok(match args {
        [verb] if is(verb, "head") => ArchiveCommand::Head,
        [verb] if is(verb, "read") => ArchiveCommand::Read(None),
        [verb, position] if is(verb, "read") => ArchiveCommand::Read(Some(position.to_vec())),
        [verb, progress] if is(verb, "stored") => ArchiveCommand::Stored(progress.to_vec()),
        [verb] if is(verb, "end") => ArchiveCommand::End,
        _ => return Err(ParseError::ArchiveUsage),
    })
}

fn shards(args: &[&[u8]]) -> Option<ShardsCommand> {
    let id = |cluster, partition, number: &[u8]| {
        let mut numbers = number.splitn(2, |byte| *byte == b'.');
        Some(Move {
            cluster: text(cluster),
            partition: StoredDatabase(integer(partition)?),
            number: integer(numbers.next()?)?,
            cancelled: numbers.next().map_or(Some(0), integer)?,
        })
    };
    Some(match *args {
        [verb] if is(verb, "status") => ShardsCommand::Status,
        [verb, json] if is(verb, "set") => ShardsCommand::Set(serde_json::from_slice(json).ok()?),
        [verb, json] if is(verb, "directory") => {
            ShardsCommand::Directory(serde_json::from_slice(json).ok()?)
        }
        [verb, recipient, json] if is(verb, "announce") => {
            ShardsCommand::Announce(text(recipient).into(), serde_json::from_slice(json).ok()?)
        }
        [verb, cluster, partition, number] if is(verb, "size") => {
            ShardsCommand::Size(id(cluster, partition, number)?)
        }
        [verb, cluster, partition, number] if is(verb, "definitions") => {
            ShardsCommand::Definitions(id(cluster, partition, number)?)
        }
        [verb, cluster, partition, number, bytes] if is(verb, "pull") => {
            ShardsCommand::Pull(id(cluster, partition, number)?, bytes.to_vec())
        }
        [verb, cluster, partition, number, version] if is(verb, "give") => {
            ShardsCommand::Give(id(cluster, partition, number)?, integer(version)?)
        }
        [verb, cluster, digest, definitions] if is(verb, "share") => {
            ShardsCommand::Share(text(cluster), text(digest), definitions.to_vec())
        }
        [verb, cluster, shard] if is(verb, "relay") => {
            ShardsCommand::Relay(text(cluster), ShardId(integer(shard)?))
        }
        [verb, cluster, ref words @ ..] if is(verb, "publish") && words.len() % 2 == 0 => {
            let pairs = words.as_chunks().0.iter();
            let messages = pairs.map(|[channel, payload]| (channel.to_vec(), payload.to_vec()));
            ShardsCommand::Publish(text(cluster), messages.collect())
        }
        _ => return None,
    })
}

fn cut_over(words: &[&[u8]]) -> Result<AdminCommand, ParseError> {
    let owned = |words: &[&[u8]]| words.iter().map(|word| word.to_vec()).collect();
    Ok(match words {
        [verb] if is(verb, "status") => AdminCommand::CutOver(CutOverCommand::Status),
        [verb, cluster] if is(verb, "begin") => {
            AdminCommand::CutOver(CutOverCommand::Begin(text(cluster)))
        }
        [verb] if is(verb, "pause") => AdminCommand::CutOver(CutOverCommand::Pause),
        [verb, host, port] if is(verb, "to") => {
            AdminCommand::CutOver(CutOverCommand::To(address(host, port)?))
        }
        [verb] if is(verb, "scripts") => AdminCommand::CutOver(CutOverCommand::Scripts),
        [verb] if is(verb, "undo") => AdminCommand::CutOver(CutOverCommand::Undo),
        [verb, keys @ ..] if is(verb, "follow") => {
            AdminCommand::KeyChanges(KeyChangesCommand::Follow(owned(keys)))
        }
        [verb, words @ ..] if is(verb, "read") => {
            AdminCommand::KeyChanges(KeyChangesCommand::Read(owned(words)))
        }
        [verb] if is(verb, "changes") => AdminCommand::KeyChanges(KeyChangesCommand::Changes),
        _ => return Err(ParseError::CutOverUsage),
    })
}

fn address(host: &[u8], port: &[u8]) -> Result<Address, ParseError> {
    let host = Some(text(host)).filter(|host| is_host(host));
    let port = integer(port).filter(|port| *port > 0);
    Ok(Address {
        host: host.ok_or(ParseError::InvalidHost)?,
        port: port.ok_or(ParseError::InvalidPort)?,
    })
}

fn address_pairs(args: &[&[u8]]) -> Result<Vec<Address>, ParseError> {
    let parse = |pair: &[&[u8]]| match pair {
        [host, port] => address(host, port),
        _ => Err(ParseError::InvalidPort),
    };
    args.chunks(2).map(parse).collect()
}

fn server_id(arg: &[u8]) -> Result<ServerId, ParseError> {
    let id = integer(arg).filter(|id| (1..=SERVER_ID_MAX).contains(id));
    id.map(ServerId)
        .ok_or_else(|| ParseError::InvalidServerId(text(arg)))
}

fn peer_id(arg: &[u8], context: Context) -> Result<ServerId, ParseError> {
    match server_id(arg)? {
        id if id == context.server_id => Err(ParseError::LocalServerId(id)),
        id => Ok(id),
    }
}

fn is(arg: &[u8], keyword: &str) -> bool {
    arg.eq_ignore_ascii_case(keyword.as_bytes())
}

fn text(arg: &[u8]) -> String {
    String::from_utf8_lossy(arg).into_owned()
}

/// Parses an integer by the rules of Redis: without `+` and leading zeros, and within the range of `i64`.
fn integer<T: TryFrom<i64>>(arg: &[u8]) -> Option<T> {
    parse_i64(arg)?.try_into().ok()
}

/// Parses a value by the rules of Rust, which allow `+`, leading zeros and the whole range of `u64`.
fn from_str<T: FromStr>(arg: &[u8]) -> Option<T> {
    str::from_utf8(arg).ok()?.parse().ok()
}
