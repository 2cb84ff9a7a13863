//! Data with a past: strings that were overwritten or deleted over several checkpoints, collections and documents.

use std::ops::Range;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use tandem_e2e::cluster::deployed::HEAL_LIMIT;
use tandem_e2e::cluster::wait_until;
use tandem_e2e::story::instance::command;
use tandem_e2e::story::load::Load;
use tandem_e2e::story::{Collections, Instance};

const VALUE_BYTES: usize = 2000;
const DOCUMENTS: usize = 20;
/// Keys per request.
const BATCH: usize = 100;

/// The data that a story has written, and expects to find.
pub(crate) struct AgedData {
    prefix: &'static str,
    /// The writes of strings, oldest first.
    rounds: [Load; 3],
    /// Numbers of the strings that were deleted after the last round.
    deleted: Range<usize>,
    documents: Vec<Value>,
    collections: Collections,
}

impl AgedData {
    /// Writes this many strings and the other data to `writer`. All `instances` make a checkpoint after each round.
    pub(crate) fn write(
        prefix: &'static str,
        count: usize,
        writer: Instance,
        instances: &[Instance],
    ) -> Result<Self> {
        let round = |tag: &str, keys: Range<usize>| {
            let load = Load::new(prefix, keys).with_value_bytes(VALUE_BYTES);
            load.tagged(tag)
        };
        let data = Self {
            prefix,
            rounds: [
                round("first", 0..count),
                round("second", 0..count / 4),
                round("third", count / 8..count * 3 / 8),
            ],
            deleted: count * 7 / 8..count,
            documents: (0..DOCUMENTS).map(document).collect(),
            collections: Collections::write(prefix, writer)?,
        };
        for number in 0..DOCUMENTS {
            data.save_document(number, writer)?;
        }
        for round in &data.rounds {
            wait_until("the strings are written", HEAL_LIMIT, || {
                round.write(writer, 1)
            })?;
            data.checkpoint(&round.tag, writer, instances)?;
        }
        let keys = data.string_keys(data.deleted.clone());
        for batch in keys.chunks(BATCH) {
            let words = batch.iter().map(String::as_str);
            let words: Vec<&str> = std::iter::once("DEL").chain(words).collect();
            insist(writer, &words)?;
        }
        data.checkpoint("deleted", writer, instances)?;
        Ok(data)
    }

    /// Changes the documents and the collections. `name` must differ from that of each earlier change.
    pub(crate) fn change(&mut self, name: &str, writer: Instance) -> Result<()> {
        self.change_documents(name, writer)?;
        self.collections.change(writer)
    }

    /// Waits until each instance has all changes.
    pub(crate) fn check_changes(&self, instances: &[Instance]) -> Result<()> {
        self.check_documents(instances)?;
        self.collections.check(instances)
    }

    /// Adds a member with this name to each document. Every second document is saved whole, and the others in part.
    fn change_documents(&mut self, name: &str, writer: Instance) -> Result<()> {
        let path = format!("$.changes.{name}");
        for number in 0..DOCUMENTS {
            let change = json!({"number": number, "tags": [name, "ü"]});
            let text = change.to_string();
            self.documents[number]["changes"][name] = change;
            if number.is_multiple_of(2) {
                self.save_document(number, writer)?;
            } else {
                let key = self.document_key(number);
                insist(writer, &["JSON.SET", &key, &path, &text])?;
            }
        }
        Ok(())
    }

    fn check_documents(&self, instances: &[Instance]) -> Result<()> {
        for instance in instances {
            wait_until("the documents are as written", HEAL_LIMIT, || {
                let mut connection = instance.connect_for_reading()?;
                for (number, expected) in self.documents.iter().enumerate() {
                    let key = self.document_key(number);
                    let text: Option<String> =
                        command(&["JSON.GET", &key]).query(&mut connection)?;
                    let text = text.with_context(|| format!("{key} is missing on {instance}"))?;
                    let found: Value = serde_json::from_str(&text)?;
                    ensure!(
                        found == *expected,
                        "{key} is {found} on {instance}, not {expected}"
                    );
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Checks that each instance has the latest value of every string, and none of the deleted ones.
    pub(crate) fn check_strings(&self, instances: &[Instance]) -> Result<()> {
        let keys = self.string_keys(self.rounds[0].keys.clone());
        for instance in instances {
            let mut connection = instance.connect_for_reading()?;
            let mut values: Vec<Option<String>> = Vec::new();
            for batch in keys.chunks(BATCH) {
                let found: Vec<Option<String>> =
                    redis::cmd("MGET").arg(batch).query(&mut connection)?;
                values.extend(found);
            }
            for (number, key) in keys.iter().enumerate() {
                let found = &values[number];
                let expected = self.string(number);
                ensure!(
                    *found == expected,
                    "{key} is {:.30} on {instance}, not {:.30}",
                    found.as_deref().unwrap_or("missing"),
                    expected.as_deref().unwrap_or("missing")
                );
            }
        }
        Ok(())
    }

    /// Returns the key of a document.
    pub(crate) fn document_key(&self, number: usize) -> String {
        format!("{}:document:{number}", self.prefix)
    }

    fn string_keys(&self, numbers: Range<usize>) -> Vec<String> {
        numbers.map(|number| self.rounds[0].key(number)).collect()
    }

    fn string(&self, number: usize) -> Option<String> {
        if self.deleted.contains(&number) {
            return None;
        }
        let latest = self.rounds.iter().rfind(|it| it.keys.contains(&number));
        latest.map(|round| round.value(number))
    }

    fn save_document(&self, number: usize, writer: Instance) -> Result<()> {
        let key = self.document_key(number);
        let text = self.documents[number].to_string();
        insist(writer, &["JSON.SET", &key, "$", &text])
    }

    /// Makes a checkpoint on each instance, once it has all earlier writes.
    fn checkpoint(&self, round: &str, writer: Instance, instances: &[Instance]) -> Result<()> {
        let key = format!("{}:round", self.prefix);
        insist(writer, &["SET", &key, round])?;
        for instance in instances {
            wait_until("a checkpoint of the round", HEAL_LIMIT, || {
                let found: Option<String> =
                    command(&["GET", &key]).query(&mut instance.connect_for_reading()?)?;
                ensure!(
                    found.as_deref() == Some(round),
                    "{instance} is at {found:?}, not at {round}"
                );
                instance.ask::<()>(&["SAVE"])
            })?;
        }
        Ok(())
    }
}

fn document(number: usize) -> Value {
    let items: Vec<Value> = (0..number)
        .map(|item| json!({"id": item, "price": 2.5, "note": null}))
        .collect();
    json!({"number": number, "open": true, "items": items, "changes": {}})
}

/// Repeats an idempotent write until it is acknowledged.
fn insist(writer: Instance, words: &[&str]) -> Result<()> {
    wait_until("an acknowledged write", HEAL_LIMIT, || {
        writer.ask::<()>(words)
    })
}
