//! The graph of databases and duplications across all clusters, and the conditions for adding an edge.

use super::catalog::Catalog;
use super::facts::Facts;
use super::summary::{DatabaseSummary, Definition, Edge, State, Summary};
use crate::reservations::Frontier;
use std::collections::{BTreeMap, BTreeSet};
use tandem_proto::status::duplication::{Direction, Terms};
use tandem_proto::{ServerId, StoredDatabase};

/// A database of a cluster.
pub(super) type Node<'c> = (&'c str, StoredDatabase);

pub(super) fn far_end(terms: &Terms) -> Node<'_> {
    (&terms.remote, terms.target)
}

/// Whether starting would merge two data sets although neither side has allowed that.
pub(super) fn would_mix(one: &Edge, other: &Edge) -> bool {
    both_have_data(one, other) && !one.definition.terms.merges && !other.definition.terms.merges
}

/// Whether two sides that have not started with each other both have data.
pub(super) fn both_have_data(one: &Edge, other: &Edge) -> bool {
    let has_data = |edge: &Edge, mirror: &Edge| {
        (edge.definition.had_data || edge.partner.is_some()) && !edge.has_started_with(mirror)
    };
    has_data(one, other) && has_data(other, one)
}

impl Catalog {
    pub(super) fn node(&self, (cluster, database): Node<'_>) -> Option<&DatabaseSummary> {
        self.summaries.get(cluster)?.databases.get(&database)
    }

    fn edges<'c>(&'c self, node: Node<'_>) -> std::slice::Iter<'c, Edge> {
        self.node(node).map_or(&[][..], |one| &one.edges).iter()
    }

    /// Returns the other side of a duplication of `cluster`.
    pub(super) fn mirror(&self, cluster: &str, terms: &Terms) -> Option<&Edge> {
        self.edges(far_end(terms)).find(|edge| {
            let theirs = &edge.definition;
            theirs.state != State::Removed
                && far_end(&theirs.terms) == (cluster, terms.database)
                && theirs.terms.direction == terms.direction.reversed()
        })
    }

    /// Returns whether a duplication may send records now, and whether it may receive them.
    pub(super) fn directions(&self, one: &Definition) -> (bool, bool) {
        let sends = |side: &Definition| {
            side.state == State::Running && side.terms.direction != Direction::In
        };
        let mirror = self.mirror(&self.name, &one.terms).filter(|mirror| {
            mirror.partner == Some(one.id) && self.partner(one.id) == Some(mirror.definition.id)
        });
        mirror.map_or((false, false), |mirror| {
            (sends(one), sends(&mirror.definition))
        })
    }

    fn is_agreed(&self, cluster: &str, edge: &Edge) -> bool {
        let mirror = self.mirror(cluster, &edge.definition.terms);
        edge.definition.state != State::Removed
            && mirror.is_some_and(|mirror| !would_mix(edge, mirror))
    }

    /// Returns the other databases that `start` reaches over the edges that `follows` accepts.
    fn reach<'c>(
        &'c self,
        start: Node<'c>,
        follows: impl Fn(&str, &Edge) -> bool,
    ) -> BTreeSet<Node<'c>> {
        let (mut found, mut open) = (BTreeSet::from([start]), vec![start]);
        while let Some(node) = open.pop() {
            let edges = self.edges(node).filter(|edge| follows(node.0, edge));
            let ends = edges.map(|edge| far_end(&edge.definition.terms));
            open.extend(ends.filter(|end| found.insert(*end)));
        }
        found.remove(&start);
        found
    }

    /// Returns the databases of other clusters that exchange writes with a local one in both directions.
    pub(super) fn co_writers(&self, database: StoredDatabase) -> BTreeSet<Node<'_>> {
        self.reach((&self.name, database), |cluster, edge| {
            edge.definition.terms.direction == Direction::Both && self.is_agreed(cluster, edge)
        })
    }

    /// Returns the groups of other clusters whose writes arrive in a database. They are members in
    /// the sense of rules 9 to 11.
    pub fn remote_members(&self, database: StoredDatabase) -> BTreeSet<ServerId> {
        self.members_of((&self.name, database))
    }

    fn members_of(&self, node: Node<'_>) -> BTreeSet<ServerId> {
        let sources = self.reach(node, |cluster, edge| {
            edge.definition.terms.direction != Direction::Out && self.is_agreed(cluster, edge)
        });
        let groups = |node: Node<'_>| {
            let masters = self.node(node).and_then(|one| one.masters.as_ref());
            masters.or_else(|| Some(&self.summaries.get(node.0)?.groups))
        };
        sources
            .into_iter()
            .filter_map(groups)
            .flatten()
            .copied()
            .collect()
    }

    /// Returns the other side if the duplication can start, or else the reason and its remedy.
    pub(super) fn check_start(&self, definition: &Definition) -> Result<&Edge, String> {
        let Terms {
            database,
            remote,
            target,
            direction,
            ..
        } = &definition.terms;
        self.check_partitions(remote)?;
        let mirror = self.mirror(&self.name, &definition.terms).ok_or_else(|| {
            format!(
                "{remote} has no matching duplication; add it there (`DUP ADD {target} {} TARGET \
                 {database} DIRECTION {}`)",
                self.name,
                direction.reversed().as_str()
            )
        })?;
        if would_mix(&self.edge(definition), mirror) {
            let (both, unit) = match self.summaries.get(remote) {
                Some(it) if it.partitions.is_some() => {
                    (format!("this cluster and {remote}"), "cluster")
                }
                _ => (
                    format!("database {database} here and database {target} of {remote}"),
                    "database",
                ),
            };
            return Err(format!(
                "{both} both have data; allow them to be merged (`MERGE`, or `onExisting: Merge`), or use an \
                 unused {unit}"
            ));
        }
        let own = (self.name.as_str(), *database);
        self.check_histories(own)?;
        self.check_numbers(definition, &mirror.definition)?;
        // An instance that did not wait for a new member could forget an origin whose records that member has yet to
        // deliver (rule 10).
        let connected = self.reach(own, |cluster, edge| self.is_agreed(cluster, edge));
        let mut owners = BTreeMap::new();
        for node in connected.into_iter().chain([own]) {
            for id in self
                .summaries
                .get(node.0)
                .into_iter()
                .flat_map(|one| &one.groups)
            {
                if let Some(other) = owners.insert(id, node.0) {
                    return Err(id_taken(*id, node.0, other));
                }
            }
            let known = self.node(node).map(|one| &one.members);
            if known.is_none_or(|known| !known.is_superset(&self.members_of(node))) {
                return Err(self.waiting_for(node.0, "learn of the new members"));
            }
        }
        Ok(mirror)
    }

    /// Refuses a cluster with another number of partitions, which would map the same key to another database.
    fn check_partitions(&self, remote: &str) -> Result<(), String> {
        let partitions = |name| Some(self.summaries.get(name)?.partitions.as_ref());
        let Some((own, theirs)) = partitions(&*self.name).zip(partitions(remote)) else {
            return Ok(());
        };
        let describe = |partitions: Option<&(String, u32)>| match partitions {
            Some((_, count)) => format!("has {count} partitions"),
            None => "is not sharded".to_owned(),
        };
        match own.zip(theirs) {
            _ if own.map(|it| it.1) != theirs.map(|it| it.1) => Err(format!(
                "this cluster {}, and {remote} {}; duplicate to a cluster of the same form, or use `tandem copy`",
                describe(own),
                describe(theirs)
            )),
            // Moves are logged under the map id, so each cluster would mistake those of the other for its own.
            Some((own, theirs)) if own.0 == theirs.0 => Err(format!(
                "{remote} has the same map id as this cluster, as a copy of its volumes has; create one of them \
                 again, empty or from a backup"
            )),
            _ => Ok(()),
        }
    }

    /// Refuses to connect two databases of one cluster, even through removed duplications. A master numbers its records
    /// per database, so different records would have the same dot.
    fn check_histories(&self, own: Node<'_>) -> Result<(), String> {
        let mut all = self.reach(own, |cluster, edge| {
            edge.partner.is_some() || self.is_agreed(cluster, edge)
        });
        all.insert(own);
        let mut pairs = all.iter().zip(all.iter().skip(1));
        match pairs.find(|(one, next)| one.0 == next.0) {
            None => Ok(()),
            Some(((cluster, one), (_, other))) => Err(format!(
                "it would mix databases {one} and {other} of {cluster}, through present or former \
                 duplications; choose another target database"
            )),
        }
    }

    /// Refuses two databases that have records of one master, but never from the same database of it. That happens if
    /// one was restored from a backup of another database of the other side.
    pub(super) fn check_numbers(
        &self,
        one: &Definition,
        theirs: &Definition,
    ) -> Result<(), String> {
        let terms = &one.terms;
        let numbers = |node| {
            let relatives = self.reach(node, |_, edge| edge.partner.is_some());
            let all = relatives.into_iter().chain([node]);
            all.map(|it| it.1).collect::<BTreeSet<_>>()
        };
        if one.start.shares_origin_with(&theirs.start)
            && numbers((&self.name, terms.database)).is_disjoint(&numbers(far_end(terms)))
        {
            return Err(format!(
                "database {} here or database {} of {} was restored from a backup of another database of the other \
                 side; duplicate it with that one, or use an unused database",
                terms.database, terms.target, terms.remote
            ));
        }
        Ok(())
    }

    /// Returns a cluster that a backup with these records must not reach through a database: the backup is unrelated to
    /// it, and it has data of its own or is the source of this read-only copy.
    pub fn stranger_to(&self, database: StoredDatabase, saved: &Frontier) -> Option<&str> {
        let is_stranger = |one: &&Definition| {
            let terms = &one.terms;
            let Some(mirror) = self.mirror(&self.name, terms) else {
                // It has yet to start, and then finds that this side has data.
                return false;
            };
            let theirs = self.summaries.get(&terms.remote);
            let is_related = saved.shares_origin_with(&mirror.definition.start)
                || saved
                    .rows()
                    .any(|(origin, _)| theirs.is_some_and(|it| it.knows(&origin)));
            let has_data = mirror.definition.had_data
                || self.node(far_end(terms)).is_some_and(|it| it.has_had_keys);
            let may_merge = terms.merges || mirror.definition.terms.merges;
            !is_related && (terms.direction == Direction::In || (has_data && !may_merge))
        };
        let found = self.active_in(database).find(is_stranger);
        found
            .filter(|_| saved != Frontier::nothing())
            .map(|it| it.terms.remote.as_str())
    }

    /// Whether a backup of database `saved` may be restored into a local database. Records must not move to an
    /// unrelated database, for the reason given at `check_histories`.
    pub fn may_restore(&self, saved: StoredDatabase, database: StoredDatabase) -> bool {
        let mut targets = self
            .active_in(database)
            .map(|one| one.terms.target)
            .peekable();
        match targets.peek() {
            Some(_) => targets.any(|target| target == saved),
            None => saved == database,
        }
    }

    /// Returns a message that says what a cluster's instances have yet to do, and what prevents it.
    pub(super) fn waiting_for(&self, cluster: &str, action: &str) -> String {
        let summary = self.summaries.get(cluster);
        let obstacle = summary.and_then(|one| one.obstacle.as_ref());
        let cause = obstacle.map_or_else(String::new, |text| format!(": {text}"));
        format!("waiting for all instances of {cluster} to {action}{cause}")
    }

    pub(super) fn edge(&self, definition: &Definition) -> Edge {
        Edge {
            definition: definition.clone(),
            partner: self.partner(definition.id),
        }
    }

    /// Refuses a cluster that shares a server id with this one. A group closes the origins with its own id, so each
    /// would close those of the other. Before the first exchange, former ids count as well, unless they came with a
    /// backup of that cluster.
    pub(super) fn check_server_ids(&self, theirs: &Summary, facts: &Facts) -> Result<(), String> {
        let mut taken = facts.groups.clone();
        let is_new = !self.summaries.contains_key(&theirs.name);
        let origins = || facts.origins_of(&theirs.groups);
        if is_new && !origins().any(|origin| theirs.incarnations.contains(&origin.incarnation)) {
            taken.extend(origins().map(|origin| origin.server_id));
        }
        let shared = taken.intersection(&theirs.groups).next();
        shared.map_or(Ok(()), |id| Err(id_taken(*id, &theirs.name, &self.name)))
    }
}

fn id_taken(id: ServerId, cluster: &str, other: &str) -> String {
    format!(
        "server id {id} of {cluster} is or was used in {other}, too; give its group an id that \
         neither cluster has used (`CONFIG SET server-id N`)"
    )
}
