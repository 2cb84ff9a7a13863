//! Events of commands, with the names of Redis.

use super::event::{Event, KeyEvent};
use super::view::{KeyState, KeyStates, View};
use tandem_config::EventClasses;
use tandem_execute::{CopyRequest, has_expiry_time};
use tandem_proto::command::{Access, CommandId, CommandSpec};
use tandem_proto::number::parse_i64;

/// A completed command.
#[derive(Debug)]
pub struct Ran<'a, 'k> {
    pub database: u32,
    pub spec: &'static CommandSpec,
    /// Arguments, including the command's name.
    pub args: &'a [&'k [u8]],
    /// Whether the command has changed anything.
    pub has_changed: bool,
}

fn takes(access: Access) -> bool {
    matches!(access, Access::Take | Access::Delete | Access::Remove)
}

impl<'k> Ran<'_, 'k> {
    /// Returns the events in order. `before` is the earlier state of the keys.
    pub fn events(&self, before: &KeyStates, view: &impl View) -> Vec<KeyEvent<'k>> {
        use CommandId::{BLMove, BLMoveM, BRPopLPush, LMove, LMoveM, RPopLPush};
        let mut events = Vec::new();
        let mut happened = |event, key| {
            events.push(KeyEvent {
                database: self.database,
                event,
                key,
            });
        };
        let keys = self.spec.keys_with_access(self.args).zip(before);
        let mut keys: Vec<_> = keys
            .map(|((key, access), before)| (key, access, *before))
            .collect();
        let is_read = |access| matches!(access, Access::Look | Access::Read);
        for (key, access, before) in &keys {
            if is_read(*access) && !before.exists {
                happened(Event::MISS, *key);
            }
        }
        if !self.has_changed {
            return events;
        }
        if pops_one(self.spec.id) {
            keys.retain(|(_, _, before)| before.exists);
            keys.truncate(1);
        }
        if matches!(
            self.spec.id,
            LMove | BLMove | LMoveM | BLMoveM | RPopLPush | BRPopLPush
        ) {
            keys.reverse();
        }
        for (key, access, before) in keys {
            if is_read(access) {
                continue;
            }
            let after = view.state(self.spec.id, self.args, key);
            if after.has_consumer && !before.has_consumer {
                happened(
                    Event::new(EventClasses::STREAM, "xgroup-createconsumer"),
                    key,
                );
            }
            if before.entries.is_some()
                && (before.entries, before.additions) == (after.entries, after.additions)
            {
                continue;
            }
            if before.members.is_some() && before.members == after.members {
                continue;
            }
            let (existed, exists) = (before.exists, after.exists);
            let event = event(self.spec.id, self.args, access);
            if exists && !takes(access) && (!existed || recreates(self.spec.id)) {
                happened(Event::NEW, key);
            }
            if let Some(event) = event.filter(|_| exists || takes(access)) {
                happened(event, key);
            }
            if before.additions.is_some() && after.entries <= before.entries {
                happened(Event::new(EventClasses::STREAM, "xtrim"), key);
            }
            if let Some(event) = self.expiry_event(before, after) {
                happened(event, key);
            }
            let is_renamed = event.is_some_and(|event| event.name == "rename_from");
            if existed && !exists && !is_renamed {
                happened(Event::DEL, key);
            }
        }
        events
    }

    /// Returns the event for the change of an expiry that is not the command's own event.
    fn expiry_event(&self, before: KeyState, after: KeyState) -> Option<Event> {
        use CommandId::{HGetEx, HSetEx, IncrEx, PSetEx, SetEx};
        let (id, args) = (self.spec.id, self.args);
        let of_hash = |name| Some(Event::new(EventClasses::HASH, name));
        if let Some((before, after)) = before.named_fields.zip(after.named_fields) {
            // A time that has passed removes the fields.
            let has_removed = after < before || id == HSetEx && after == 0;
            return of_hash(if has_removed { "hdel" } else { "hexpire" });
        }
        let sets_expiry = match id {
            _ if !after.exists => false,
            HGetEx => return of_hash("hpersist"),
            IncrEx if before.has_expiry && !after.has_expiry => {
                return Some(Event::new(EventClasses::GENERIC, "persist"));
            }
            IncrEx if before.has_expiry && has_option(args, &["enx"]) => false,
            IncrEx => has_option(args, &["ex", "px", "exat", "pxat"]),
            SetEx | PSetEx => true,
            _ => has_expiry_time(id, args),
        };
        sets_expiry.then_some(Event::EXPIRE)
    }
}

/// Returns the events of a key that was moved or copied from one database to another.
pub fn transfer<'k>(request: &CopyRequest<'k>, from: u32, to: u32) -> Vec<KeyEvent<'k>> {
    let (source, target) = (request.source, request.target);
    let generic = |name| Event::new(EventClasses::GENERIC, name);
    let one = |database, event, key| KeyEvent {
        database,
        event,
        key,
    };
    let created = one(to, Event::NEW, target);
    if request.moves {
        let moved = one(from, generic("move_from"), source);
        vec![created, moved, one(to, generic("move_to"), target)]
    } else {
        vec![created, one(to, generic("copy_to"), target)]
    }
}

/// Whether a command pops from the first non-empty key.
fn pops_one(id: CommandId) -> bool {
    use CommandId::{BLMPop, BLPop, BRPop, BZMPop, BZPopMax, BZPopMin, LMPop, ZMPop};
    matches!(
        id,
        LMPop | BLMPop | BLPop | BRPop | ZMPop | BZMPop | BZPopMin | BZPopMax
    )
}

/// Whether a command replaces the previous contents of a key.
fn recreates(id: CommandId) -> bool {
    use CommandId::{Copy, Rename, RenameNx, Restore};
    matches!(id, Copy | Rename | RenameNx | Restore)
}

fn is_any(word: &[u8], words: &[&str]) -> bool {
    words
        .iter()
        .any(|one| word.eq_ignore_ascii_case(one.as_bytes()))
}

/// Whether one of these words follows the key.
fn has_option(args: &[&[u8]], words: &[&str]) -> bool {
    args[2..].iter().any(|word| is_any(word, words))
}

fn increments(args: &[&[u8]]) -> bool {
    let mut options = args[2..]
        .iter()
        .take_while(|word| is_any(word, &["nx", "xx", "gt", "lt", "ch", "incr"]));
    options.any(|word| is_any(word, &["incr"]))
}

/// Returns the event of a subcommand of `XGROUP`.
fn group_event(name: &[u8]) -> Option<&'static str> {
    Some(match name.to_ascii_lowercase().as_slice() {
        b"create" => "xgroup-create",
        b"createconsumer" => "xgroup-createconsumer",
        b"delconsumer" => "xgroup-delconsumer",
        b"destroy" => "xgroup-destroy",
        b"setid" => "xgroup-setid",
        _ => return None,
    })
}

/// Returns the event of a command for a key with this kind of access, or `None` if only removals
/// and changes of expiry are published.
fn event(id: CommandId, args: &[&[u8]], access: Access) -> Option<Event> {
    use CommandId as Id;
    let is_left = |at: usize| args.get(at).is_some_and(|word| is_any(word, &["left"]));
    let pop = |at| if is_left(at) { "lpop" } else { "rpop" };
    // Returns the argument after the list of keys, whose length is at index `count`.
    let after_keys = |count: usize| {
        let keys = args.get(count).and_then(|word| parse_i64(word));
        keys.map_or(0, |keys| count + 1 + keys as usize)
    };
    let zpop = |at: usize| match args.get(at) {
        Some(word) if is_any(word, &["min"]) => "zpopmin",
        _ => "zpopmax",
    };
    let name = match id {
        Id::Del
        | Id::Unlink
        | Id::GetDel
        | Id::DelEx
        | Id::DelIfEq
        | Id::HGetEx
        | Id::HExpire
        | Id::HPExpire
        | Id::HExpireAt
        | Id::HPExpireAt
        | Id::PfDebug
        | Id::XAck
        | Id::XAutoClaim
        | Id::XCfgSet
        | Id::XClaim
        | Id::XIdmpRecord
        | Id::XNack
        | Id::XReadGroup => return None,
        Id::XGroup => group_event(args[1])?,
        Id::XDelEx | Id::XAckDel => "xdel",
        Id::PfMerge => "pfadd",
        Id::JsonForget => "json.del",
        Id::BfMAdd | Id::BfInsert => "bf.add",
        Id::GetSet
        | Id::SetNx
        | Id::SetEx
        | Id::PSetEx
        | Id::MSet
        | Id::MSetEx
        | Id::MSetNx
        | Id::BitOp => "set",
        Id::IncrEx if has_option(args, &["byfloat"]) => "incrbyfloat",
        Id::Incr | Id::IncrEx | Id::Decr | Id::DecrBy => "incrby",
        Id::SetBit | Id::BitField => "setbit",
        Id::HSetNx | Id::HMSet | Id::HSetEx => "hset",
        Id::HGetDel => "hdel",
        Id::BLPop => "lpop",
        Id::BRPop => "rpop",
        Id::LMPop => pop(after_keys(1)),
        Id::BLMPop => pop(after_keys(2)),
        Id::LMove | Id::BLMove | Id::LMoveM | Id::BLMoveM if takes(access) => pop(3),
        Id::LMove | Id::BLMove | Id::LMoveM | Id::BLMoveM if is_left(4) => "lpush",
        Id::LMove | Id::BLMove | Id::LMoveM | Id::BLMoveM | Id::RPushX => "rpush",
        Id::RPopLPush | Id::BRPopLPush if takes(access) => "rpop",
        Id::RPopLPush | Id::BRPopLPush | Id::LPushX => "lpush",
        Id::SMove if takes(access) => "srem",
        Id::SMove => "sadd",
        Id::ZIncrBy => "zincr",
        Id::ZAdd if increments(args) => "zincr",
        Id::BZPopMin => "zpopmin",
        Id::BZPopMax => "zpopmax",
        Id::ZMPop => zpop(after_keys(1)),
        Id::BZMPop => zpop(after_keys(2)),
        Id::GeoAdd => "zadd",
        Id::GeoRadius | Id::GeoRadiusByMember => "georadiusstore",
        Id::GetEx if has_option(args, &["persist"]) => "persist",
        Id::GetEx | Id::Expire | Id::PExpire | Id::ExpireAt | Id::PExpireAt => "expire",
        Id::Rename | Id::RenameNx if takes(access) => "rename_from",
        Id::Rename | Id::RenameNx => "rename_to",
        Id::Copy => "copy_to",
        Id::Sort => "sortstore",
        _ => id.spec().name,
    };
    let class = match id {
        Id::Sort => EventClasses::LIST,
        Id::GetEx => EventClasses::GENERIC,
        _ => tandem_execute::kind_of(id.spec().group)
            .map_or(EventClasses::GENERIC, super::event::class_of),
    };
    Some(Event::new(class, name))
}
