//! Turns objects and external members into wanted remotes, and those into the missing commands.

use std::collections::BTreeSet;

use tandem_api::Duplication;
use tandem_api::duplication::{
    ALL_PARTITIONS, ANY, Dial, Direction, DuplicationSpec, FailMode, OnExisting, Share, State,
};
use tandem_api::instances::bytes;
use tandem_proto::StoredDatabase;
use tandem_proto::status::duplication::{self as server, DefinitionKind, Phase, Terms};

use super::declared::Declared;
use super::gateway::RemoteView;
use super::invitation::{Invitation, SharedKey, check_cluster_name};
use super::step::Command;
use super::writer;
use crate::fleet::{Fleet, check_size};

const DATABASES_DEFAULT: u32 = 16;

/// Reason and message of a condition.
pub(super) type Problem = (&'static str, String);

/// A remote that an object or an external member asks for.
#[derive(Debug)]
pub(super) struct Wanted<'a> {
    /// `None` for an external member.
    pub(super) object: Option<&'a Duplication>,
    pub(super) spec: &'a DuplicationSpec,
    pub(super) terms: Result<Vec<Terms>, Problem>,
    pub(super) invitation: Result<&'a Invitation, Problem>,
}

/// Returns the problem of an object whose source is a single shard. Such an object has no effect.
pub(super) fn misdirected(fleet: &Fleet, object: &Duplication) -> Option<Problem> {
    (fleet.is_shard() && !object.spec.source.is_sharded()).then(|| {
        let message = format!(
            "{} is a shard; delete this Duplication, and create one whose source is the ShardedCluster",
            fleet.name
        );
        ("InvalidSpecification", message)
    })
}

/// Validates the declarations that are not [`misdirected`]. Returns them with the name of this
/// cluster, which is `fixed_name` or that in the first invitation.
pub(super) fn collect<'a>(
    fleet: &'a Fleet,
    declared: &'a Declared,
    fixed_name: Option<&'a str>,
) -> (Vec<Wanted<'a>>, Option<&'a str>) {
    let members = fleet.external.iter().map(|spec| (None, spec));
    let objects = declared.objects.iter();
    let objects = objects.filter(|object| misdirected(fleet, object).is_none());
    let objects = objects.map(|object| (Some(object), &object.spec));
    let (mut all, mut name) = (Vec::<Wanted<'a>>::new(), fixed_name);
    for (object, spec) in members.chain(objects) {
        let remote = &spec.remote.name;
        let terms = if all.iter().any(|one| one.spec.remote.name == *remote) {
            Err(format!(
                "An older Duplication or an external member already connects {} with {remote}; delete this one",
                spec.source.name
            ))
        } else {
            terms(fleet, spec)
        };
        let secret = &spec.remote.secret_name;
        let invitation = invitation(spec, declared, &mut name);
        all.push(Wanted {
            object,
            spec,
            terms: terms.map_err(|why| ("InvalidSpecification", why)),
            invitation: invitation
                .map_err(|why| ("NoInvitation", format!("Secret {secret}: {why}"))),
        });
    }
    (all, name)
}

fn invitation<'a>(
    spec: &DuplicationSpec,
    declared: &'a Declared,
    name: &mut Option<&'a str>,
) -> Result<&'a Invitation, String> {
    let found = declared.invitations.get(&spec.remote.secret_name);
    let found = found.ok_or("it does not exist; `kubectl tandem invite` creates it")?;
    let found = found.as_ref().map_err(String::clone)?;
    if spec.remote.dial == Dial::Out && found.addresses.is_empty() {
        return Err("it has no `addresses`; add them, or set spec.remote.dial to In".into());
    }
    if found.cluster == spec.remote.name {
        return Err("`cluster` is the name of the remote; set it to that of this cluster".into());
    }
    let name = *name.get_or_insert(&found.cluster);
    if name != found.cluster {
        return Err(format!(
            "it is for a cluster called {}, but this one is called {name}; ask for an invitation for {name}",
            found.cluster
        ));
    }
    Ok(found)
}

fn terms(fleet: &Fleet, spec: &DuplicationSpec) -> Result<Vec<Terms>, String> {
    if spec.source.is_sharded() && !spec.databases.is_empty() {
        return Err(ALL_PARTITIONS.into());
    }
    check_cluster_name(&spec.remote.name).map_err(|why| format!("spec.remote.name {why}"))?;
    if spec.writer != ANY {
        check_cluster_name(&spec.writer).map_err(|why| format!("spec.writer {why}"))?;
        if spec.direction != Direction::Both {
            return Err("spec.writer needs direction Both; remove it".into());
        }
    }
    let size = spec.keep.max_bytes.as_deref();
    if let Some(size) = size {
        check_size("spec.keep.maxBytes", size).map_err(|error| error.to_string())?;
    }
    let count = fleet
        .config
        .get("databases")
        .and_then(|text| text.parse().ok());
    let count = count.unwrap_or(DATABASES_DEFAULT);
    let mut pairs: Vec<(u32, u32)> = Vec::new();
    for database in &spec.databases {
        let (source, target) = (database.source, database.target);
        if source >= count {
            return Err(format!(
                "Database {source} does not exist; remove it, or raise `databases` in spec.config of {}",
                fleet.name
            ));
        }
        if pairs
            .iter()
            .any(|pair| pair.0 == source || pair.1 == target)
        {
            return Err("spec.databases contains a source or target twice; remove one".into());
        }
        pairs.push((source, target));
    }
    if pairs.is_empty() {
        pairs.extend((0..count).zip(0..));
    }
    let terms = pairs.into_iter().map(|(database, target)| Terms {
        database: StoredDatabase(database),
        remote: spec.remote.name.clone(),
        target: StoredDatabase(target),
        direction: match spec.direction {
            Direction::Both => server::Direction::Both,
            Direction::Out => server::Direction::Out,
            Direction::In => server::Direction::In,
        },
        merges: spec.on_existing == OnExisting::Merge,
        keep_bytes: size.and_then(bytes).map_or(0, |bytes| bytes as u64),
        keep_seconds: spec.keep.max_age_seconds.unwrap_or(0).into(),
        fail_mode: match spec.fail_mode {
            FailMode::Slow => server::FailMode::Slow,
            FailMode::Skip => server::FailMode::Skip,
        },
    });
    Ok(terms.collect())
}

impl Wanted<'_> {
    /// Returns the duplications that have left the specification. Only an explicit list removes a database, because the
    /// default depends on the configuration.
    pub(super) fn dropped<'f>(&self, found: &RemoteView<'f>) -> RemoteView<'f> {
        let listed = self.terms.as_ref().ok();
        let listed = listed.filter(|_| !self.spec.databases.is_empty());
        let mut duplications = found.duplications.clone();
        duplications.retain(|one| {
            listed.is_some_and(|all| all.iter().all(|it| it.database != one.terms.database))
        });
        RemoteView {
            duplications,
            ..*found
        }
    }

    /// Returns the commands that make the definitions on the gateway match. Without a usable
    /// invitation, the keys and addresses stay as they are.
    pub(super) fn commands(&self, found: &RemoteView<'_>) -> Vec<Command> {
        let mut commands = Vec::new();
        let Ok(all) = &self.terms else {
            return commands;
        };
        if let Ok(invitation) = self.invitation {
            let addresses = match self.spec.remote.dial {
                Dial::Out => invitation.addresses.clone(),
                Dial::In => Vec::new(),
            };
            let ids: Vec<String> = invitation.keys.iter().map(SharedKey::id).collect();
            let known = found.remote;
            if known.is_none_or(|known| known.addresses != addresses || known.key_ids != ids) {
                commands.push(Command::Remote(invitation.keys.clone(), addresses));
            }
        } else if found.remote.is_none() {
            return commands;
        }
        let is_paused = self.spec.state == State::Paused;
        for terms in all {
            let known = found.database(terms.database);
            // The server refuses another target or direction, and the status shows its answer.
            if known.is_none_or(|known| known.terms != *terms) {
                let initial_writer = writer::initial(self.spec, found);
                commands.push(Command::Add {
                    terms: terms.clone(),
                    is_paused,
                    initial_writer: initial_writer.filter(|_| known.is_none()),
                });
            }
            if let Some(known) = known.filter(|known| (known.phase == Phase::Paused) != is_paused) {
                let command = if is_paused {
                    Command::Pause
                } else {
                    Command::Start
                };
                commands.push(command(terms.database, known.id));
            }
        }
        let shares = shares(self.spec);
        let known = found.remote.map_or_default(|it| it.shares.clone());
        if shares != known {
            commands.push(Command::Share(shares));
        }
        commands
    }
}

/// Returns the definitions that a specification agrees to share.
pub(super) fn shares(spec: &DuplicationSpec) -> BTreeSet<DefinitionKind> {
    let kind = |share: &Share| match share {
        Share::Users => DefinitionKind::Users,
        Share::Functions => DefinitionKind::Functions,
    };
    spec.share.iter().map(kind).collect()
}
