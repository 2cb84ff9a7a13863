//! `kubectl tandem page`: forwards a local port to the live page of whichever operator leads.

use std::net::SocketAddr;

use futures::{StreamExt as _, stream};
use tandem_api::FleetStatus;
use tandem_api::sharded_cluster::shard_name;
use tandem_operator_core::page::OPERATOR_PORT;
use tandem_operator_core::view;
use tokio::net::{TcpListener, TcpStream};

use crate::cluster::api::{Cluster, status_of};
use crate::cluster::tunnel::forward;
use crate::error::Error;

const CONNECTIONS_MAX: usize = 32;

pub(crate) async fn run(cluster: &Cluster, name: &str, port: u16) -> Result<(), Error> {
    // Only the status of a shard names the operator.
    let (object, kind) = if cluster.sharded(name).await?.is_some() {
        (
            cluster.resource(&shard_name(name, 0)).await?,
            "ShardedCluster".to_string(),
        )
    } else {
        let object = cluster.resource(name).await?;
        let kind = object.types.clone().unwrap_or_default().kind;
        (object, kind)
    };
    let status = status_of(&object)?;
    cluster.leader(status).await?;
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    let failed = |source| Error::Listen { address, source };
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    view::put(&format!(
        "live page: http://{}/#{kind}/{}/{name}\nCtrl-C ends the forwarding\n",
        listener.local_addr().map_err(failed)?,
        cluster.namespace
    ));
    let browsers = stream::poll_fn(|context| listener.poll_accept(context).map(Result::ok));
    let serve = async |(browser, _)| {
        if let Err(error) = relay(cluster, status, browser).await {
            error.complain();
        }
    };
    browsers.for_each_concurrent(CONNECTIONS_MAX, serve).await;
    Ok(())
}

async fn relay(
    cluster: &Cluster,
    status: &FleetStatus,
    mut browser: TcpStream,
) -> Result<(), Error> {
    let (pods, leader) = cluster.leader(status).await?;
    let (_forwarder, mut page) = forward(&pods, &leader, OPERATOR_PORT).await?;
    if let Err(error) = tokio::io::copy_bidirectional(&mut browser, &mut page).await {
        tracing::debug!(%error, "connection ended");
    }
    Ok(())
}
