//! The instance as the moves of partitions see it.

use super::shared::Shared;
use tandem_instance::base::machine::now;
use tandem_link::shards::{Group, Member, Shards};
use tandem_link::{Endpoint, Now};
use tandem_merge::Stamp;
use tandem_proto::StoredDatabase;
use tandem_proto::status::LinkKind;
use tandem_store::{Lsn, Store, StoreError};

impl Member for Shared {
    fn shards(&self) -> &Shards {
        &self.instance.shards
    }

    fn store(&self) -> &Store {
        &self.instance.store
    }

    fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    fn is_master(&self) -> bool {
        self.instance.is_writable()
    }

    fn group(&self) -> Group {
        let linked = [LinkKind::Replica, LinkKind::Peer].map(|kind| self.present(kind));
        let meta = self.instance.meta();
        let replicas = meta
            .siblings
            .iter()
            .map(|it| (it.instance_id.clone(), it.name()));
        Group {
            server_id: meta.server_id,
            masters: meta.groups(),
            replicas: replicas.collect(),
            linked: linked.concat(),
        }
    }

    fn now(&self) -> Now {
        now()
    }

    fn stamp(&self) -> Stamp {
        self.instance.clock.now()
    }

    fn announce(&self) {
        self.instance.announce_log();
        self.instance.logs.announce_durable();
    }

    fn request_sync(&self, database: StoredDatabase, lsn: Lsn) {
        self.request_syncs(&[(database, lsn)]);
    }

    fn refresh(&self) -> Result<(), StoreError> {
        self.instance.refresh_shards()
    }
}
