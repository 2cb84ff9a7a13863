//! The records that a master writes by itself: it saves renewed keys, and removes absences.

use crate::{Record, Site};
use tandem_merge::draft::direct;
use tandem_merge::history::{Expired, Sweep};
use tandem_merge::{Author, Concurrency, EffectWriter, Lapse, Object, Stamp, VersionVector};

impl Site {
    /// Commits what `write` does to a key. Returns whether it did anything. The site must have an origin.
    fn write_key(
        &mut self,
        key: &[u8],
        now: Stamp,
        write: impl Fn(Author<'_>, &mut EffectWriter),
    ) -> bool {
        let author = Author {
            object: self.data.objects.get(key),
            now,
            clock: now,
            concurrency: Concurrency::Always,
            own: self.own,
            origins: &self.data.history.origins,
        };
        let mut effects = EffectWriter::default();
        write(author, &mut effects);
        if !effects.is_empty() {
            let origin = self.origin().expect("the site has written before");
            let stamp = self.clock.tick(now);
            self.commit(origin, stamp, effects.bytes(), false, &[]);
        }
        !effects.is_empty()
    }

    fn restore(&mut self, key: &[u8], lapse: Lapse<'_>, seen: &VersionVector, now: Stamp) {
        while self.write_key(key, now, |author, out| {
            lapse.restore(author, seen, |_| false, out);
        }) {}
    }

    /// Writes again the renewed keys that the next record of another site removes as expired (rule 11).
    pub fn keep_renewed(&mut self, record: &Record, now: Stamp) {
        let header = self.data.header(record);
        let Some(seen) = self.data.history.context_if_next(&header) else {
            return;
        };
        let lapses = Lapse::in_record(&record.effects, header.stamp);
        for (key, lapse) in lapses.expect("effects of a draft decode") {
            self.restore(key, lapse, &seen, now);
        }
    }

    /// Does the same before the state of another site is merged.
    pub fn keep_renewed_from(&mut self, source: &Self, now: Stamp) {
        let seen = self.data.history.adopt(&source.data.history).vv;
        for (key, object) in &source.data.objects {
            let history = &self.data.history;
            let map = |index| history.origins.get(&source.data.history.named(index));
            let mut state = Vec::new();
            object.encode(&mut state);
            let theirs = Object::decode(key, &state, &map).expect("an encoded object decodes");
            if let Some(lapse) = Lapse::in_state(&theirs, &history.vv) {
                self.restore(key, lapse, &seen, now);
            }
        }
    }

    /// Removes the absences that every member has observed, with the content that has lost (rule 24).
    pub fn settle(&mut self, now: Stamp) {
        let history = &self.data.history;
        let sweep = Sweep::new(history, self.own, self.server_id, &self.members, &|_| false);
        let is_due = |object: &&Object| {
            let (end, by) = object.absence();
            let absence = Expired {
                end,
                by: &by,
                is_only_here: false,
            };
            object.is_unsettled() && sweep.may_settle(&absence)
        };
        let due = self.data.objects.values().filter(is_due);
        let keys: Vec<_> = due.map(|object| object.key().to_vec()).collect();
        for key in keys {
            self.write_key(&key, now, direct::settle);
        }
    }
}
