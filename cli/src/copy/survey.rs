//! Finds the data and the commands of the source that applications would miss after a copy of its keys.

use std::collections::BTreeSet;

use anyhow::Result;
use tandem_config::LIMITED_USER;
use tandem_node::import::usage::{SEARCH_INDEXES, missing_commands};
use tandem_operator_core::view;
use tandem_proto::Code;
use tandem_proto::value::Value;

use crate::exchange::{errors, info_field};
use crate::keyspace::databases::other_databases;
use crate::keyspace::pika::{SeveralTypes, renamed};
use crate::keyspace::remote::Remote;
use crate::libraries::{LIST, Libraries, differing, in_reply};

/// The point of a copy at which a survey is made.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Occasion {
    /// The functions have yet to be copied.
    #[default]
    Start,
    End,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Concern {
    /// Only the user can tell whether something is missing.
    Unknown,
    /// The user has yet to bring something to the target.
    Pending,
    /// The target cannot do something that the source does.
    Unsupported,
    /// The copy leaves out data that the source has.
    Left,
}

/// The things that the target of a copy already has. The default stands for an empty Tandem.
#[derive(Default)]
struct Inventory {
    /// Whether it is another server than Tandem.
    is_foreign: bool,
    databases: BTreeSet<u32>,
    libraries: Libraries,
    occasion: Occasion,
    users: BTreeSet<String>,
    indexes: BTreeSet<String>,
}

/// The findings about the sources.
#[derive(Default)]
pub(super) struct Survey {
    findings: Vec<(Concern, String)>,
    /// Whether a database has keys that the copy does not cover.
    pub(super) has_other_databases: bool,
}

impl Survey {
    /// Surveys the sources of a copy, which covers these of their databases.
    pub(super) async fn of(
        sources: &mut [Remote],
        target: &mut Remote,
        covered: &BTreeSet<u32>,
        occasion: Occasion,
    ) -> Result<Self> {
        let server = target.info("server").await?;
        let mut present = Inventory {
            is_foreign: server.is_some_and(|it| info_field(&it, "tandem_version").is_none()),
            databases: other_databases(target, covered).await?.unwrap_or_default(),
            libraries: in_reply(&target.call(&LIST).await?).unwrap_or_default(),
            occasion,
            users: names_in(&[target.call(&["ACL", "USERS"]).await?]),
            indexes: BTreeSet::new(),
        };
        if present.is_foreign {
            present.indexes = names_in(&target.call_each(&[b"FT._LIST"]).await?);
        }
        Self::against(sources, &present, covered).await
    }

    /// Surveys sources that are going to be copied into an empty Tandem.
    pub(super) async fn before_copy(
        sources: &mut [Remote],
        covered: &BTreeSet<u32>,
    ) -> Result<Self> {
        Self::against(sources, &Inventory::default(), covered).await
    }

    async fn against(
        sources: &mut [Remote],
        present: &Inventory,
        covered: &BTreeSet<u32>,
    ) -> Result<Self> {
        let mut survey = Self::default();
        for source in sources.iter_mut() {
            survey.check_databases(source, present, covered).await?;
            survey.check_functions(source, present).await?;
            survey.check_users(source, present).await?;
            survey.check_indexes(source, present).await?;
        }
        if !present.is_foreign {
            survey.check_commands(sources).await?;
        }
        Ok(survey)
    }

    /// Adds what has become of the names with several types that have been read from a Pika.
    pub(super) fn add_shared_names(&mut self, source: &Remote) {
        let rule = source.dialect.pika().map(|it| it.several_types);
        for (name, kinds) in &source.extras.shared {
            for kind in kinds {
                let fate = match rule {
                    Some(SeveralTypes::KeepFirst) => "is left out".to_owned(),
                    Some(SeveralTypes::Rename) => {
                        format!(
                            "becomes {}, without an expiry time",
                            renamed(name, *kind).escape_ascii()
                        )
                    }
                    Some(SeveralTypes::Refuse) | None => continue,
                };
                let name = name.escape_ascii();
                let database = source.database;
                let text = format!(
                    "the {} at {name} in database {database} {fate}",
                    kind.name()
                );
                self.findings.push((Concern::Unknown, text));
            }
        }
    }

    /// Whether the target cannot do something that a source does.
    pub(super) fn has_unsupported(&self) -> bool {
        self.has(Concern::Unsupported) || self.has_left_data()
    }

    /// Whether the target lacks functions or search indexes of a source.
    pub(super) fn has_left_data(&self) -> bool {
        self.has(Concern::Left)
    }

    pub(super) fn print(&self) {
        for (concern, text) in &self.findings {
            let label = match concern {
                Concern::Unknown | Concern::Pending => "note",
                Concern::Unsupported | Concern::Left => "warning",
            };
            view::put(&format!("{label}: {text}\n"));
        }
    }

    /// Prints the last words of a copy whose keys are equal.
    pub(super) fn conclude(&self, key_count: Option<u64>) {
        let advice = if self.findings.is_empty() {
            "Clients can move now."
        } else if self.has(Concern::Pending) || self.has_unsupported() {
            "Resolve the following before you move the clients."
        } else {
            "Clients can move now, unless a note below applies."
        };
        let count = key_count.map_or_default(|it| format!(" {it}"));
        view::put(&format!("verified: all{count} keys are equal. {advice}\n"));
        self.print();
    }

    fn add(&mut self, concern: Concern, text: impl Into<String>) {
        let finding = (concern, text.into());
        if !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
    }

    fn has(&self, wanted: Concern) -> bool {
        self.findings.iter().any(|(concern, _)| *concern == wanted)
    }

    async fn check_databases(
        &mut self,
        source: &mut Remote,
        present: &Inventory,
        covered: &BTreeSet<u32>,
    ) -> Result<()> {
        let Some(others) = other_databases(source, covered).await? else {
            let text =
                "the source refuses INFO, so it is unknown whether other databases have keys too";
            self.add(Concern::Unknown, text);
            return Ok(());
        };
        self.has_other_databases |= !others.is_empty();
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
        Ok(())
    }

    async fn check_functions(&mut self, source: &mut Remote, present: &Inventory) -> Result<()> {
        let reply = source.call(&LIST).await?;
        if let Some(mut wanted) = in_reply(&reply) {
            if present.occasion == Occasion::Start {
                wanted.retain(|name, _| present.libraries.contains_key(name));
            }
            let names = differing(&wanted, &present.libraries).join(", ");
            if !names.is_empty() {
                let text = format!(
                    "the target lacks the source's version of libraries; add --replace, or load them with FUNCTION \
                     LOAD REPLACE: {names}"
                );
                self.add(Concern::Left, text);
            }
        } else if is_forbidden(&reply) || source.dialect.has_expiry_time {
            let memory = source.info("memory").await?.unwrap_or_default();
            let count =
                info_field(&memory, "number_of_libraries").and_then(|it| it.parse::<usize>().ok());
            if count.is_some_and(|it| it > present.libraries.len()) {
                let text = "the source has functions, but refuses FUNCTION LIST; allow it, or load them yourself";
                self.add(Concern::Left, text);
            } else {
                let text =
                    "the source refuses FUNCTION LIST, so it is unknown whether it has functions";
                self.add(Concern::Unknown, text);
            }
        }
        Ok(())
    }

    async fn check_users(&mut self, source: &mut Remote, present: &Inventory) -> Result<()> {
        let mut users = names_in(&[source.call(&["ACL", "USERS"]).await?]);
        users.remove("default");
        if source.dialect.pika().is_some() {
            users.remove(LIMITED_USER);
        }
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
                self.add(Concern::Left, text);
            }
            Some(names) => self.add(Concern::Left, format!("{SEARCH_INDEXES}: {names}")),
            // Only a server that has a command checks the permission for it.
            None if replies.iter().any(is_forbidden) => {
                let text = "the source may have search indexes, which are not copied; allow FT._LIST to find out";
                self.add(Concern::Unsupported, text);
            }
            None => {}
        }
        Ok(())
    }

    async fn check_commands(&mut self, sources: &mut [Remote]) -> Result<()> {
        let (mut replies, mut own) = (Vec::new(), Vec::new());
        for source in sources {
            replies.extend(source.call_each(&[b"INFO", b"commandstats"]).await?);
            // The copy runs that command itself.
            own.extend(
                source
                    .dialect
                    .member_expiry
                    .map(|it| format!("cmdstat_{}:", it.to_lowercase())),
            );
        }
        let lines = replies
            .iter()
            .filter_map(Value::as_str)
            .flat_map(str::lines);
        if let Some(text) =
            missing_commands(lines.filter(|line| !own.iter().any(|it| line.starts_with(it))))
        {
            self.add(Concern::Unsupported, text);
        } else if errors(&replies).next().is_some() {
            let text = "the source refuses INFO, so it is unknown whether it runs commands that Tandem lacks";
            self.add(Concern::Unknown, text);
        }
        Ok(())
    }
}

fn is_forbidden(reply: &Value) -> bool {
    reply.to_refusal().is_some_and(|it| it.code == Code::NoPerm)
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
