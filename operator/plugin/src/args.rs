//! Command line of `kubectl tandem`.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use tandem_api::duplication::Share;
use tandem_api::{GroupName, InstanceName};
use tandem_operator_core::tools::restore::Selection;
use tandem_plan::duplication::{Invitation, check_cluster_name};

/// Inspect and control Tandem resources
#[derive(Debug, Parser)]
#[command(name = "kubectl tandem", bin_name = "kubectl tandem", version)]
pub(crate) struct Plugin {
    /// Subcommand and cluster.
    #[command(flatten)]
    pub(crate) arguments: Arguments,
}

/// Subcommand and cluster.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Subcommand.
    #[command(subcommand)]
    pub verb: Verb,
    /// Cluster and namespace.
    #[command(flatten)]
    pub target: Target,
}

/// Cluster and namespace.
#[derive(Debug, Clone, Default, Args)]
pub struct Target {
    /// Namespace of the resource [default: that of the context]
    #[arg(short, long, global = true)]
    pub namespace: Option<String>,
    /// Kubeconfig context [default: the current context]
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// Kubeconfig file [default: KUBECONFIG, then ~/.kube/config]
    #[arg(long, global = true)]
    pub kubeconfig: Option<PathBuf>,
}

/// Subcommands.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Show the status of a resource and its instances
    Status {
        /// Name of the resource
        name: String,
        /// Output format
        #[arg(short, long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// Explain the last failover and what the operator is waiting for
    Explain {
        /// Name of the resource
        name: String,
    },
    /// Move the primary role to a replica, without losing writes
    Switchover(RoleChange),
    /// Promote a replica without waiting for the old primary
    Failover(RoleChange),
    /// Start a full resync of an instance
    Resync {
        /// Name of the resource
        name: String,
        /// Name of the instance
        instance: String,
        /// Time to wait for completion
        #[arg(long, default_value = "300s", value_parser = seconds)]
        timeout: Duration,
    },
    #[command(flatten)]
    Maintenance(Operation),
    /// Give an instance a new volume and copy the data to it
    Rebuild {
        #[command(flatten)]
        target: OfInstance,
        /// Delete the volume even if it may hold writes that no other instance has
        #[arg(long)]
        force: bool,
    },
    /// Show the health of the resources, and collect what a bug report needs, without secrets
    Report {
        /// Name of a resource [default: all in the namespace]
        name: Option<String>,
        /// File to write
        #[arg(long, default_value = "tandem-report.txt")]
        file: PathBuf,
    },
    /// Forward the live page of the operator to this machine
    Page {
        /// Name of the resource to show first
        name: String,
        /// Local port [default: a free one]
        #[arg(long, default_value_t = 0, hide_default_value = true)]
        port: u16,
    },
    /// Delete a volume that is unused since a scale-down
    DeleteVolume {
        /// Name of the resource
        name: String,
        /// Name of the volume claim, as shown by `status`
        volume: String,
    },
    /// Compare the data of all instances
    Digest {
        /// Name of the resource
        name: String,
        /// Time to wait for an instance that is behind
        #[arg(long, default_value = "15s", value_parser = seconds)]
        timeout: Duration,
    },
    /// List the acknowledged writes that merges have overruled, newest first
    Conflicts(Conflicts),
    /// Print the logs of one or all instances
    Logs(Logs),
    /// Let another cluster connect to a resource, and print the manifest to apply there
    Invite(Box<Invite>),
    /// List the duplicated databases in the namespace
    Dups(Dups),
    /// Compare the databases that a resource shares with another cluster, also while clients write
    Compare(Compare),
    /// Take a backup now, or list or verify the backups
    Backup(Backup),
    /// Restore a backup into a resource that has no data
    Restore(Restore),
}

/// Subcommands that edit the specification and wait for the result.
#[derive(Debug, Subcommand)]
pub enum Operation {
    /// Stop an instance and keep its volume unchanged
    Fence(OfInstance),
    /// Start a fenced instance again
    Unfence(OfInstance),
    /// Stop all instances and keep their volumes
    Hibernate(OfResource),
    /// Start a hibernating resource again
    Resume(OfResource),
    /// Keep the operator from changing anything, or only from promoting replicas
    Pause {
        #[command(flatten)]
        resource: OfResource,
        /// Pause only automatic failover
        #[arg(long)]
        failover: bool,
    },
    /// End both kinds of pause
    Unpause(OfResource),
    /// Restart all instances one at a time, replicas first
    Restart {
        #[command(flatten)]
        resource: OfResource,
        /// Seconds between two instances, also for later updates
        #[arg(long, value_name = "SECONDS")]
        pace: Option<u32>,
    },
    /// Change CPU and memory, without a restart where Kubernetes allows it
    Resize {
        #[command(flatten)]
        resource: OfResource,
        /// New requests, for example cpu=500m,memory=1Gi
        #[arg(long, value_delimiter = ',', value_parser = quantity, required_unless_present = "limits")]
        requests: Vec<(String, String)>,
        /// New limits, in the same form
        #[arg(long, value_delimiter = ',', value_parser = quantity)]
        limits: Vec<(String, String)>,
    },
}

/// The resource of an operation.
#[derive(Debug, Clone, Args)]
pub struct OfResource {
    /// Name of the resource
    pub name: String,
    /// Time to wait for completion
    #[arg(long, default_value = "15m", value_parser = seconds)]
    pub timeout: Duration,
}

/// The instance of an operation.
#[derive(Debug, Clone, Args)]
pub struct OfInstance {
    #[command(flatten)]
    pub resource: OfResource,
    /// Name of the instance
    #[arg(value_parser = InstanceName::parse)]
    pub instance: InstanceName,
}

fn quantity(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((name @ ("cpu" | "memory"), amount)) => Ok((name.into(), amount.into())),
        _ => Err("use cpu=AMOUNT or memory=AMOUNT"),
    }
}

/// Arguments of `compare`.
#[derive(Debug, Clone, Args)]
pub struct Compare {
    /// Name of the resource
    pub name: String,
    /// Kubeconfig context of the other cluster [default: the same]
    #[arg(long, value_name = "CONTEXT")]
    pub remote_context: Option<String>,
    /// Namespace of the other resource [default: the same]
    #[arg(long, value_name = "NAMESPACE")]
    pub remote_namespace: Option<String>,
    /// Name of the other resource [default: the same]
    #[arg(long, value_name = "NAME")]
    pub remote_resource: Option<String>,
    /// Time to wait for a cluster that is behind
    #[arg(long, default_value = "15s", value_parser = seconds)]
    pub timeout: Duration,
}

/// Arguments of `conflicts`.
#[derive(Debug, Clone, Args)]
pub struct Conflicts {
    /// Name of the resource
    pub name: String,
    /// List only keys that match this glob pattern
    #[arg(long = "match", default_value = "*")]
    pub pattern: String,
    /// Maximum number of entries
    #[arg(long, default_value = "100")]
    pub limit: NonZeroUsize,
    /// Time to wait for the entries of each instance
    #[arg(long, default_value = "30s", value_parser = seconds)]
    pub timeout: Duration,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    pub output: Output,
}

/// Arguments of `backup`.
#[derive(Debug, Clone, Args)]
pub struct Backup {
    /// Name of the resource
    pub name: String,
    /// List the backups instead of taking one
    #[arg(long)]
    pub list: bool,
    /// Verify the backups instead of taking one, as spec.backup.verify says
    #[arg(long, conflicts_with = "list")]
    pub verify: bool,
    /// Location to list [default: that of spec.backup]
    #[arg(long, value_name = "URL", requires = "list")]
    pub from: Option<String>,
    /// Time to wait for completion
    #[arg(long, default_value = "60m", value_parser = seconds)]
    pub timeout: Duration,
}

/// Arguments of `restore`.
#[derive(Debug, Clone, Args)]
pub struct Restore {
    /// Name of the resource
    pub name: String,
    /// Location of the backups [default: that of spec.backup]
    #[arg(long, value_name = "URL")]
    pub from: Option<String>,
    #[command(flatten)]
    pub selection: Selection,
    /// Time to wait for completion
    #[arg(long, default_value = "60m", value_parser = seconds)]
    pub timeout: Duration,
}

/// Arguments of `invite`.
#[derive(Debug, Clone, Args)]
pub struct Invite {
    /// Name of the resource
    pub name: String,
    /// Name of the other cluster, or of an external member
    #[arg(long, value_name = "CLUSTER", value_parser = cluster_name)]
    pub to: String,
    /// Name of this cluster [default: the name that it has, or that of the resource]
    #[arg(long = "as", value_name = "CLUSTER", value_parser = cluster_name)]
    pub own_name: Option<String>,
    /// Address that the other cluster connects to; can be repeated [default: that of the Service]
    #[arg(long = "address", value_name = "HOST:PORT", value_parser = Invitation::address)]
    pub addresses: Vec<(String, u16)>,
    /// Name of the resource in the other cluster [default: the same name]
    #[arg(long, value_name = "NAME")]
    pub remote_resource: Option<String>,
    /// Kind of the resource in the other cluster [default: `DoubleMaster`, or `ShardedCluster` if this is one]
    #[arg(long, value_name = "KIND")]
    #[arg(value_parser = ["DoubleMaster", "HubCluster", "ShardedCluster", "SingleMaster"])]
    pub remote_kind: Option<String>,
    /// The only cluster that accepts writes [default: both]
    #[arg(long, value_name = "CLUSTER", value_parser = cluster_name)]
    pub writer: Option<String>,
    /// Start even if both clusters have data, and merge it
    #[arg(long)]
    pub merge: bool,
    /// Definitions that travel with the data, separated by commas [default: none]
    #[arg(long, value_name = "users,functions", value_delimiter = ',', value_parser = share)]
    pub share: Vec<Share>,
    /// Generate a new key and print only the Secret. The previous key stays valid
    #[arg(long, conflicts_with_all = ["local", "writer", "merge", "share"])]
    pub renew: bool,
    /// Use this manifest of `tandem local` in place of Kubernetes, and append to it
    #[arg(long, value_name = "FILE")]
    pub local: Option<PathBuf>,
    /// Time to wait for the address of the Service
    #[arg(long, default_value = "5m", value_parser = seconds)]
    pub timeout: Duration,
}

fn share(text: &str) -> Result<Share, &'static str> {
    match text {
        "users" => Ok(Share::Users),
        "functions" => Ok(Share::Functions),
        _ => Err("must be `users` or `functions`"),
    }
}

fn cluster_name(text: &str) -> Result<String, &'static str> {
    check_cluster_name(text).map(|()| text.into())
}

/// Arguments of `dups`.
#[derive(Debug, Clone, Args)]
pub struct Dups {
    /// Number of pending records up to which a database counts as finished
    #[arg(short, long, default_value_t = 0)]
    pub gap: u64,
    /// List only unfinished databases
    #[arg(short, long)]
    pub unfinished: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    pub output: Output,
}

/// Arguments of `switchover` and `failover`.
#[derive(Debug, Clone, Args)]
pub struct RoleChange {
    /// Name of the resource
    pub name: String,
    /// Group whose primary is replaced [default: the only one]
    #[arg(value_name = "GROUP", value_parser = GroupName::parse)]
    pub slot: Option<GroupName>,
    /// Instance to promote [default: the most up-to-date replica]
    #[arg(long, value_name = "INSTANCE")]
    pub to: Option<String>,
    /// Time to wait for completion
    #[arg(long, default_value = "60s", value_parser = seconds)]
    pub timeout: Duration,
}

/// Arguments of `logs`.
#[derive(Debug, Clone, Args)]
pub struct Logs {
    /// Name of the resource
    pub name: String,
    /// Name of an instance [default: all instances]
    pub instance: Option<String>,
    /// Stream new lines
    #[arg(short, long)]
    pub follow: bool,
    /// Number of recent lines per instance [default: all]
    #[arg(long)]
    pub tail: Option<i64>,
    /// Show the log of the previous container
    #[arg(short, long, conflicts_with = "follow")]
    pub previous: bool,
}

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Human-readable table
    Table,
    /// JSON
    Json,
    /// YAML
    Yaml,
}

/// Parses `90`, `90s` or `5m`, at most a day.
fn seconds(text: &str) -> Result<Duration, String> {
    let (digits, factor) = match text.strip_suffix('m') {
        Some(minutes) => (minutes, 60),
        None => (text.strip_suffix('s').unwrap_or(text), 1),
    };
    let number: u64 = digits
        .parse()
        .map_err(|_| "use seconds or minutes, for example 90s or 5m".to_string())?;
    match number.saturating_mul(factor) {
        0 => Err("must be at least one second".into()),
        seconds if seconds <= 86_400 => Ok(Duration::from_secs(seconds)),
        _ => Err("must be at most one day".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &str) -> Result<Arguments, String> {
        let words = std::iter::once("kubectl-tandem").chain(words.split_whitespace());
        Plugin::try_parse_from(words)
            .map(|plugin| plugin.arguments)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_switchover_names_slot_target_and_deadline() {
        let arguments = parse("switchover demo b --to demo-b-2 --timeout 2m -n prod").unwrap();
        let Verb::Switchover(asked) = arguments.verb else {
            panic!("wrong subcommand");
        };
        assert_eq!(
            (asked.name.as_str(), asked.slot, asked.to.as_deref()),
            ("demo", Some(GroupName::b()), Some("demo-b-2"))
        );
        assert_eq!(asked.timeout, Duration::from_mins(2));
        assert_eq!(arguments.target.namespace.as_deref(), Some("prod"));
    }

    #[test]
    fn global_options_may_precede_the_subcommand() {
        let arguments = parse("--context east --namespace prod status demo -o yaml").unwrap();
        assert_eq!(arguments.target.context.as_deref(), Some("east"));
        assert!(matches!(
            arguments.verb,
            Verb::Status {
                output: Output::Yaml,
                ..
            }
        ));
    }

    #[test]
    fn an_invalid_slot_or_timeout_is_rejected_with_a_hint() {
        let error = parse("failover demo demo-a-0").unwrap_err();
        assert!(error.contains("give letters and digits"), "{error}");
        let error = parse("digest demo --timeout soon").unwrap_err();
        assert!(error.contains("for example 90s or 5m"), "{error}");
        assert!(parse("digest demo --timeout 0").is_err());
        assert!(parse("logs demo -f --previous").is_err());
    }

    #[test]
    fn conflicts_take_a_pattern_and_a_positive_limit() {
        let Verb::Conflicts(asked) = parse("conflicts demo --match cart:*").unwrap().verb else {
            panic!("wrong subcommand");
        };
        assert_eq!(asked.pattern, "cart:*");
        assert_eq!(asked.limit.get(), 100);
        assert!(parse("conflicts demo --limit 0").is_err());
    }

    #[test]
    fn logs_take_one_instance_or_all() {
        let Verb::Logs(all) = parse("logs demo").unwrap().verb else {
            panic!("wrong subcommand");
        };
        assert_eq!((all.instance, all.follow), (None, false));
        let Verb::Logs(one) = parse("logs demo demo-a-0 -f --tail 5").unwrap().verb else {
            panic!("wrong subcommand");
        };
        assert_eq!(
            (one.instance.as_deref(), one.follow, one.tail),
            (Some("demo-a-0"), true, Some(5))
        );
    }
}
