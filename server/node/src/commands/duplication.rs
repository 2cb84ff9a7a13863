//! `DUP`: reads the arguments and writes the replies. Field names are those of Apache Pegasus.

use super::flow::Flow;
use super::store_errors::refuse;
use serde_json::json;
use std::collections::BTreeSet;
use std::str::FromStr;
use std::sync::Arc;
use tandem_config::is_host;
use tandem_link::duplication::{Command, CommandError, Key, Remote};
use tandem_proto::reply::{Protocol, Reply, encoded};
use tandem_proto::status::duplication::{
    ClusterStatus, DefinitionKind, Direction, DuplicationStatus, FailMode, Phase, Terms,
};
use tandem_proto::{Refusal, StoredDatabase};
use tandem_replication::duplication::Gateway;

const USAGE: [&str; 13] = [
    "CLUSTER name",
    "REMOTE name KEY hex [KEY hex] [DIAL host port]...",
    "FORGET name",
    "SHARE name [USERS] [FUNCTIONS]",
    "ADD db remote [TARGET db] [DIRECTION both|out|in] [MERGE] [KEEPBYTES n] [KEEPSECONDS n] [FAILMODE slow|skip] [FREEZED] [WRITER cluster]",
    "START db id",
    "PAUSE db id",
    "REMOVE db id",
    "WRITER db cluster|ANY [FORCE]",
    "FAILMODE db id slow|skip",
    "change AND change...",
    "LIST",
    "DETAIL db id",
];

enum DupRequest {
    Change(Command),
    List,
    Detail(StoredDatabase, u64),
    Help,
}

pub(super) fn run(gateway: &Arc<Gateway>, args: &[&[u8]], reply: &mut Reply<'_>) -> Flow {
    if let Some(refusal) = gateway.misdirection() {
        reply.refusal(&refusal);
        return Flow::Next;
    }
    let list = || {
        let cluster = gateway.status().unwrap_or_default();
        let all = cluster.duplications.iter();
        all.map(|one| overview(&cluster, one)).collect::<Vec<_>>()
    };
    let find = |database, id| {
        let cluster = gateway.status().unwrap_or_default();
        let mut all = cluster.duplications.iter();
        let found = all.find(|one| (one.terms.database, one.id) == (database, id));
        let found = found.map(|one| detail(&cluster, one));
        found.ok_or(CommandError::NotFound(database, id))
    };
    match Arguments(args[1..].iter()).requests() {
        Ok(DupRequest::Change(command)) => return change(Arc::clone(gateway), command),
        Ok(DupRequest::List) => reply.bulks(&list()),
        Ok(DupRequest::Detail(database, id)) => match find(database, id) {
            Ok(text) => reply.bulk(text.as_bytes()),
            Err(error) => reply.error_display(error),
        },
        Ok(DupRequest::Help) => reply.bulks(&USAGE),
        Err(refusal) => reply.refusal(&refusal),
    }
    Flow::Next
}

fn change(gateway: Arc<Gateway>, command: Command) -> Flow {
    Flow::Spawn(Box::pin(async move {
        let outcome = tokio::task::block_in_place(|| gateway.execute(command));
        encoded(Protocol::Resp2, |reply| match outcome {
            Ok(Ok(Some(id))) => reply.integer(id as i64),
            Ok(Ok(None)) => reply.ok(),
            Ok(Err(refusal)) => reply.error_display(refusal),
            Err(error) => refuse(&error, reply),
        })
    }))
}

fn confirmed(one: &DuplicationStatus) -> i64 {
    one.confirmed.map_or(-1, u64::cast_signed)
}

/// Returns the definitions that differ from those of the other cluster, if that is known.
fn differing<'c>(
    cluster: &'c ClusterStatus,
    one: &DuplicationStatus,
) -> Option<&'c BTreeSet<DefinitionKind>> {
    let mut remotes = cluster.remotes.iter();
    let remote = remotes.find(|it| it.name == one.terms.remote)?;
    remote.differing.as_ref()
}

fn overview(cluster: &ClusterStatus, one: &DuplicationStatus) -> String {
    json!({
        "app_id": one.terms.database,
        "dup_id": one.id,
        "status": one.phase,
        "follower_cluster": one.terms.remote,
        "create_time": one.id,
        "confirmed_decree": confirmed(one),
        "decree_gap": one.pending,
        "needs_copy": one.needs_copy,
        "writer": one.writer,
        "differing": differing(cluster, one),
        "reason": one.reason,
    })
    .to_string()
}

fn detail(cluster: &ClusterStatus, one: &DuplicationStatus) -> String {
    json!({
        "dupid": one.id,
        "status": one.phase,
        "remote": one.terms.remote,
        "create_ts": one.id * 1000,
        "fail_mode": one.terms.fail_mode,
        "skipped_records": one.traffic.skipped_records,
        "progress": [{"pid": 0, "confirmed": confirmed(one)}],
        "target": one.terms.target,
        "direction": one.terms.direction,
        "lag_ms": one.lag_ms,
        "needs_copy": one.needs_copy,
        "writer": one.writer,
        "differing": differing(cluster, one),
        "reason": one.reason,
    })
    .to_string()
}

/// The remaining arguments. Errors never quote an argument, because it may be a secret key.
struct Arguments<'a>(std::slice::Iter<'a, &'a [u8]>);

type Parsed<T> = Result<T, &'static str>;

const SYNTAX: &str = "syntax error";

impl Arguments<'_> {
    fn requests(mut self) -> Result<DupRequest, Refusal> {
        let mut request = self.request()?;
        let mut all = Vec::new();
        while self.take("and") {
            all.push(std::mem::replace(&mut request, self.request()?));
        }
        if all.is_empty() {
            return Ok(request);
        }
        let changes = all.into_iter().chain([request]).map(|one| match one {
            DupRequest::Change(command) => Ok(command),
            _ => Err(Refusal::err(
                "AND joins only subcommands that change something",
            )),
        });
        Ok(DupRequest::Change(Command::All(
            changes.collect::<Result<_, _>>()?,
        )))
    }

    fn request(&mut self) -> Result<DupRequest, Refusal> {
        let name = self.value::<String>().unwrap_or_default().to_uppercase();
        let usage = USAGE
            .iter()
            .find(|line| line.split(' ').next() == Some(&name));
        let request = self.arguments(&name);
        let request = request.and_then(|all| self.is_at_end().then_some(all).ok_or(SYNTAX));
        let usage = usage.unwrap_or(&"HELP");
        request.map_err(|text| Refusal::err(format!("{text}; use DUP {usage}")))
    }

    /// Whether the current subcommand has no more arguments.
    fn is_at_end(&self) -> bool {
        let next = self.0.as_slice().first();
        next.is_none_or(|word| word.eq_ignore_ascii_case(b"and"))
    }

    fn arguments(&mut self, name: &str) -> Parsed<DupRequest> {
        Ok(DupRequest::Change(match name {
            "HELP" => return Ok(DupRequest::Help),
            "LIST" => return Ok(DupRequest::List),
            "DETAIL" => return Ok(DupRequest::Detail(self.value()?, self.value()?)),
            "FAILMODE" => Command::FailMode(self.value()?, self.value()?, self.fail_mode()?),
            "CLUSTER" => Command::Cluster(self.name()?),
            "REMOTE" => Command::Remote(self.name()?, self.remote()?),
            "FORGET" => Command::Forget(self.name()?),
            "SHARE" => Command::Share(self.name()?, self.kinds()),
            "ADD" => self.add()?,
            "START" => Command::Change(self.value()?, self.value()?, Phase::Log),
            "PAUSE" => Command::Change(self.value()?, self.value()?, Phase::Paused),
            "REMOVE" => Command::Change(self.value()?, self.value()?, Phase::Removed),
            "WRITER" => Command::Writer {
                database: self.value()?,
                cluster: if self.take("any") {
                    None
                } else {
                    Some(self.name()?)
                },
                is_forced: self.take("force"),
            },
            _ => return Err("unknown subcommand"),
        }))
    }

    fn remote(&mut self) -> Parsed<Remote> {
        let mut remote = Remote::default();
        while self.take("key") {
            let key = Key::parse(&self.value::<String>()?);
            remote.keys.push(key.ok_or(
                "a key has 64 random hex digits in lower case, as from `openssl rand -hex 32`",
            )?);
        }
        while self.take("dial") {
            let (host, port): (String, u16) = (self.value()?, self.value()?);
            if !is_host(&host) || port == 0 {
                return Err("invalid address");
            }
            remote.addresses.push((host, port));
        }
        matches!(remote.keys.len(), 1 | 2)
            .then_some(remote)
            .ok_or(SYNTAX)
    }

    fn add(&mut self) -> Parsed<Command> {
        let database = self.value()?;
        let mut terms = Terms {
            database,
            remote: self.name()?,
            target: database,
            ..Terms::default()
        };
        let mut is_frozen = false;
        let mut initial_writer = None;
        while !self.is_at_end()
            && let Some(option) = self.0.next()
        {
            match option.to_ascii_lowercase().as_slice() {
                b"target" => terms.target = self.value()?,
                b"direction" => {
                    let mut all = [Direction::Both, Direction::Out, Direction::In].into_iter();
                    terms.direction = all.find(|one| self.take(one.as_str())).ok_or(SYNTAX)?;
                }
                b"merge" => terms.merges = true,
                b"keepbytes" => terms.keep_bytes = self.value()?,
                b"keepseconds" => terms.keep_seconds = self.value()?,
                b"failmode" => terms.fail_mode = self.fail_mode()?,
                b"freezed" => is_frozen = true,
                b"writer" => initial_writer = Some(self.name()?),
                _ => return Err(SYNTAX),
            }
        }
        Ok(Command::Add {
            terms,
            is_frozen,
            initial_writer,
        })
    }

    fn kinds(&mut self) -> BTreeSet<DefinitionKind> {
        let next = || {
            let mut all = DefinitionKind::ALL.into_iter();
            all.find(|kind| self.take(kind.as_str()))
        };
        std::iter::from_fn(next).collect()
    }

    fn fail_mode(&mut self) -> Parsed<FailMode> {
        if self.take("skip") {
            return Ok(FailMode::Skip);
        }
        self.take("slow").then_some(FailMode::Slow).ok_or(SYNTAX)
    }

    /// Reads the name of a cluster. It has to be a DNS label, because it is sent as a server name.
    fn name(&mut self) -> Parsed<String> {
        let name: String = self.value()?;
        let is_label = (1..=63).contains(&name.len())
            && name.trim_matches('-') == name
            && name
                .bytes()
                .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        (is_label && name != "any").then_some(name).ok_or(
            "a name has up to 63 lower-case letters, digits and inner hyphens, and is not `any`",
        )
    }

    fn value<T: FromStr>(&mut self) -> Parsed<T> {
        let word = self
            .0
            .next()
            .and_then(|word| std::str::from_utf8(word).ok());
        word.and_then(|word| word.parse().ok()).ok_or(SYNTAX)
    }

    /// Skips the next argument if it is this keyword.
    fn take(&mut self, keyword: &str) -> bool {
        let next = self.0.as_slice().first();
        next.is_some_and(|word| word.eq_ignore_ascii_case(keyword.as_bytes()))
            && self.0.next().is_some()
    }
}
