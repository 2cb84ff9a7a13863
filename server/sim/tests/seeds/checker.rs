//! The final checks: all instances have the same data, which includes every acknowledged write.

use crate::dial::Dial;
use crate::documents;
use crate::failure::Failure;
use crate::hub::Hub;
use crate::instance::Instance;
use crate::ledger::key_of;
use crate::resource::Resource;
use crate::world::World;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tandem_merge::record::peek;
use tandem_merge::{Kind, NEVER, Objects, Origin, Stamp};
use tandem_proto::status::LinkState;
use tandem_proto::status::quorum::{ELECTORS_MIN, ElectionMode};
use tandem_proto::{InstanceId, StoredDatabase};
use tandem_sim::disk::Crash;
use tandem_store::Database;
use tandem_store::log::{Class, LogReader};

impl World {
    /// Returns the digest of an instance after everything that expires has expired.
    pub(crate) fn digest(&self, at: usize) -> Result<Vec<(StoredDatabase, u128)>, Failure> {
        let mut digests = Vec::new();
        for database in self.instances[at].databases() {
            let (digest, keys) = database.digest(NEVER - 1)?;
            // Whether an empty database is open makes no difference.
            digests.extend((keys > 0).then_some((database.number, digest)));
        }
        Ok(digests)
    }

    /// Whether all desired instances are up, healthy and streaming, and hold the same records.
    pub(crate) fn has_converged(&self) -> bool {
        let first = self.instances[0].held();
        let is_streaming =
            |dial: &Dial| dial.state == LinkState::Streaming && dial.requested_resync.is_none();
        self.is_idle()
            && self.instances.iter().enumerate().all(|(at, one)| {
                if !self.is_desired(at) {
                    return one.store.is_none();
                }
                let is_well = one.obstacle().is_none() && one.pause.is_none();
                is_well
                    && one.store().leftovers().next().is_none()
                    && one.dials.values().all(is_streaming)
                    && one.held() == first
            })
    }

    /// Whether each group has one writer, and the operator or the hub has nothing left to do.
    fn is_idle(&self) -> bool {
        let has_one_writer = |group| {
            let writers = self.group(group).filter_map(|at| self.instances[at].own());
            writers.count() == 1 && self.is_in_its_mode(group)
        };
        let is_done = |resource: &Resource| {
            let plan = resource.last_plan.as_ref();
            resource.rw_target().is_some()
                && plan
                    .is_some_and(|plan| plan.is_idle() && plan.groups.iter().all(|one| one.paired))
        };
        self.leaver.is_none()
            && self.network.open.is_empty()
            && (0..self.settings.groups.len()).all(has_one_writer)
            && self.operator.as_ref().is_none_or(is_done)
            && self.hub.as_ref().is_none_or(Hub::is_idle)
    }

    /// Whether a group has the mode of its specification, and in quorum mode all its instances vote, and no others.
    /// If they can elect, they must all have the charter for that.
    fn is_in_its_mode(&self, group: usize) -> bool {
        let Some(resource) = self
            .operator
            .as_ref()
            .filter(|_| self.settings.quorum.is_some())
        else {
            return true;
        };
        let desired = || self.group(group).filter(|at| self.is_desired(*at));
        if !resource.groups[group].is_quorum {
            return desired().all(|at| !self.instances[at].is_voter());
        }
        let ids: Vec<InstanceId> = desired().map(|at| self.name(at)).collect();
        let can_elect = ids.len() >= ELECTORS_MIN;
        let latest = &self.scrutinies[group].charter;
        let has_latest = |at: usize| self.instances[at].quorum().charter().as_ref() == Some(latest);
        if can_elect && !(latest.mode == ElectionMode::Automatic && desired().all(has_latest)) {
            return false;
        }
        let leader = desired().find_map(|at| self.status(at).quorum?.leader);
        leader.is_some_and(|it| {
            it.in_sync == ids && it.voters.current == ids && it.voters.earlier.is_empty()
        })
    }

    /// Compares all instances with each other.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.check_chronicles()?;
        self.check_equal()?;
        (0..self.instances.len()).try_for_each(|at| self.check_log(at))
    }

    /// Compares all instances with themselves after a power loss.
    pub(crate) fn check_restarts(&mut self) -> Result<(), Failure> {
        for at in 0..self.instances.len() {
            if self.instances[at].has_hidden_damage {
                continue;
            }
            // A merge that is dropped writes a last step.
            self.links.retain(|link| link.receiver != at);
            drop(self.instances[at].endpoint.paused.take_all());
            let before = (self.instances[at].held(), self.digest(at)?);
            for database in self.instances[at].databases() {
                database.flush_all()?;
                database.log.sync()?;
            }
            self.observe(at);
            self.stop(at, Crash::Power);
            self.expected.insert(at, before);
            self.start(at)?;
        }
        self.check_equal()
    }

    fn check_equal(&self) -> Result<(), Failure> {
        for number in StoredDatabase::all(self.settings.databases)
            .filter(|it| self.instances[0].shards.shows(*it))
        {
            self.check_database(number)?;
        }
        Ok(())
    }

    fn check_database(&self, number: StoredDatabase) -> Result<(), Failure> {
        let stores = self.instances.iter().filter_map(|one| one.store.as_ref());
        // A database that was never used is created here, empty.
        let databases: Vec<&Arc<Database>> = stores
            .filter_map(|store| store.database(number).transpose())
            .collect::<Result<_, _>>()?;
        let seen = databases.iter().map(|one| one.commit().history.seen + 1);
        let now: Stamp = seen.max().unwrap_or(1);
        for moment in [now, NEVER - 1] {
            let mut first = None;
            for (at, database) in databases.iter().enumerate() {
                let digest = database.digest(moment)?;
                if *first.get_or_insert(digest) != digest {
                    let text = format!(
                        "database {number}: {} shows {digest:?} at {moment}, others {first:?}: {}",
                        self.instances[at].name,
                        self.differences(&databases, moment)?
                    );
                    return Err(Failure::new("divergence", text));
                }
            }
        }
        databases
            .first()
            .map_or(Ok(()), |first| documents::check(first, now))
    }

    /// The first keys that are not equal everywhere, with what each instance shows.
    fn differences(&self, databases: &[&Arc<Database>], moment: Stamp) -> Result<String, Failure> {
        let mut shown: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (instance, database) in self.instances.iter().zip(databases) {
            let origins = database.commit().history.origins.clone();
            database.cells.visit_all(|_, object| {
                if let Some(kind) = object.kind(moment, &origins) {
                    let mut elements: Vec<String> = object
                        .elements(kind, moment, &origins)
                        .map(|(name, value)| {
                            let value = String::from_utf8_lossy(&value).into_owned();
                            format!("{}={:.20}", String::from_utf8_lossy(name), value)
                        })
                        .collect();
                    elements.sort();
                    let deadline = object.visible_deadline(moment);
                    let text = format!("{}: {kind:?} {elements:?} {deadline:?}", instance.name);
                    let key = String::from_utf8_lossy(object.key()).into_owned();
                    shown.entry(key).or_default().push(text);
                }
                true
            })?;
        }
        let count = self.instances.len();
        // Omit elements on which all instances agree.
        let differs = |texts: &Vec<String>| {
            let bare = |text: &String| text.split_once(": ").map(|(_, t)| t.to_owned());
            texts.len() != count || texts.iter().any(|text| bare(text) != bare(&texts[0]))
        };
        let wrong = shown.iter().filter(|(_, texts)| differs(texts)).take(3);
        let wrong: Vec<String> = wrong
            .map(|(key, texts)| format!("{key} {texts:?}"))
            .collect();
        Ok(wrong.join("; "))
    }

    /// Checks that these instances together have the acknowledged writes of this world.
    pub(crate) fn check_ledger(&self, holders: &[&Instance]) -> Result<(), Failure> {
        for life in self.ledger.lives().filter(|_| !self.settings.flushes) {
            let mut found = BTreeSet::new();
            for database in holders.iter().flat_map(|it| it.databases()) {
                found.append(&mut elements(database, life)?);
            }
            if let Some(text) = self.ledger.compare(life, &found) {
                let text = format!("{}: {text}", holders[0].name);
                return Err(Failure::new("answered write", text));
            }
        }
        Ok(())
    }

    /// Checks that a log has the records of each origin once and in order. Skips damaged logs and discarded states,
    /// which may repeat records.
    fn check_log(&self, at: usize) -> Result<(), Failure> {
        let instance = &self.instances[at];
        if instance.is_damaged {
            return Ok(());
        }
        for database in instance.databases() {
            check_order(&instance.name, database)?;
        }
        Ok(())
    }
}

fn check_order(name: &str, database: &Arc<Database>) -> Result<(), Failure> {
    let segments = database.log.segments();
    let served = segments
        .iter()
        .find(|info| info.base >= database.serve_from());
    let Some(first) = served else {
        return Ok(());
    };
    let mut reader = LogReader::open(Arc::clone(&database.log), first.base)?;
    let mut highs: BTreeMap<u32, u64> = BTreeMap::new();
    while let Some(entry) = reader.next(database.log.written())? {
        if entry.class != Class::Record {
            continue;
        }
        let (origin, sequence) =
            peek(entry.payload).map_err(|error| Failure::new("decode", error.to_string()))?;
        let high = highs.insert(origin.0, sequence).unwrap_or(0);
        if sequence <= high {
            let text = format!("{name}: origin {origin:?}, {sequence} after {high}");
            return Err(Failure::new("log order", text));
        }
    }
    Ok(())
}

/// Returns an instance's elements of the ledger set of an origin.
pub(crate) fn elements(database: &Arc<Database>, life: Origin) -> Result<BTreeSet<u64>, Failure> {
    let key = key_of(life);
    let locked = database.lock_one(&key, 0)?;
    Ok(locked.read(|view| {
        let object = view.object(&key).into_iter();
        let names = object.flat_map(|object| object.elements(Kind::Set, NEVER - 1, view.origins()));
        names
            .filter_map(|(name, _)| std::str::from_utf8(name).ok()?.parse().ok())
            .collect()
    })?)
}
