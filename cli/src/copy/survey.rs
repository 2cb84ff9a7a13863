//! Finds the data and the commands of the source that applications would miss after a copy of its keys.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use anyhow::Result;
use tandem_node::import::usage::{SEARCH_INDEXES, key_refusal, missing_commands};
use tandem_operator_core::instance_client::Endpoint;
use tandem_operator_core::tools::compare::EXIT_DIFFERENT;
use tandem_operator_core::view;
use tandem_proto::Code;
use tandem_proto::value::Value;

use super::checks::other_databases;
use crate::exchange::{errors, field, info_field};
use crate::keyspace::reading::{Reading, advance};
use crate::keyspace::remote::{OTHER_PASSWORD_VARIABLE, Pair, Remote, Scan};

const LIST_LIBRARIES: [&str; 3] = ["FUNCTION", "LIST", "WITHCODE"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Concern {
    /// Only the user can tell whether something is missing.
    Unknown,
    /// The user has yet to bring something to the target.
    Pending,
    /// The target cannot do something that the source does.
    Unsupported,
}

/// The things that the target of a copy already has. The default stands for an empty Tandem.
#[derive(Default)]
struct Inventory {
    /// Whether it is another server than Tandem.
    is_foreign: bool,
    databases: BTreeSet<String>,
    libraries: BTreeMap<String, Option<Value>>,
    users: BTreeSet<String>,
    indexes: BTreeSet<String>,
}

/// The findings about a source.
#[derive(Default)]
pub(super) struct Survey(Vec<(Concern, String)>);

impl Survey {
    pub(super) async fn of(source: &mut Remote, target: &mut Remote) -> Result<Self> {
        let server = target.info("server").await?;
        let mut present = Inventory {
            is_foreign: server.is_some_and(|it| info_field(&it, "tandem_version").is_none()),
            databases: other_databases(target).await?.unwrap_or_default(),
            libraries: libraries(&target.call(&LIST_LIBRARIES).await?),
            users: names_in(&[target.call(&["ACL", "USERS"]).await?]),
            indexes: BTreeSet::new(),
        };
        if present.is_foreign {
            present.indexes = names_in(&target.call_each(&[b"FT._LIST"]).await?);
        }
        Self::against(source, &present).await
    }

    async fn against(source: &mut Remote, present: &Inventory) -> Result<Self> {
        let mut survey = Self::default();
        survey.check_databases(source, present).await?;
        survey.check_functions(source, present).await?;
        survey.check_users(source, present).await?;
        survey.check_indexes(source, present).await?;
        if !present.is_foreign {
            survey.check_commands(source).await?;
        }
        Ok(survey)
    }

    pub(super) fn print(&self) {
        for (concern, text) in &self.0 {
            let label = match concern {
                Concern::Unknown | Concern::Pending => "note",
                Concern::Unsupported => "warning",
            };
            view::put(&format!("{label}: {text}\n"));
        }
    }

    /// Prints the last words of a copy whose keys are equal.
    pub(super) fn conclude(&self, key_count: usize) {
        let advice = if self.0.is_empty() {
            "Clients can move now."
        } else if self.has(Concern::Pending) || self.has(Concern::Unsupported) {
            "Resolve the following before you move the clients."
        } else {
            "Clients can move now, unless a note below applies."
        };
        view::put(&format!(
            "verified: all {key_count} keys are equal. {advice}\n"
        ));
        self.print();
    }

    fn add(&mut self, concern: Concern, text: impl Into<String>) {
        self.0.push((concern, text.into()));
    }

    fn has(&self, wanted: Concern) -> bool {
        self.0.iter().any(|(concern, _)| *concern == wanted)
    }

    async fn check_databases(&mut self, source: &mut Remote, present: &Inventory) -> Result<()> {
        let Some(others) = other_databases(source).await? else {
            let text =
                "the source refuses INFO, so it is unknown whether other databases have keys too";
            self.add(Concern::Unknown, text);
            return Ok(());
        };
        for number in others {
            if present.databases.contains(&number) {
                let text = format!(
                    "database {number} has keys too, on both servers; this run does not compare them"
                );
                self.add(Concern::Unknown, text);
            } else {
                let text =
                    format!("database {number} has keys too; copy it with --database {number}");
                self.add(Concern::Pending, text);
            }
        }
        let server = source.info("server").await?.unwrap_or_default();
        if info_field(&server, "pika_version").is_some() {
            // Pika's `INFO keyspace` shows the counts of its last scan, if there was one.
            let text = "with Pika, the copy cannot detect other databases, HyperLogLogs, or names that have several \
                        types; see docs/migrate/pika.md";
            self.add(Concern::Unknown, text);
        }
        Ok(())
    }

    async fn check_functions(&mut self, source: &mut Remote, present: &Inventory) -> Result<()> {
        let reply = source.call(&LIST_LIBRARIES).await?;
        let mut missing = libraries(&reply);
        missing.retain(|name, code| present.libraries.get(name) != Some(&*code));
        if !missing.is_empty() {
            let names = missing.into_keys().collect::<Vec<_>>().join(", ");
            let text =
                format!("the source has functions; load them with FUNCTION LOAD REPLACE: {names}");
            self.add(Concern::Pending, text);
        } else if is_forbidden(&reply)
            || (reply.as_error().is_some() && source.dialect.has_expiry_time)
        {
            let text =
                "the source refuses FUNCTION LIST, so it is unknown whether it has functions";
            self.add(Concern::Unknown, text);
        }
        Ok(())
    }

    async fn check_users(&mut self, source: &mut Remote, present: &Inventory) -> Result<()> {
        let mut users = names_in(&[source.call(&["ACL", "USERS"]).await?]);
        users.remove("default");
        if let Some(names) = list_missing(&users, &present.users) {
            let text =
                format!("users are not copied; create those that applications need: {names}");
            self.add(Concern::Unknown, text);
        }
        Ok(())
    }

    async fn check_indexes(&mut self, source: &mut Remote, present: &Inventory) -> Result<()> {
        let replies = source.call_each(&[b"FT._LIST"]).await?;
        match list_missing(&names_in(&replies), &present.indexes) {
            Some(names) if present.is_foreign => {
                let text =
                    format!("the source has search indexes; create them with FT.CREATE: {names}");
                self.add(Concern::Pending, text);
            }
            Some(names) => self.add(Concern::Unsupported, format!("{SEARCH_INDEXES}: {names}")),
            // Only a server that has a command checks the permission for it.
            None if replies.iter().any(is_forbidden) => {
                let text = "the source may have search indexes, which are not copied; allow FT._LIST to find out";
                self.add(Concern::Unsupported, text);
            }
            None => {}
        }
        Ok(())
    }

    async fn check_commands(&mut self, source: &mut Remote) -> Result<()> {
        let replies = source.call_each(&[b"INFO", b"commandstats"]).await?;
        if let Some(text) = missing_commands(replies.iter().filter_map(Value::as_str)) {
            self.add(Concern::Unsupported, text);
        } else if errors(&replies).next().is_some() {
            let text = "the source refuses INFO, so it is unknown whether it runs commands that Tandem lacks";
            self.add(Concern::Unknown, text);
        }
        Ok(())
    }
}

/// Runs `tandem copy --check`, which reads only the source.
pub(super) async fn check(pair: Pair) -> Result<ExitCode> {
    let [_, (endpoint, database)] = pair.resolve()?;
    let mut source = open(&endpoint, database).await?;
    let survey = Survey::against(&mut source, &Inventory::default()).await?;
    survey.print();
    let mut unsupported = check_keys(&mut source).await?;
    for number in other_databases(&mut source).await?.unwrap_or_default() {
        unsupported += check_keys(&mut open(&endpoint, number.parse()?).await?).await?;
    }
    if unsupported > 0 || survey.has(Concern::Unsupported) {
        return Ok(EXIT_DIFFERENT.into());
    }
    Ok(view::exit_code())
}

async fn open(source: &Endpoint, database: u32) -> Result<Remote> {
    let connection = source.connect(OTHER_PASSWORD_VARIABLE).await?;
    Remote::open(connection, (source, OTHER_PASSWORD_VARIABLE), database).await
}

/// Names the keys of one database that cannot be copied, and returns their number.
async fn check_keys(source: &mut Remote) -> Result<u64> {
    let mut scan = Scan::default();
    let mut key_count = 0;
    let mut unsupported = 0;
    while let Some(keys) = scan.next(source).await? {
        key_count += keys.len();
        let mut readings: Vec<_> = keys.iter().map(|key| Reading::new(key)).collect();
        // The first step reads only the type and the expiry.
        advance(source, &mut readings).await?;
        for reading in readings {
            let key = reading.key;
            let failure = reading
                .failure
                .map(|it| format!("{}: {it}", key.escape_ascii()));
            if let Some(text) = key_refusal(key).or(failure) {
                unsupported += 1;
                view::put(&format!("unsupported: {text}\n"));
            }
        }
    }
    view::put(&format!(
        "checked the types of {key_count} keys in database {}: {unsupported} cannot be copied\n",
        source.database
    ));
    Ok(unsupported)
}

fn is_forbidden(reply: &Value) -> bool {
    reply.to_refusal().is_some_and(|it| it.code == Code::NoPerm)
}

/// Returns the code of each library in a reply to [`LIST_LIBRARIES`].
fn libraries(reply: &Value) -> BTreeMap<String, Option<Value>> {
    let mut codes = BTreeMap::new();
    for library in reply.as_elements().unwrap_or_default() {
        let code = field(library, "library_code").cloned();
        codes.insert(
            name(field(library, "library_name").unwrap_or(library)),
            code,
        );
    }
    codes
}

/// Returns the names in replies to `FT._LIST` or `ACL USERS`.
fn names_in(replies: &[Value]) -> BTreeSet<String> {
    replies
        .iter()
        .filter_map(Value::as_elements)
        .flatten()
        .map(name)
        .collect()
}

fn name(value: &Value) -> String {
    value.as_bytes().unwrap_or(b"?").escape_ascii().to_string()
}

fn list_missing(wanted: &BTreeSet<String>, present: &BTreeSet<String>) -> Option<String> {
    let names: Vec<_> = wanted.difference(present).map(String::as_str).collect();
    (!names.is_empty()).then(|| names.join(", "))
}
