//! Events of commands, with the names of Redis.

use super::event::{Event, KeyEvent};
use super::fields;
use super::view::{KeyState, KeyStates, View};
use std::collections::HashSet;
use tandem_config::EventClasses;
use tandem_execute::{CopyRequest, has_expiry_time};
use tandem_merge::{Draft, Kind};
use tandem_proto::StoredDatabase;
use tandem_proto::command::{Access, CommandId, CommandSpec};
use tandem_proto::number::parse_i64;

/// A completed command.
#[derive(Debug)]
pub struct Ran<'a, 'k> {
    pub database: StoredDatabase,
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
        view.with_draft(|draft| {
            let mut events = self.events_of_keys(&before.keys, draft);
            if !before.fields.is_empty() {
                fields::attach(self.spec.id, self.args, &before.fields, draft, &mut events);
            }
            events
        })
    }

    fn events_of_keys(&self, before: &[KeyState], draft: &Draft<'_>) -> Vec<KeyEvent<'k>> {
        let id = self.spec.id;
        let mut events = Vec::new();
        let mut written = Vec::new();
        for ((key, access), before) in self.spec.keys_with_access(self.args).zip(before) {
            if !matches!(access, Access::Look | Access::Read) {
                written.push((key, access, *before));
            } else if !before.exists() {
                events.push(KeyEvent::new(self.database, Event::MISS, key));
            }
        }
        if !self.has_changed {
            return events;
        }
        if pops_one(id) {
            written.retain(|(_, _, before)| before.exists());
            written.truncate(1);
        }
        if moves_elements(id) {
            written.reverse();
        }
        let has_several = written.len() > 1;
        let mut seen = HashSet::new();
        for (key, access, mut before) in written {
            let after = KeyState::read(id, self.args, key, draft);
            // A key that is named twice is created or removed once.
            if has_several && !seen.insert(key) {
                before.kind = after.kind;
            }
            let found = self.events_of_key(access, before, after).into_iter();
            events.extend(found.map(|event| KeyEvent::new(self.database, event, key)));
        }
        if matches!(id, CommandId::Rename | CommandId::RenameNx) {
            // Redis creates the target before it announces the renaming.
            events.sort_by_key(|one| one.event != Event::NEW);
        }
        events
    }

    /// Returns the events of a key that the command may have written.
    fn events_of_key(&self, access: Access, before: KeyState, after: KeyState) -> Vec<Event> {
        let id = self.spec.id;
        let mut events = Vec::new();
        if after.has_consumer && !before.has_consumer {
            events.push(Event::new(EventClasses::STREAM, "xgroup-createconsumer"));
        }
        let has_same_entries = before.entries.is_some()
            && (before.entries, before.additions) == (after.entries, after.additions);
        let has_same_members = before.members.is_some() && before.members == after.members;
        if has_same_entries || has_same_members {
            return events;
        }
        let own = event(id, self.args, access);
        let replacement = Event::of_replacement(before.kind, after.kind);
        if after.exists() && !takes(access) && (!before.exists() || recreates(id)) {
            events.push(Event::NEW);
        }
        if own.is_some_and(overwrites) {
            events.extend_from_slice(replacement);
        }
        if after.exists() || takes(access) {
            events.extend(own);
        }
        if recreates(id) {
            events.extend_from_slice(replacement);
        }
        if before.additions.is_some() && after.entries <= before.entries {
            events.push(Event::new(EventClasses::STREAM, "xtrim"));
        }
        events.extend(self.expiry_event(before, after));
        let is_renamed = own.is_some_and(|event| event.name == "rename_from");
        if before.exists() && !after.exists() && !is_renamed {
            events.push(Event::DEL);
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
            _ if !after.exists() => false,
            HGetEx => return of_hash("hpersist"),
            IncrEx if before.has_expiry && !after.has_expiry => {
                return Some(Event::new(EventClasses::GENERIC, "persist"));
            }
            IncrEx if before.has_expiry && has_option(args, &["enx"]) => false,
            IncrEx => has_option(args, &["ex", "px", "exat", "pxat"]),
            SetEx | PSetEx | CommandId::PkSetExAt => true,
            _ => has_expiry_time(id, args),
        };
        sets_expiry.then_some(Event::EXPIRE)
    }
}

/// Returns the events of a key that was moved or copied from one database to another. `kinds` are the types of the target
/// before and afterwards.
pub fn transfer<'k>(
    request: &CopyRequest<'k>,
    from: StoredDatabase,
    to: StoredDatabase,
    kinds: [Option<Kind>; 2],
) -> Vec<KeyEvent<'k>> {
    let generic = |name| Event::new(EventClasses::GENERIC, name);
    let on_target = |event| KeyEvent::new(to, event, request.target);
    let mut events = vec![on_target(Event::NEW)];
    if request.moves {
        events.push(KeyEvent::new(from, generic("move_from"), request.source));
        events.push(on_target(generic("move_to")));
    } else {
        events.push(on_target(generic("copy_to")));
    }
    let replacement = Event::of_replacement(kinds[0], kinds[1]);
    events.extend(replacement.iter().copied().map(on_target));
    events
}

/// Whether a command moves elements between lists. The events of its target come first.
fn moves_elements(id: CommandId) -> bool {
    use CommandId::{BLMove, BLMoveM, BRPopLPush, LMove, LMoveM, RPopLPush};
    matches!(
        id,
        LMove | BLMove | LMoveM | BLMoveM | RPopLPush | BRPopLPush
    )
}

/// Whether an event replaces the whole value of a key without creating the key again.
fn overwrites(event: Event) -> bool {
    let stores_result = event.name.ends_with("store") && event.name != "restore";
    stores_result || event.name == "set"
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
        | Id::DelVx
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
        | Id::PkSetExAt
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
