//! A connection to an instance from outside the cluster: its client port, forwarded by the API server.

use std::error::Error as StdError;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::Portforwarder;
use tandem_kubernetes::names::PORT_REDIS;
use tandem_operator_core::instance_client::{Access, Connection, call_for_bytes, full_status};
use tandem_proto::status::InstanceStatus;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::error::Error;

/// Timeout for opening the connection.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// A forwarded connection to an instance.
pub(crate) struct Tunnel {
    pub(crate) instance: String,
    pub(crate) connection: Connection,
    /// Forwards until it is dropped.
    _forwarder: Portforwarder,
}

impl Tunnel {
    pub(crate) async fn open(
        pods: &Api<Pod>,
        instance: &str,
        access: &Access,
    ) -> Result<Self, Error> {
        let opening = Self::connect(pods, instance, access);
        match tokio::time::timeout(OPEN_TIMEOUT, opening).await {
            Ok(opened) => opened,
            Err(late) => Err(failed(instance)(late)),
        }
    }

    async fn connect(pods: &Api<Pod>, instance: &str, access: &Access) -> Result<Self, Error> {
        let (forwarder, stream) = forward(pods, instance, PORT_REDIS).await?;
        let mut connection = access.connect(stream).await.map_err(failed(instance))?;
        if let Some(password) = access.passwords.first() {
            let authenticated = connection.authenticate(password, OPEN_TIMEOUT).await;
            authenticated.map_err(failed(instance))?;
        }
        Ok(Self {
            instance: instance.into(),
            connection,
            _forwarder: forwarder,
        })
    }

    /// Returns the full status of the instance.
    pub(crate) async fn status(&mut self) -> Result<InstanceStatus, Error> {
        full_status(&mut self.connection)
            .await
            .map_err(failed(&self.instance))
    }

    /// Sends a command whose reply is text.
    pub(crate) async fn text(&mut self, args: &[impl AsRef<[u8]>]) -> Result<String, Error> {
        let bytes = call_for_bytes(&mut self.connection, args)
            .await
            .map_err(failed(&self.instance))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

/// Connects to a port of a pod. The stream works until the forwarder is dropped.
pub(crate) async fn forward(
    pods: &Api<Pod>,
    pod: &str,
    port: u16,
) -> Result<(Portforwarder, impl AsyncRead + AsyncWrite + Unpin + use<>), Error> {
    let forwarder = pods.portforward(pod, &[port]).await;
    let mut forwarder = forwarder.map_err(Error::api(format!("get pods/{pod}/portforward")))?;
    let stream = forwarder.take_stream(port);
    let stream = stream.ok_or_else(|| failed(pod)("the API server forwards no port"))?;
    Ok((forwarder, stream))
}

fn failed<E: Into<Box<dyn StdError + Send + Sync>>>(instance: &str) -> impl FnOnce(E) -> Error {
    let instance = instance.to_string();
    move |source| Error::Ask {
        instance,
        source: source.into(),
    }
}
