//! `tandem operator`: manages the resources of a cluster, or of some of its namespaces.
//!
//! ```text
//! watches ─▶ caches ─▶ one controller per resource ─▶ pods, claims, labels, status, events
//!                            ▲ only while this process leads
//! ```

mod announce;
mod calls;
mod connections;
mod dispatch;
mod duplications;
mod http;
mod leader;
mod metrics;
mod publish;
mod secured;
mod sharded;
mod sight;
mod warnings;

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use futures::future::{LocalBoxFuture, join_all};
use kube::client::ClientBuilder;
use kube::{Client, Config};
use tandem_operator_core::error::chain;
use tandem_operator_core::leadership::Leadership;
use tandem_operator_core::page::{self, Board};
use tandem_operator_core::resource::kinds::{self, PerKind};
use tandem_operator_core::system::signals::shutdown_signal;
use tandem_plan::Kind;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::error::Error;
use crate::watch::world::{Scope, World};

pub use dispatch::{Shared, dispatch};
pub use duplications::watch_duplications;
pub use leader::Candidate;
pub use metrics::Metrics;
pub use sharded::watch_sharded_clusters;

/// Function that runs the controllers of one kind; see [`dispatch`].
pub type Dispatch = fn(Shared, Scope) -> LocalBoxFuture<'static, ()>;

/// Options of `tandem operator`.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// Namespace to watch; can be repeated [default: all namespaces]
    #[arg(
        long = "namespace",
        value_name = "NAMESPACE",
        env = "TANDEM_NAMESPACES",
        value_delimiter = ','
    )]
    pub namespaces: Vec<String>,
    /// Server image of resources without `spec.image`
    #[arg(long, env = "TANDEM_SERVER_IMAGE", default_value = DEFAULT_IMAGE)]
    pub image: String,
    /// Address for metrics and health probes
    #[arg(long, env = "TANDEM_METRICS_ADDRESS", default_value = "0.0.0.0:8080")]
    pub metrics_address: SocketAddr,
    /// Address of the live page. It has no login, so by default only a port-forward reaches it
    #[arg(long, env = "TANDEM_PAGE_ADDRESS", default_value_t = ([127, 0, 0, 1], page::OPERATOR_PORT).into())]
    pub page_address: SocketAddr,

    /// Use leader election, so that only one operator is active
    #[arg(long, env = "TANDEM_LEADER_ELECT", default_value_t = true, action = clap::ArgAction::Set)]
    pub leader_elect: bool,
    /// Namespace of the leader election Lease [default: that of the kubeconfig or service account]
    #[arg(long, env = "POD_NAMESPACE")]
    pub leader_namespace: Option<String>,
    /// Name of the leader election Lease
    #[arg(long, env = "TANDEM_LEADER_LEASE", default_value = "tandem-operator")]
    pub leader_lease: String,
    /// Identity of this operator in the Lease [default: random]
    #[arg(long, env = "POD_NAME")]
    pub identity: Option<String>,
    /// Address at which other operators can probe this one. Without it, a failed leader is replaced only when
    /// its Lease expires
    #[arg(long, env = "POD_IP")]
    pub advertise_ip: Option<IpAddr>,
    /// Emergency switch: with `false`, no resource sends writes to other clusters. The log is kept for them
    #[arg(long, env = "TANDEM_DUPLICATION_ENABLED", default_value_t = true, action = clap::ArgAction::Set)]
    pub duplication_enabled: bool,
}

const DEFAULT_IMAGE: &str = concat!("tandem:", env!("CARGO_PKG_VERSION"));

struct KindDispatch(Dispatch);

impl PerKind for KindDispatch {
    fn of<K: Kind>() -> Self {
        Self(|shared, scope| Box::pin(dispatch::<K>(shared, scope)))
    }
}

/// Runs the operator until it receives a signal. `log_lines_dropped` is exported as a metric.
pub async fn run(mut options: Options, log_lines_dropped: &'static AtomicU64) -> Result<(), Error> {
    let mut dispatchers: Vec<Dispatch> = kinds::all().map(|KindDispatch(run)| run).collect();
    dispatchers.push(|shared, scope| Box::pin(watch_duplications(shared, scope)));
    dispatchers.push(|shared, scope| Box::pin(watch_sharded_clusters(shared, scope)));
    let is_everywhere = options.metrics_address.ip().is_unspecified();
    if is_everywhere && options.advertise_ip.is_some_and(|ip| ip.is_ipv6()) {
        let port = options.metrics_address.port();
        options.metrics_address = (Ipv6Addr::UNSPECIFIED, port).into();
    }
    let metrics = Arc::new(Metrics::new().with_log_lines_dropped(log_lines_dropped));
    let leadership = Leadership::default();
    let (client, namespace) = connect(&metrics, leadership.clone()).await?;
    let world = World::with_leadership(client, leadership);
    let health = http::Readiness::new(Arc::clone(&world.health));
    let board = Board::default();
    let _serving = serve(&options, &metrics, &health, &board).await?;
    let scope = Scope {
        namespaces: options.namespaces.clone(),
    };
    let mut watching = world.watch(&scope);
    for kind in kinds::resources() {
        watching.check_resources(&world, &scope, &kind);
    }
    tokio::select! {
        () = world.settled() => {}
        name = shutdown_signal() => {
            tracing::info!("{name} during startup");
            return Ok(());
        }
    }
    health.set_ready();
    tracing::info!(namespaces = ?scope.namespaces, image = options.image, "all watches are synchronised");

    // A separate client, so that renewals of the Lease wait neither for other requests nor for the leadership.
    let (leading, _) = connect(&metrics, Leadership::default()).await?;
    let namespace = options.leader_namespace.as_ref().unwrap_or(&namespace);
    let lease = format!("{namespace}/{}", options.leader_lease);
    let candidate = Candidate::new(
        leading,
        namespace,
        options.leader_lease.clone(),
        options.identity.clone(),
        options
            .advertise_ip
            .map(|ip| SocketAddr::new(ip, options.metrics_address.port())),
    );
    let shared = Shared::new(
        Arc::clone(&world),
        options.image.clone(),
        Arc::clone(&metrics),
        options.leader_elect.then_some(lease),
    )
    .with_board(board)
    .with_duplication(options.duplication_enabled);
    let candidate = options.leader_elect.then_some(&candidate);
    tokio::select! {
        () = manage(candidate, &shared, &scope, &dispatchers) => {}
        name = shutdown_signal() => tracing::info!("{name}: the instances keep running"),
    }
    if let Some(candidate) = candidate {
        candidate.release().await;
    }
    watching.stop();
    Ok(())
}

/// Runs the controllers while `candidate` is the leader, or always if there is no election. An operator that loses the
/// Lease stops them and becomes a standby. An unhealthy operator does the same and releases the Lease. One that reaches
/// no instance offers the Lease, and leads until a standby takes it.
pub async fn manage(
    candidate: Option<&Candidate>,
    shared: &Shared,
    scope: &Scope,
    kinds: &[Dispatch],
) {
    let lead = || {
        shared.metrics.set_leader(true);
        join_all(kinds.iter().map(|run| run(shared.clone(), scope.clone())))
    };
    let Some(candidate) = candidate else {
        lead().await;
        return;
    };
    let health = &shared.world.health;
    let leadership = &shared.world.leadership;
    loop {
        health.restored().await;
        let term = async {
            candidate.acquire(leadership).await;
            tokio::select! {
                _ = lead() => None,
                reason = candidate.renew_until_lost(&shared.sight, leadership) => Some(reason),
                () = leadership.detect_stalls() => None,
            }
        };
        let ended = tokio::select! {
            lost = term => Ok(lost),
            problem = health.lost() => Err(problem),
        };
        leadership.end();
        shared.metrics.set_leader(false);
        shared.world.duplications.clear();
        match ended {
            Ok(None) => return,
            Ok(Some(reason)) => {
                tracing::warn!(reason, "leader Lease lost, continuing as a standby");
            }
            Err(problem) => {
                tracing::error!(
                    problem,
                    "the operator cannot work, leaving the Lease to others"
                );
                candidate.release().await;
            }
        }
    }
}

/// Serves probes, metrics and the live page until the result is dropped.
async fn serve(
    options: &Options,
    metrics: &Arc<Metrics>,
    health: &http::Readiness,
    board: &Board,
) -> Result<JoinSet<()>, Error> {
    let listen = async |address, option| {
        let bound = TcpListener::bind(address).await;
        bound.map_err(|source| Error::Serve {
            option,
            address,
            source,
        })
    };
    let mut tasks = JoinSet::new();
    let listener = listen(options.metrics_address, "--metrics-address").await?;
    tasks.spawn(http::serve(listener, Arc::clone(metrics), health.clone()));
    // Failovers do not depend on the page.
    match listen(options.page_address, "--page-address").await {
        Ok(listener) => drop(tasks.spawn(page::serve(listener, board.clone(), None))),
        Err(error) => tracing::error!(error = %chain(&error), "no live page"),
    }
    Ok(tasks)
}

async fn connect(
    metrics: &Arc<Metrics>,
    leadership: Leadership,
) -> Result<(Client, String), Error> {
    let config = Config::infer().await.map_err(|source| Error::Connect {
        source: Box::new(source),
    })?;
    let namespace = config.default_namespace.clone();
    let connections = connections::Connections::new(config).map_err(|source| Error::Connect {
        source: Box::new(source),
    })?;
    let metrics = Arc::clone(metrics);
    let counted = tower::util::MapRequestLayer::new(move |request: hyper::Request<_>| {
        metrics.api_request(request.method().as_str(), request.uri());
        request
    });
    let limited =
        ClientBuilder::new(connections, &namespace).with_layer(&calls::Limit::new(leadership));
    Ok((limited.with_layer(&counted).build(), namespace))
}
