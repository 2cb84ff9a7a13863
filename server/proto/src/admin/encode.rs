//! Encodes a `TANDEM` subcommand as the arguments of a request.

use std::fmt::Display;

use super::command::{
    AdminCommand, ArchiveCommand, BulkCommand, CutOverCommand, ImportCommand, KeyChangesCommand,
    QuorumCommand, RwCommand, ShardsCommand,
};
use crate::address::Address;
use crate::secret::Secret;
use crate::shards::Move;
use crate::status::Route;
use crate::status::quorum::Voters;

impl AdminCommand {
    /// Returns the name of the subcommand, for example `PROMOTE`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Status | Self::FullStatus | Self::Probe { .. } => "STATUS",
            Self::Promote { .. } => "PROMOTE",
            Self::Demote { .. } => "DEMOTE",
            Self::Follow { .. } => "FOLLOW",
            Self::Peer { .. } => "PEER",
            Self::Peers(_) => "PEERS",
            Self::Members(_) => "MEMBERS",
            Self::Remove { .. } => "REMOVE",
            Self::Resync { .. } => "RESYNC",
            Self::Instances(_) => "INSTANCES",
            Self::LateWrites(_) => "LATEWRITES",
            Self::Await(_) => "AWAIT",
            Self::Meet(_) => "MEET",
            Self::Disconnect | Self::Drain | Self::Recall { .. } => "DISCONNECT",
            Self::Rw(_) => "RW",
            Self::Quorum(_) => "QUORUM",
            Self::Import(_) => "IMPORT",
            Self::Bulk(BulkCommand::Backup { .. }) => "BACKUP",
            Self::Bulk(BulkCommand::BackupDigest { .. }) => "BACKUPDIGEST",
            Self::Bulk(BulkCommand::Restore { .. }) => "RESTORE",
            Self::Bulk(BulkCommand::Digest { .. }) => "DIGEST",
            Self::Bulk(BulkCommand::SliceDigests { .. }) => "SLICEDIGESTS",
            Self::Bulk(BulkCommand::KeyDigests { .. }) => "KEYDIGESTS",
            Self::Bulk(BulkCommand::Archive(_)) => "ARCHIVE",
            Self::Shards(_) => "SHARDS",
            Self::CutOver(_) | Self::KeyChanges(_) => "HANDOVER",
        }
    }

    /// Returns the arguments of the request, beginning with `TANDEM`. They contain passwords in clear text.
    pub fn to_args(&self) -> Vec<Vec<u8>> {
        let mut out = Encoder(Vec::new());
        out.arg("TANDEM").arg(self.name());
        match self {
            Self::Status | Self::Disconnect => &mut out,
            Self::Drain => out.arg("KEEPRW"),
            Self::Recall { age_ms } => out.arg("AGE").arg(age_ms.start()).arg(age_ms.end()),
            Self::FullStatus => out.arg("FULL"),
            Self::CutOver(command) => match command {
                CutOverCommand::Status => out.arg("STATUS"),
                CutOverCommand::Begin(cluster) => out.arg("BEGIN").arg(cluster),
                CutOverCommand::Scripts => out.arg("SCRIPTS"),
                CutOverCommand::Pause => out.arg("PAUSE"),
                CutOverCommand::To(address) => out.arg("TO").address(address),
                CutOverCommand::Undo => out.arg("UNDO"),
            },
            Self::KeyChanges(command) => out.changes(command),
            Self::Probe { hang_timeout_ms } => out.arg("PROBE").arg(hang_timeout_ms),
            Self::Promote {
                epoch,
                from,
                timeout,
            } => {
                out.arg(epoch);
                for address in from {
                    out.arg("FROM").arg(address);
                }
                out.option("TIMEOUT", timeout.map(|timeout| timeout.as_millis()))
            }
            Self::Demote { epoch } => out.arg(epoch),
            Self::Follow { epoch, primary } => out.arg(epoch).address(primary),
            Self::Peer { address, server_id } => out.address(address).arg(server_id),
            Self::Peers(peers) => peers.iter().fold(&mut out, |out, peer| {
                let password = peer.password.as_ref().map(Secret::expose);
                out.address(&peer.target)
                    .arg(peer.server_id)
                    .option("AUTH", password)
            }),
            Self::Members(server_ids) => out.args(server_ids),
            Self::Remove {
                server_id,
                is_forced,
            } => out.arg(server_id).flag("FORCE", *is_forced),
            Self::Resync { server_id } => out.args(server_id),
            Self::Instances(instance_ids) => out.args(instance_ids),
            Self::LateWrites(is_on) | Self::Await(is_on) => {
                out.arg(if *is_on { "ON" } else { "OFF" })
            }
            Self::Meet(addresses) => addresses.iter().fold(&mut out, Encoder::address),
            Self::Rw(RwCommand::Set(route)) => out.arg("SET").route(route),
            Self::Rw(RwCommand::Release(route)) => out.arg("RELEASE").route(route),
            Self::Rw(RwCommand::Open { revision }) => out.arg("OPEN").arg(revision),
            Self::Quorum(command) => out.quorum(command),
            Self::Import(ImportCommand::Start {
                source,
                replaces,
                is_encrypted,
                credentials,
            }) => out
                .address(source)
                .flag("REPLACE", *replaces)
                .flag("TLS", *is_encrypted)
                .flag("AUTH", !credentials.is_empty())
                .args(credentials.iter().map(Secret::expose)),
            Self::Import(ImportCommand::StartAt { url, replaces }) => {
                out.arg(url.expose()).flag("REPLACE", *replaces)
            }
            Self::Import(ImportCommand::Stop { is_forced }) => {
                out.arg("STOP").flag("FORCE", *is_forced)
            }
            Self::Bulk(
                BulkCommand::Backup { database } | BulkCommand::BackupDigest { database },
            ) => out.arg(database),
            Self::Bulk(BulkCommand::Digest { database }) => out.arg(database),
            Self::Bulk(BulkCommand::Restore {
                database,
                saved_database,
                piece,
            }) => out.arg(database).arg(saved_database).bytes(piece.clone()),
            Self::Bulk(BulkCommand::SliceDigests { database, slices }) => {
                out.arg(database).args(slices)
            }
            Self::Bulk(BulkCommand::KeyDigests { database, slice }) => out.arg(database).arg(slice),
            Self::Bulk(BulkCommand::Archive(command)) => out.archive(command),
            Self::Shards(command) => out.shards(command),
        };
        out.0
    }
}

/// The arguments of a request so far.
struct Encoder(Vec<Vec<u8>>);

impl Encoder {
    fn changes(&mut self, command: &KeyChangesCommand) -> &mut Self {
        let (verb, words) = match command {
            KeyChangesCommand::Follow(keys) => ("FOLLOW", keys),
            KeyChangesCommand::Read(words) => ("READ", words),
            KeyChangesCommand::Changes => return self.arg("CHANGES"),
        };
        self.arg(verb);
        self.0.extend_from_slice(words);
        self
    }

    fn archive(&mut self, command: &ArchiveCommand) -> &mut Self {
        match command {
            ArchiveCommand::Head => self.arg("HEAD"),
            ArchiveCommand::Read(None) => self.arg("READ"),
            ArchiveCommand::Read(Some(position)) => self.arg("READ").bytes(position.clone()),
            ArchiveCommand::Stored(progress) => self.arg("STORED").bytes(progress.clone()),
            ArchiveCommand::End => self.arg("END"),
        }
    }

    fn shards(&mut self, command: &ShardsCommand) -> &mut Self {
        match command {
            ShardsCommand::Status => self.arg("STATUS"),
            ShardsCommand::Set(assignment) => {
                let json = serde_json::to_vec(assignment).unwrap_or_default();
                self.arg("SET").bytes(json)
            }
            ShardsCommand::Directory(directory) => {
                let json = serde_json::to_vec(directory).unwrap_or_default();
                self.arg("DIRECTORY").bytes(json)
            }
            ShardsCommand::Announce(recipient, announcement) => {
                let json = serde_json::to_vec(announcement).unwrap_or_default();
                self.arg("ANNOUNCE").arg(recipient).bytes(json)
            }
            ShardsCommand::Size(id) => self.arg("SIZE").move_id(id),
            ShardsCommand::Definitions(id) => self.arg("DEFINITIONS").move_id(id),
            ShardsCommand::Pull(id, bytes) => self.arg("PULL").move_id(id).bytes(bytes.clone()),
            ShardsCommand::Give(id, version) => self.arg("GIVE").move_id(id).arg(version),
            ShardsCommand::Share(cluster, digest, definitions) => self
                .arg("SHARE")
                .arg(cluster)
                .arg(digest)
                .bytes(definitions.clone()),
            ShardsCommand::Relay(cluster, shard) => self.arg("RELAY").arg(cluster).arg(shard),
            ShardsCommand::Publish(cluster, messages) => {
                self.arg("PUBLISH").arg(cluster);
                for (channel, payload) in messages {
                    self.bytes(channel.clone()).bytes(payload.clone());
                }
                self
            }
        }
    }

    fn move_id(&mut self, id: &Move) -> &mut Self {
        self.arg(&id.cluster).arg(id.partition);
        match id.cancelled {
            0 => self.arg(id.number),
            cancelled => self.arg(format_args!("{}.{cancelled}", id.number)),
        }
    }

    fn bytes(&mut self, bytes: Vec<u8>) -> &mut Self {
        self.0.push(bytes);
        self
    }

    fn arg(&mut self, value: impl Display) -> &mut Self {
        self.bytes(value.to_string().into_bytes())
    }

    fn args(&mut self, values: impl IntoIterator<Item: Display>) -> &mut Self {
        values.into_iter().fold(self, |out, value| out.arg(value))
    }

    fn flag(&mut self, name: &str, is_set: bool) -> &mut Self {
        self.args(is_set.then_some(name))
    }

    fn option(&mut self, name: &str, value: Option<impl Display>) -> &mut Self {
        self.flag(name, value.is_some()).args(value)
    }

    fn address(&mut self, address: &Address) -> &mut Self {
        self.arg(&address.host).arg(address.port)
    }

    fn voters(&mut self, voters: &Voters) -> &mut Self {
        let sets = [&voters.current].into_iter().chain(&voters.earlier);
        let sets: Vec<String> = sets.map(|seats| seats.join(",")).collect();
        self.arg(voters.version).arg(sets.join("/"))
    }

    fn quorum(&mut self, command: &QuorumCommand) -> &mut Self {
        match command {
            QuorumCommand::Lead {
                epoch,
                voters,
                timeout,
                first,
                from,
                is_forced,
            } => {
                self.arg("LEAD").arg(epoch).voters(voters);
                self.arg(timeout.as_millis());
                self.option("FIRST", first.as_ref()).args(from);
                self.flag("FORCE", *is_forced)
            }
            QuorumCommand::Seal {
                term,
                candidate,
                server_id,
            } => {
                self.arg("SEAL").arg(term.epoch).arg(term.round);
                self.arg(candidate).arg(server_id)
            }
            QuorumCommand::Voters { epoch, voters } => self.arg("VOTERS").arg(epoch).voters(voters),
            QuorumCommand::Prefer {
                epoch,
                seen,
                preferences,
            } => {
                let json = serde_json::to_vec(preferences).unwrap_or_default();
                self.arg("PREFER").arg(epoch).arg(seen).bytes(json)
            }
        }
    }

    fn route(&mut self, route: &Route) -> &mut Self {
        let address = route.address.clone().unwrap_or_default();
        self.arg(route.revision)
            .arg(&route.holder)
            .address(&address);
        if route.is_inherited() {
            self.arg(route.epoch);
        }
        self
    }
}
