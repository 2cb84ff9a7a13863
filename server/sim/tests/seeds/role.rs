//! A simulated instance as the host of the server's role machine, and tests of single transitions.

use crate::instance::Instance;
use std::io;
use std::path::Path;
use tandem_link::role::{Appointment, RoleError, RoleHost};
use tandem_link::shards::Shards;
use tandem_proto::Epoch;
use tandem_store::disk::Disk;
use tandem_store::{Store, StoreError};

/// Written by a new leader, so that it can fail between `quorum.json` and its identity.
const IDENTITY: &str = "data/identity";

impl Instance {
    pub(crate) fn demote(&self, epoch: Option<Epoch>) {
        let stored = self.role.demote(self, epoch);
        stored.expect("only a promotion uses the disk");
    }

    pub(crate) fn give_up(&self) {
        let stored = self.role.give_up(self);
        stored.expect("only a promotion uses the disk");
    }

    /// Whether sabotage makes it ignore the origin of a promotion in Async mode, and write under its first one.
    pub(crate) fn keeps_origin(&self) -> bool {
        self.reuses_origin && self.identity.latest_life().is_some()
    }
}

impl RoleHost for Instance {
    /// The world changes the rest of the identity in the same step.
    type Identity = ();

    fn data(&self) -> &Store {
        self.store()
    }

    fn shards(&self) -> &Shards {
        &self.shards
    }

    fn lists_voters(&self) -> bool {
        false
    }

    fn missing_data(&self) -> Option<String> {
        self.obstacle().map(|obstacle| format!("{obstacle:?}"))
    }

    fn close_foreign_databases(&self) -> Result<(), StoreError> {
        self.refresh()
    }

    fn appointment(&self) -> Appointment {
        self.identity.appointment.get()
    }

    fn store_change(&self, change: impl FnOnce(&mut Appointment, &mut ())) -> io::Result<()> {
        let mut next = self.appointment();
        change(&mut next, &mut ());
        next.assert_valid_after(&self.appointment());
        self.identity.appointment.set(next);
        Ok(())
    }

    fn store_promotion(
        &self,
        promote: impl FnOnce(Appointment) -> Result<Appointment, RoleError>,
    ) -> Result<(), RoleError> {
        let next = promote(self.appointment())?;
        let is_leader = self.quorum().leading().is_some();
        if is_leader {
            let stored = self.disk.replace(Path::new(IDENTITY), &[]);
            stored.map_err(RoleError::Persist)?;
        }
        if is_leader || !self.keeps_origin() {
            self.identity.lives.borrow_mut().push(next.origin());
        }
        self.identity.appointment.set(next);
        Ok(())
    }

    fn begin_origin(&self) {
        let origin = self.identity.latest_life().expect("it was promoted");
        self.store().begin_origin(origin);
        self.front.tenure.borrow_mut().promoted();
    }

    /// The world adjusts the links after each command.
    fn announce_promotion(&self) {}

    /// Each turn reads the role.
    fn reroute(&self) {}
}

mod tests {
    use crate::instance::{Instance, Layout};
    use tandem_link::quorum::Gate;
    use tandem_link::role::{Resumption, Role};
    use tandem_proto::status::quorum::{Term, Voters};
    use tandem_proto::{Epoch, InstanceId};
    use tandem_sim::disk::Crash;
    use tandem_sim::random::Random;

    const NOW_MS: u64 = 1_000;
    const TERM: Term = Term {
        epoch: Epoch(2),
        round: 0,
    };
    const LATER: Term = Term {
        epoch: Epoch(3),
        round: 0,
    };

    fn started() -> Instance {
        let layout = Layout {
            databases: 1,
            segment_bytes: 1 << 16,
            large_bytes: 1 << 10,
            full_resyncs_max: 1,
            is_durable: true,
            shard: None,
            omitted: None,
        };
        let mut instance = Instance::new("a".into(), 0, layout, 0);
        assert!(instance.start(NOW_MS, &mut Random::new(1)).is_ok());
        instance
    }

    fn voters() -> Voters {
        Voters {
            version: 1,
            current: ["a", "b", "c"].map(InstanceId::from).into(),
            earlier: Vec::new(),
        }
    }

    fn elect(instance: &Instance) {
        let machine = &instance.role;
        let candidate = InstanceId::from("a");
        let promise = machine
            .check_seal(instance, TERM, &candidate)
            .expect("is new");
        machine.seal(instance, promise, NOW_MS).expect("promises");
        let elected = machine.become_leader(instance, TERM, voters().into(), 7, NOW_MS);
        elected.expect("leads");
    }

    #[test]
    fn repeated_and_stale_commands_leave_a_writer_alone() {
        let instance = &started();
        let machine = &instance.role;
        let origin = machine.become_writer(instance, Epoch(3), || 7).unwrap();
        assert_eq!(
            machine.become_writer(instance, Epoch(3), || 8).unwrap(),
            origin
        );
        assert!(machine.become_writer(instance, Epoch(2), || 9).is_err());
        assert!(machine.follow(instance, Epoch(2), |()| {}).is_err());
        assert!(machine.check_seal(instance, TERM, &"b".into()).is_err());
        assert_eq!(instance.own(), Some(origin));
    }

    #[test]
    fn a_leader_does_not_write_before_a_majority_follows() {
        let instance = &started();
        elect(instance);
        assert!(!instance.role.open(instance, TERM));
        assert_eq!(instance.role.role(), Role::Elected(TERM));
        assert_eq!(instance.gate(NOW_MS), Gate::Waiting);
    }

    #[test]
    fn a_restarted_leader_stands_for_its_own_epoch() {
        let mut instance = started();
        let mut random = Random::new(2);
        elect(&instance);
        instance.stop(Crash::Process, &mut random);
        assert!(instance.start(NOW_MS, &mut random).is_ok());
        assert_eq!(instance.role.role(), Role::Suspended);
        let expected = Resumption::Stand {
            epoch: TERM.epoch,
            voters: voters(),
        };
        assert_eq!(instance.role.resumption(&instance, false), expected);
    }

    #[test]
    fn a_promise_ends_a_term_that_was_won_after_its_check() {
        let instance = &started();
        let machine = &instance.role;
        let candidate = InstanceId::from("b");
        let promise = machine.check_seal(instance, LATER, &candidate).unwrap();
        elect(instance);
        machine.seal(instance, promise, NOW_MS).unwrap();
        assert_eq!(machine.role(), Role::Suspended);
        assert_eq!(machine.resumption(instance, false), Resumption::GiveUp);
    }

    #[test]
    fn commands_in_any_order_keep_the_role_and_its_copies_in_step() {
        for seed in 0..50 {
            let mut random = Random::new(seed);
            let instance = &started();
            let machine = &instance.role;
            for _ in 0..100 {
                run_any_command(instance, &mut random);
                let role = machine.role();
                assert_eq!(role.stored(), instance.identity.role(), "seed {seed}");
                assert_eq!(role.term(), instance.quorum().leading(), "seed {seed}");
                assert_eq!(role.is_primary(), machine.is_primary(), "seed {seed}");
                assert_eq!(role.is_writable(), machine.is_writable(), "seed {seed}");
                for database in instance.databases() {
                    let has_origin = database.commit().own().is_some();
                    assert_eq!(role.is_writable(), has_origin, "seed {seed}");
                }
            }
        }
    }

    /// Runs a command without the step-down that normally precedes it, as in a race. It may be refused.
    fn run_any_command(instance: &Instance, random: &mut Random) {
        let machine = &instance.role;
        let epoch = Epoch(instance.identity.epoch().0.max(2) - 1 + random.below(3) as u64);
        let term = instance.quorum().next_term(epoch);
        let incarnation = random.bits();
        match random.below(8) {
            0 => drop(machine.become_writer(instance, epoch, || incarnation)),
            1 => drop(machine.follow(instance, epoch, |()| {})),
            2 => instance.demote(Some(epoch)),
            3 => instance.give_up(),
            4 => machine.stop_writing(instance),
            5 => machine.suspend(instance),
            _ => {
                if let Ok(promise) =
                    machine.check_seal(instance, term, &random.pick(&["a", "b"]).into())
                {
                    drop(machine.seal(instance, promise, NOW_MS));
                    drop(machine.become_leader(
                        instance,
                        term,
                        voters().into(),
                        incarnation,
                        NOW_MS,
                    ));
                }
            }
        }
    }
}
