//! The one cluster of this test program: its client, and the image on its nodes.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};

use super::program;

/// Set to 1 to let tests use a cluster. They start one unless `KUBECONFIG` names one.
const CLUSTER_VARIABLE: &str = "TANDEM_CLUSTER";
/// An image that the nodes have or can pull, instead of one built from this tree.
const IMAGE_VARIABLE: &str = "TANDEM_IMAGE";
/// The image that `e2e/cluster/image` makes.
const IMAGE: &str = "tandem:dev";

/// The first run on a machine builds Kubernetes.
const UP_LIMIT: Duration = Duration::from_mins(30);
const IMAGE_LIMIT: Duration = Duration::from_mins(20);

/// A reachable cluster.
pub struct Cluster {
    runtime: tokio::runtime::Runtime,
    client: Client,
    kubeconfig: Option<PathBuf>,
    is_built_in: bool,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster")
            .field("is_built_in", &self.is_built_in)
            .finish_non_exhaustive()
    }
}

impl Cluster {
    /// Fails unless the developer has asked for a cluster. `--ignored` and `KUBECONFIG` are not enough, because
    /// either may be given for another purpose.
    pub(super) fn ensure_requested() -> Result<()> {
        ensure!(
            std::env::var_os(CLUSTER_VARIABLE).is_some_and(|value| value == "1"),
            "this story needs a cluster: set {CLUSTER_VARIABLE}=1 to use the one in KUBECONFIG, or else to start one"
        );
        Ok(())
    }

    /// Returns the cluster. The first call starts it if necessary.
    pub(super) fn get() -> Result<&'static Self> {
        static CLUSTER: OnceLock<Result<Cluster, String>> = OnceLock::new();
        CLUSTER
            .get_or_init(|| Self::bring_up().map_err(|error| format!("{error:#}")))
            .as_ref()
            .map_err(|error| anyhow!("there is no cluster: {error}"))
    }

    fn bring_up() -> Result<Self> {
        let printed = program::run("up", &[], UP_LIMIT)?;
        let kubeconfig = printed
            .lines()
            .find_map(|line| line.strip_prefix("export KUBECONFIG="))
            .map(PathBuf::from);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .context("failed to start the runtime of the client")?;
        let client = runtime.block_on(connect(kubeconfig.as_deref()))?;
        Ok(Self {
            runtime,
            client,
            kubeconfig,
            is_built_in: printed.lines().any(|line| line == "cluster: built-in"),
        })
    }

    /// Returns the name of this tree's image. The first call builds the image and loads it on every node.
    pub fn image(&self) -> Result<String> {
        static IMAGE_READY: OnceLock<Result<String, String>> = OnceLock::new();
        IMAGE_READY
            .get_or_init(|| {
                if let Ok(given) = std::env::var(IMAGE_VARIABLE) {
                    return Ok(given);
                }
                let made = program::run("image", &["--name", IMAGE], IMAGE_LIMIT);
                made.map(|_| IMAGE.to_owned())
                    .map_err(|error| format!("{error:#}"))
            })
            .clone()
            .map_err(|error| anyhow!("there is no image: {error}"))
    }

    /// The client of the API, for use inside of [`Self::run`].
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// The kubeconfig of a cluster that the tests have created, or `None` for the default one.
    pub fn kubeconfig(&self) -> Option<&Path> {
        self.kubeconfig.as_deref()
    }

    /// Creates another API client, which is bound to the Tokio runtime that awaits this call.
    pub async fn connect(&self) -> Result<Client> {
        connect(self.kubeconfig.as_deref()).await
    }

    /// Runs a future to completion.
    pub fn run<F: Future>(&self, future: F) -> F::Output {
        self.runtime.block_on(future)
    }

    /// Whether `e2e/cluster/up` has created it. The nodes of any other cluster must not be changed.
    pub fn is_own(&self) -> bool {
        self.kubeconfig.is_some()
    }

    /// Fails unless stories may change the nodes.
    pub fn ensure_own(&self) -> Result<()> {
        ensure!(
            self.is_own(),
            "this story changes nodes, so it needs a cluster that the tests have created: unset KUBECONFIG"
        );
        Ok(())
    }

    /// Fails unless stories can reach pods and volumes, and inject faults.
    pub fn ensure_built_in(&self) -> Result<()> {
        ensure!(
            self.is_built_in,
            "this story needs the built-in cluster: unset KUBECONFIG and set TANDEM_CLUSTER_WITH=built-in"
        );
        Ok(())
    }

    /// Whether this is the built-in cluster, whose pods can be reached from this machine and accept fault injection.
    pub fn is_built_in(&self) -> bool {
        self.is_built_in
    }
}

async fn connect(kubeconfig: Option<&Path>) -> Result<Client> {
    let options = KubeConfigOptions::default();
    let config = match kubeconfig {
        Some(path) => {
            let read = Kubeconfig::read_from(path)
                .with_context(|| format!("failed to read `{}`", path.display()))?;
            Config::from_custom_kubeconfig(read, &options).await
        }
        None => Config::from_kubeconfig(&options).await,
    };
    let mut config = config.context("the kubeconfig is of no use")?;
    // No retries: stories poll by themselves, and some of them test rejections.
    config.default_retry = false;
    Client::try_from(config).context("failed to make a client of the API")
}
