//! The fields, rules and columns that all kinds with instances share.
//!
//! They are declared by a macro, because `#[serde(flatten)]` hides the path of an invalid value and the names of
//! unknown fields, which error messages need.

/// Declares the specification of a kind with its own fields and the shared ones, and implements
/// [`Object`](crate::Object). The caller imports `instances` and `BTreeMap`.
macro_rules! resource {
    ($kind:ident, $(#[$($attribute:tt)*])* pub struct $spec:ident { $($fields:tt)* }) => {
        #[derive(kube::CustomResource, Debug, Clone, Default, PartialEq)]
        #[derive(serde::Serialize, serde::Deserialize, kube::KubeSchema)]
        #[kube(
            group = "tandem.dev",
            version = "v1alpha1",
            category = "tandem",
            namespaced,
            status = "instances::FleetStatus",
            derive = "PartialEq",
            validation = Rule::new("size(self.metadata.name) <= 40")
                .message("the name can have at most 40 characters, because suffixes are added to it"),
            validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
                .message("the name must consist of lower-case letters, digits and `-`, and start with a letter"),
            validation = Rule::new("!self.metadata.name.matches('-(a|b|ro|rw)$') || oldSelf.hasValue()")
                .message("the name must not end in -a, -b, -ro or -rw: Services of another resource have such names")
                .optional_old_self(true),
            // Without `auth`, a resource from before generated passwords has none. A rule cannot read the annotation
            // that marks it, so the operator confirms in the status that it is not such a resource.
            validation = Rule::new("!has(oldSelf.spec.auth) || has(self.spec.auth) || has(oldSelf.status) && \
                                    has(oldSelf.status.passwordByDefault) && oldSelf.status.passwordByDefault")
                .message("auth cannot be removed, because the resource might then have no password; set auth to {} \
                          for a generated one"),
            printcolumn(name = "Ready", type_ = "string",
                json_path = r#".status.conditions[?(@.type=="Ready")].status"#)
        )]
        $(#[$($attribute)*])*
        #[kube(
            printcolumn(name = "Observed", type_ = "date", json_path = ".status.observedAt"),
            printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
            printcolumn(name = "Reason", type_ = "string", priority = 1,
                json_path = r#".status.conditions[?(@.type=="Ready")].reason"#),
            printcolumn(name = "Status", type_ = "string",
                json_path = r#".status.conditions[?(@.type=="Ready")].message"#)
        )]
        #[serde(rename_all = "camelCase")]
        #[x_kube(
            validation = Rule::new("!has(self.externalAccess) || !has(self.auth) || self.auth.enabled")
                .message("externalAccess needs a password; set auth.enabled to true"),
            validation = Rule::new("has(self.tls) == has(oldSelf.tls) || \
                                    has(self.tls) && has(self.tls.allowPlaintext) && self.tls.allowPlaintext")
                .message("tls cannot be removed, and can only be added with tls.allowPlaintext; set that to true, so \
                          that clients without TLS keep working"),
            validation = Rule::new("has(self.restoreFrom) == has(oldSelf.restoreFrom) && \
                                    (!has(self.restoreFrom) || self.restoreFrom == oldSelf.restoreFrom)")
                .message("restoreFrom cannot change; to restore other data, create a new resource"),
        )]
        pub struct $spec {
            $($fields)*

            /// Server image. Defaults to the operator's image, for new pods only. Ignored by `tandem local`.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            #[schemars(length(min = 1, max = 512))]
            pub image: Option<String>,

            /// Image pull policy of the pods. Defaults to the Kubernetes default for the image tag.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub image_pull_policy: Option<instances::ImagePullPolicy>,

            /// Persistent volume of each instance.
            #[serde(default)]
            pub storage: instances::Storage,

            /// Resource requests and limits of each instance.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub resources: Option<instances::Resources>,

            /// Server configuration, with the keys of the configuration file. Changes to live keys apply at once;
            /// changes to other keys restart the instances one at a time.
            #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
            #[schemars(extend("maxProperties" = 64, "additionalProperties" = {
                "type": "string", "maxLength": 1024, "pattern": r"^[^\x00-\x1f\x7f]*$"
            }))]
            #[x_kube(validation = instances::config::no_reserved_keys())]
            pub config: BTreeMap<String, String>,

            /// Client password. Defaults to a generated password in the Secret `<resource>-auth`. `tandem local`, which
            /// listens on the loopback interface only, uses no password by default.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub auth: Option<instances::Auth>,

            /// Encryption of client connections and replication. It can be added with `allowPlaintext`, but not removed.
            /// Ignored by `tandem local`, which listens on the loopback interface only.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub tls: Option<instances::Tls>,

            /// Backups to an object store or a volume. With `tandem local`, run `tandem backup` instead.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub backup: Option<instances::Backup>,

            /// Data that a new resource restores once, before it accepts clients. Immutable.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub restore_from: Option<instances::RestoreFrom>,

            /// Write safety: when a write is accepted, and when it is acknowledged.
            #[serde(default)]
            pub sync: instances::Sync,

            /// Answers for clients that speak the Sentinel protocol.
            #[serde(default)]
            pub sentinel: instances::Sentinel,

            /// Lets Sentinel and cluster clients connect from outside of Kubernetes. It needs a password. Adding or
            /// removing it restarts the instances one at a time. Ignored by `tandem local`.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub external_access: Option<instances::ExternalAccess>,

            /// Failure detection and failover timing.
            #[serde(default)]
            #[x_kube(validation = Rule::new("self.hangTimeoutMs >= 2 * self.probeIntervalMs")
                .message("hangTimeoutMs must be at least twice probeIntervalMs"),
                validation = Rule::new("!has(self.promotionTimeoutMs) || \
                                        self.promotionTimeoutMs >= self.collectMs + self.hangTimeoutMs")
                .message("promotionTimeoutMs must be at least collectMs + hangTimeoutMs"))]
            pub failover: instances::Failover,

            /// Scheduling, labels and annotations of the pods.
            #[serde(default)]
            pub scheduling: instances::Scheduling,

            /// Labels and annotations of all objects that the operator creates. A change restarts nothing.
            #[serde(default, skip_serializing_if = "instances::Metadata::is_empty")]
            pub common_metadata: instances::Metadata,

            /// User and groups of all pods. By default, all ids are 65532, except on OpenShift, which assigns them.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pub security_context: Option<instances::SecurityContext>,

            /// PodDisruptionBudgets, which delay the eviction of a primary until its role has moved.
            #[serde(default)]
            pub pdb: instances::Budgets,

            /// NetworkPolicies that admit the pods of this resource, the operator and the peers that you name.
            /// `tandem local` listens on the loopback interface only.
            #[serde(default)]
            #[x_kube(validation = Rule::new("!has(self.clients) && !has(self.metricsFrom) && \
                                             !has(self.duplicationFrom) || self.enabled")
                .message("clients, metricsFrom and duplicationFrom have no effect unless enabled is true"))]
            pub network_policy: instances::NetworkPolicy,

            /// Seconds that an instance has to shut down cleanly.
            #[serde(default = "crate::spec::default_grace")]
            #[schemars(range(min = 5, max = 3600))]
            pub termination_grace_period_seconds: u32,

            /// Whether the volumes are kept or deleted together with this resource.
            #[serde(default)]
            pub reclaim_policy: instances::ReclaimPolicy,

            /// Environment variables, sidecars and volumes to add to the pods. Ignored by `tandem local`.
            #[serde(default)]
            pub extras: instances::Extras,

            /// Maintenance operations: fencing, hibernation, pausing failover, and rolling restarts.
            #[serde(default)]
            pub maintenance: instances::Maintenance,

            /// Suspends reconciliation: the operator updates the status, but changes nothing, not even on a failure.
            #[serde(default, skip_serializing_if = "std::ops::Not::not")]
            pub pause: bool,
        }

        impl crate::object::Object for $kind {
            const KIND: &'static str = stringify!($kind);

            fn shared_fields(&self) -> instances::SharedFields<'_> {
                instances::SharedFields {
                    image: self.spec.image.as_ref(),
                    image_pull_policy: self.spec.image_pull_policy,
                    storage: &self.spec.storage,
                    resources: self.spec.resources.as_ref(),
                    config: &self.spec.config,
                    auth: self.spec.auth.as_ref(),
                    tls: self.spec.tls.as_ref(),
                    backup: self.spec.backup.as_ref(),
                    restore_from: self.spec.restore_from.as_ref(),
                    sync: self.spec.sync,
                    sentinel: &self.spec.sentinel,
                    external_access: self.spec.external_access.as_ref(),
                    failover: &self.spec.failover,
                    scheduling: &self.spec.scheduling,
                    common_metadata: &self.spec.common_metadata,
                    security_context: self.spec.security_context.as_ref(),
                    pdb: self.spec.pdb,
                    network_policy: &self.spec.network_policy,
                    termination_grace_period_seconds: self.spec.termination_grace_period_seconds,
                    reclaim_policy: self.spec.reclaim_policy,
                    extras: &self.spec.extras,
                    maintenance: &self.spec.maintenance,
                    pause: self.spec.pause,
                }
            }

            fn config_mut(&mut self) -> &mut BTreeMap<String, String> {
                &mut self.spec.config
            }

            fn extras_mut(&mut self) -> &mut instances::Extras {
                &mut self.spec.extras
            }
        }
    };
}

pub(crate) use resource;

pub(crate) fn default_grace() -> u32 {
    60
}
