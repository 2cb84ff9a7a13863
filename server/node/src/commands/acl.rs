//! `ACL` and its subcommands.

use super::context::Context;
use super::data::commit;
use super::resolve::database;
use super::step::Step;
use crate::auth::account::{Account, UserSource};
use crate::auth::hashes;
use crate::auth::users::Users;
use crate::state::server::Server;
use tandem_acl::{DEFAULT_USER, DefaultChannels, Selector, User, is_user_name};
use tandem_instance::base::memory::definition_bytes_max;
use tandem_instance::base::random::{random_hex, random_u64};
use tandem_merge::{Draft, Kind};
use tandem_proto::Refusal;
use tandem_proto::command::{
    Category, CommandId, Named, lookup, refuse_arity, refuse_subcommand, write_help,
};
use tandem_proto::number::parse_i64;
use tandem_proto::reply::{NOT_INTEGER, Reply};
use tandem_store::{SYSTEM, StoreError};

/// Largest number of rules in a command, and of a user.
const RULES_MAX: usize = 20_000;
/// Memory of a user besides its name and rules.
const USER_BYTES: usize = 512;

pub(super) fn run(
    context: &mut Context<'_>,
    step: Step<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), StoreError> {
    let server = context.server;
    let args = step.args;
    let users = &server.frontend.users;
    match (args[1].to_ascii_lowercase().as_slice(), &args[2..]) {
        (b"setuser", [name, rules @ ..]) => {
            let channels = server.instance.config.read().acl_pubsub_default;
            change(context, reply, |draft, reply| {
                let mut result = set_user(users, name, rules, channels, draft);
                // The same command may have removed a password by way of another shard.
                if result.is_err() && server.sharing.is_repeated(hashes::USERS, name) {
                    let additions: Vec<_> =
                        rules.iter().filter_map(|rule| addition_of(rule)).collect();
                    let all = additions
                        .iter()
                        .map(Vec::as_slice)
                        .chain(rules.iter().copied());
                    result = set_user(users, name, &all.collect::<Vec<_>>(), channels, draft);
                }
                result.map(|()| reply.ok())
            })?;
        }
        (b"deluser", names) => change(context, reply, |draft, reply| {
            delete_users(users, names, draft).map(|count| reply.integer(count as i64))
        })?,
        (b"getuser", [name]) => match users.find_latest(name) {
            Some(account) => describe(&account.user, reply),
            None => reply.null(),
        },
        (b"list", _) => write_all(users.all().iter().map(|one| line(one)), reply),
        (b"users", _) => write_all(users.all().iter().map(|one| &one.name), reply),
        (b"whoami", _) => reply.bulk(context.session.user.account.name.as_bytes()),
        (b"cat", []) => write_all(Category::ALL.map(|one| one.name), reply),
        (b"cat", [name]) => list_category(name, reply),
        (b"dryrun", [name, command @ ..]) => dry_run(users, name, command, reply),
        (b"genpass", []) => generate_password(b"256", reply),
        (b"genpass", [bits]) => generate_password(bits, reply),
        (b"log", []) => users.denials.write(10, reply),
        (b"log", [word]) if word.eq_ignore_ascii_case(b"reset") => {
            users.denials.reset();
            reply.ok();
        }
        (b"log", [count]) => match parse_i64(count) {
            Some(count) => users.denials.write(count.max(0) as usize, reply),
            None => reply.error(NOT_INTEGER),
        },
        (b"load", _) => load(server, reply),
        (b"save", _) => {
            if let Some(database) = server.instance.store.get(SYSTEM) {
                database.make_durable()?;
                server.instance.logs.announce_durable();
            }
            reply.ok();
        }
        (b"help", _) => write_help(CommandId::Acl.spec(), reply),
        _ => reply.error_display(format_args!(
            "ERR unknown subcommand or wrong number of arguments for '{}'. Try ACL HELP.",
            String::from_utf8_lossy(args[1])
        )),
    }
    // The next command of a pipeline already runs with the new permissions.
    context.session.review(server);
    Ok(())
}

/// Changes the stored users with one record, unless `edit` refuses.
fn change(
    context: &mut Context<'_>,
    reply: &mut Reply<'_>,
    edit: impl FnOnce(&mut Draft<'_>, &mut Reply<'_>) -> Result<(), Refusal>,
) -> Result<(), StoreError> {
    let server = context.server;
    let session = &mut *context.session;
    let turn = &mut *context.turn;
    if let Err(refusal) = server.accepts_user_changes() {
        reply.refusal(&refusal);
        return Ok(());
    }
    session.mark_writer(server);
    let users = &server.frontend.users;
    let mut locked = database(server, SYSTEM)?.lock_keys(hashes::KEYS.into_iter(), turn.now)?;
    users.load_locked(&server.instance, &mut locked)?;
    let (edited, effects) = locked.draft(|draft| edit(draft, reply))?;
    if let Err(refusal) = edited {
        reply.refusal(&refusal);
        return Ok(());
    }
    turn.effects = effects;
    commit(&mut locked, session, turn)?;
    server.sharing.changed.notify_one();
    users.load_locked(&server.instance, &mut locked)?;
    session.awaited.user_change = users.last_change();
    Ok(())
}

/// Returns the rule that adds the password which this one removes.
fn addition_of(rule: &[u8]) -> Option<Vec<u8>> {
    match rule {
        [b'<', password @ ..] => Some([b">", password].concat()),
        [b'!', hash @ ..] => Some([b"#", hash].concat()),
        _ => None,
    }
}

fn set_user(
    users: &Users,
    name: &[u8],
    rules: &[&[u8]],
    channels: DefaultChannels,
    draft: &mut Draft<'_>,
) -> Result<(), Refusal> {
    let text = str::from_utf8(name).ok().filter(|name| is_user_name(name));
    let Some(text) = text else {
        return Err(Refusal::err(
            "Usernames can't contain spaces or null characters, and must be non-empty UTF-8",
        ));
    };
    users.check_changeable(text)?;
    if rules.len() > RULES_MAX {
        return Err(too_many_rules());
    }
    let before = users.find_latest(name);
    let former_rules = before.as_ref().map(|account| account.user.rules());
    let id = match before.as_ref().map(|account| account.source) {
        Some(UserSource::Stored(id)) => id,
        _ => random_u64(),
    };
    let user = before
        .map_or_else(|| User::new(channels), |account| account.user.clone())
        .with_rules(rules.iter().copied(), channels)
        .map_err(Refusal::err)?;
    check_size(name, former_rules.as_deref(), &user.rules(), draft)?;
    hashes::write(draft, name, id, user, rules, channels);
    Ok(())
}

fn too_many_rules() -> Refusal {
    Refusal::err(format_args!(
        "a user can have at most {RULES_MAX} rules; cover the keys or channels with fewer patterns"
    ))
}

/// Fails if the passwords, patterns and selectors of a user grow beyond a limit. Commands do not count, and a user that
/// does not grow is always accepted, so that access can be revoked.
fn check_size(
    name: &[u8],
    before: Option<&[Vec<u8>]>,
    after: &[Vec<u8>],
    draft: &Draft<'_>,
) -> Result<(), Refusal> {
    let size = |rules: &[Vec<u8>]| {
        let adds = |rule: &&Vec<u8>| rule.first().is_some_and(|it| b"#~%&(".contains(it));
        name.len() + USER_BYTES + rules.iter().filter(adds).map(Vec::len).sum::<usize>()
    };
    let growth = size(after).saturating_sub(before.map_or(0, size));
    if growth == 0 {
        return Ok(());
    }
    if after.len() > RULES_MAX {
        return Err(too_many_rules());
    }
    let count = draft.element_count(hashes::USERS, Kind::Hash);
    let stored = draft.memory_bytes(hashes::USERS).unwrap_or(0) + count * USER_BYTES;
    let bytes_max = definition_bytes_max();
    if stored + growth > bytes_max {
        return Err(Refusal::err(format_args!(
            "the users can take at most {bytes_max} bytes; remove unused ones with ACL DELUSER"
        )));
    }
    Ok(())
}

/// Returns the number of users that existed.
fn delete_users(users: &Users, names: &[&[u8]], draft: &mut Draft<'_>) -> Result<usize, Refusal> {
    let mut count = 0;
    for name in names {
        if *name == DEFAULT_USER.as_bytes() {
            return Err(Refusal::err("The 'default' user cannot be removed"));
        }
        users.check_changeable(&String::from_utf8_lossy(name))?;
        count += usize::from(hashes::delete(draft, name));
    }
    Ok(count)
}

fn load(server: &Server, reply: &mut Reply<'_>) {
    let config = server.instance.config.read().clone();
    if config.aclfile.is_none() {
        return reply.error(
            "ERR This Redis instance is not configured to use an ACL file. Create users with ACL \
             SETUSER, or restart with `--aclfile FILE`.",
        );
    }
    match server.frontend.users.load_file(&config) {
        Ok(()) => reply.ok(),
        Err(error) => reply.error_display(format_args!("ERR {error}")),
    }
}

fn write_all(texts: impl IntoIterator<Item = impl AsRef<[u8]>>, reply: &mut Reply<'_>) {
    reply.bulks(&texts.into_iter().collect::<Vec<_>>());
}

/// Returns a user as a line of an ACL file.
fn line(account: &Account) -> Vec<u8> {
    let head = format!("user {} ", account.name).into_bytes();
    [head, account.user.rules().join(&b' ')].concat()
}

/// Writes the reply of `ACL GETUSER`.
fn describe(user: &User, reply: &mut Reply<'_>) {
    let permissions = |selector: &Selector, reply: &mut Reply<'_>| {
        for (name, rules) in [
            ("commands", selector.command_rules()),
            ("keys", selector.key_rules()),
            ("channels", selector.channel_rules()),
        ] {
            reply.bulk(name.as_bytes());
            reply.bulk(&rules.join(&b' '));
        }
    };
    reply.map(6);
    reply.bulk(b"flags");
    reply.set(user.flags().len());
    for flag in user.flags() {
        reply.bulk(flag.as_bytes());
    }
    reply.bulk(b"passwords");
    write_all(user.hashes(), reply);
    let selectors = user.selectors();
    permissions(&selectors[0], reply);
    reply.bulk(b"selectors");
    reply.array(selectors.len() - 1);
    for selector in &selectors[1..] {
        reply.map(3);
        permissions(selector, reply);
    }
}

fn list_category(name: &[u8], reply: &mut Reply<'_>) {
    let Some(category) = Category::find(name) else {
        let name = String::from_utf8_lossy(name);
        return reply.error_display(format_args!("ERR Unknown category '{name:.128}'"));
    };
    let members = Named::all().filter(|one| category.contains(*one));
    write_all(members.map(|one| one.name().into_owned()), reply);
}

fn dry_run(users: &Users, name: &[u8], args: &[&[u8]], reply: &mut Reply<'_>) {
    let text = String::from_utf8_lossy;
    let Some(account) = users.find_latest(name) else {
        return reply.error_display(format_args!("ERR User '{}' not found", text(name)));
    };
    let Some(spec) = lookup(args[0]) else {
        return reply.error_display(format_args!("ERR Command '{}' not found", text(args[0])));
    };
    if !spec.accepts(args.len()) {
        return refuse_arity(spec, reply);
    }
    if refuse_subcommand(spec, args, reply) {
        return;
    }
    let named = Named::of(spec, args);
    match account.user.check(named, args) {
        Ok(()) => reply.ok(),
        Err(denial) => reply.bulk(denial.explain(&account.name, named, args).as_bytes()),
    }
}

fn generate_password(bits: &[u8], reply: &mut Reply<'_>) {
    match parse_i64(bits) {
        Some(bits @ 1..=4096) => reply.bulk(random_hex((bits as usize).div_ceil(4)).as_bytes()),
        Some(_) => reply.error(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive \
             number up to 4096",
        ),
        None => reply.error(NOT_INTEGER),
    }
}
