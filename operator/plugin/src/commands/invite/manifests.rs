//! Computes the objects that each of two clusters needs for a duplication.

use kube::ResourceExt as _;
use serde::Serialize;
use tandem_api::duplication::{Dial, Direction, DuplicationSpec, OnExisting, Remote, Source};
use tandem_api::{DoubleMaster, Duplication, Object as _, labels};
use tandem_operator_core::resource::invitation::to_secret;
use tandem_operator_core::resource::yaml;
use tandem_plan::duplication::{Invitation, SharedKey};

use crate::args::Invite;
use crate::cluster::api::Resource;
use crate::error::Error;

/// The inviting side of a duplication.
#[derive(Debug)]
pub(super) struct Host<'a> {
    options: &'a Invite,
    pub(super) spec: DuplicationSpec,
    /// The resource in the other cluster.
    guest: Source,
    /// Whether neither an object nor an external member declares the remote yet.
    is_new: bool,
}

impl<'a> Host<'a> {
    /// Uses the external member or the object that names the remote, if there is one.
    pub(super) fn new(
        options: &'a Invite,
        resource: &Resource,
        objects: &[Duplication],
    ) -> Result<Self, Error> {
        let source = source(options, resource)?;
        let guest = guest(options, &source)?;
        let mut specs = objects.iter().map(|object| &object.spec);
        let known = specs.find(|spec| spec.source == source && spec.remote.name == options.to);
        if known.is_some_and(|spec| spec.remote.dial == Dial::Out) {
            let problem = format!("this cluster was invited by {}", options.to);
            return Err(Error::invalid(problem, "run the command in that cluster"));
        }
        let mut members = resource.spec.members.iter();
        let member = members.find(|member| member.name == options.to);
        let external = member.and_then(|member| member.external.clone());
        let is_new = known.is_none() && external.is_none();
        let remote = Remote {
            name: options.to.clone(),
            secret_name: external.map_or_else(
                || secret_name(&source.name, &options.to),
                |external| external.secret_name,
            ),
            dial: Dial::In,
        };
        let mut spec = known
            .cloned()
            .unwrap_or_else(|| DuplicationSpec::new(source, remote));
        if let Some(writer) = &options.writer {
            spec.writer.clone_from(writer);
        }
        if is_new {
            spec.share.clone_from(&options.share);
        } else if options.share.iter().any(|it| !spec.share.contains(it)) {
            return Err(Error::invalid(
                format!("{} is already declared, without sharing these", options.to),
                "set spec.share in its Duplication, and omit --share",
            ));
        }
        Ok(Self {
            options,
            spec,
            guest,
            is_new,
        })
    }

    /// Returns the object to create here.
    pub(super) fn object(&self) -> Option<Duplication> {
        self.is_new.then(|| object(self.spec.clone()))
    }

    /// Returns the invitation to store here. `known` is the stored one, and `name` that of this
    /// cluster in other duplications.
    pub(super) fn invitation(
        &self,
        known: Option<&Invitation>,
        name: Option<&String>,
    ) -> Result<Invitation, Error> {
        let name = known.map(|known| &known.cluster).or(name);
        let asked = self.options.own_name.as_ref();
        if let Some(name) = name.filter(|name| asked.is_some_and(|asked| asked != *name)) {
            return Err(Error::invalid(
                format!("this cluster is already called {name}"),
                "omit --as",
            ));
        }
        let cluster = name.or(asked).unwrap_or(&self.spec.source.name).clone();
        if cluster == self.options.to {
            return Err(Error::invalid(
                format!("both clusters would be called {cluster}"),
                "use different names for --as and --to",
            ));
        }
        let mut keys = known.map_or_default(|known| known.keys.clone());
        if keys.is_empty() || self.options.renew {
            let mut random = [0; 32];
            getrandom::fill(&mut random)
                .map_err(|error| Error::Runtime(std::io::Error::other(error.to_string())))?;
            keys.insert(0, SharedKey::new(random));
            keys.truncate(2);
        }
        Ok(Invitation {
            cluster,
            keys,
            addresses: Vec::new(),
        })
    }

    /// Returns the manifest for the other cluster. A renewal leaves its object as it is.
    pub(super) fn guest(
        &self,
        own: &Invitation,
        addresses: Vec<(String, u16)>,
    ) -> Result<String, Error> {
        let (options, source) = (self.options, self.guest.clone());
        let remote = Remote {
            name: own.cluster.clone(),
            secret_name: secret_name(&source.name, &own.cluster),
            dial: Dial::Out,
        };
        let invitation = Invitation {
            cluster: options.to.clone(),
            keys: own.keys.iter().take(1).cloned().collect(),
            addresses,
        };
        let secret = document(&to_secret(&remote.secret_name, &invitation))?;
        if options.renew {
            return Ok(secret);
        }
        let mut spec = DuplicationSpec::new(source, remote);
        spec.writer.clone_from(&self.spec.writer);
        spec.share.clone_from(&self.spec.share);
        spec.databases.clone_from(&self.spec.databases);
        for database in &mut spec.databases {
            std::mem::swap(&mut database.source, &mut database.target);
        }
        spec.direction = match self.spec.direction {
            Direction::Both => Direction::Both,
            Direction::Out => Direction::In,
            Direction::In => Direction::Out,
        };
        if options.merge {
            spec.on_existing = OnExisting::Merge;
        }
        Ok(secret + &document(&object(spec))?)
    }
}

/// Returns the inviting resource. A shard stands for its cluster.
fn source(options: &Invite, resource: &Resource) -> Result<Source, Error> {
    match resource.labels().get(labels::CLUSTER) {
        Some(cluster) if *cluster == options.name => Ok(Source::sharded(cluster)),
        Some(cluster) => Err(Error::invalid(
            format!("`{}` is a shard of {cluster}", options.name),
            "use the name of the ShardedCluster",
        )),
        None => Ok(Source {
            kind: resource.types.clone().unwrap_or_default().kind,
            name: resource.name_any(),
        }),
    }
}

/// Returns the invited resource.
fn guest(options: &Invite, host: &Source) -> Result<Source, Error> {
    let usual = if host.is_sharded() {
        &host.kind
    } else {
        DoubleMaster::KIND
    };
    let guest = Source {
        kind: options.remote_kind.as_deref().unwrap_or(usual).into(),
        name: options
            .remote_resource
            .as_ref()
            .unwrap_or(&host.name)
            .clone(),
    };
    if guest.is_sharded() != host.is_sharded() {
        return Err(Error::invalid(
            format!("a {} cannot be duplicated with a {}", host.kind, guest.kind),
            "make both or neither a ShardedCluster, or use `tandem copy`",
        ));
    }
    Ok(guest)
}

fn object(spec: DuplicationSpec) -> Duplication {
    Duplication::new(&format!("{}-{}", spec.source.name, spec.remote.name), spec)
}

fn secret_name(resource: &str, remote: &str) -> String {
    format!("{resource}-{remote}-invitation")
}

/// Returns a YAML document that can be appended to a file, even one without a final newline.
pub(super) fn document(object: &impl Serialize) -> Result<String, Error> {
    let text = yaml::to_string(object).map_err(Error::Yaml)?;
    Ok(format!("\n---\n{text}"))
}
