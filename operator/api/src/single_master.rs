//! The `SingleMaster` resource: one master and its replicas.

#![expect(
    unreachable_pub,
    reason = "the schema derive repeats each type, `pub`, inside a function"
)]
#![expect(
    clippy::doc_markdown,
    reason = "the text of a field is its description in the definition, which has no Markdown"
)]

use std::collections::BTreeMap;

use crate::instances::{self, SharedServices};
use crate::spec::resource;

resource! {
    SingleMaster,
    /// One primary and its replicas.
    #[kube(
        kind = "SingleMaster",
        plural = "singlemasters",
        shortname = "sm",
        doc = "One primary with replicas. By default, a write is acknowledged once a majority of the instances has it.",
        scale(spec_replicas_path = ".spec.replicas", status_replicas_path = ".status.replicas"),
        printcolumn(name = "Primary", type_ = "string", json_path = ".status.writers"),
        printcolumn(name = "Replicas", type_ = "integer", json_path = ".status.replicas"),
        printcolumn(name = "Mode", type_ = "string", json_path = ".status.syncMode"),
        printcolumn(name = "Lag", type_ = "integer", json_path = ".status.lagRecords")
    )]
    #[x_kube(
        validation = Rule::new("self.sync.durableAcks <= self.replicas")
            .message("sync.durableAcks is greater than replicas: every write would be refused"),
        validation = Rule::new("!has(self.sync.mode) || self.sync.mode != 'Quorum' || self.replicas > 0")
            .message("sync.mode Quorum needs a replica; raise replicas, or set sync.mode to Async"),
    )]
    pub struct SingleMasterSpec {
        /// Number of replicas, besides the primary. With 0, a failed primary is down until its pod is back. With fewer
        /// than 2, `sync.mode` defaults to `Async`.
        #[serde(default = "default_replicas")]
        #[schemars(range(min = 0, max = 5))]
        pub replicas: u8,

        /// Type, labels and annotations of the Services.
        #[serde(default)]
        pub services: SharedServices,
    }
}

impl SingleMasterSpec {
    /// Returns the specification of a manifest without fields.
    pub fn with_defaults() -> Self {
        Self {
            replicas: default_replicas(),
            termination_grace_period_seconds: crate::spec::default_grace(),
            ..Self::default()
        }
    }
}

fn default_replicas() -> u8 {
    2
}
