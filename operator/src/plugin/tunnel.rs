//! A connection to an instance from outside the cluster: its client port, forwarded by the API server.

use std::error::Error as StdError;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::Portforwarder;
use tandem_proto::status::InstanceStatus;
use tandem_proto::value::Value;

use super::error::Error;
use crate::instance_client::{Access, Connection};

/// Client port of every instance on Kubernetes.
const PORT: u16 = 6379;
/// A digest reads all data.
const ANSWER_TIMEOUT: Duration = Duration::from_mins(1);
/// Timeout for opening the connection.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// A forwarded connection to an instance.
pub(super) struct Tunnel {
    instance: String,
    pub(super) connection: Connection,
    /// Forwards until it is dropped.
    _forwarder: Portforwarder,
}

impl Tunnel {
    pub(super) async fn open(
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
        let mut forwarder = pods
            .portforward(instance, &[PORT])
            .await
            .map_err(Error::api(format!("create pods/{instance}/portforward")))?;
        let stream = forwarder
            .take_stream(PORT)
            .ok_or_else(|| failed(instance)("the API server forwards no port"))?;
        let mut connection = access.connect(stream).await.map_err(failed(instance))?;
        if let Some(password) = access.passwords.first() {
            let taken = connection.authenticate(password, ANSWER_TIMEOUT).await;
            taken.map_err(failed(instance))?;
        }
        Ok(Self {
            instance: instance.into(),
            connection,
            _forwarder: forwarder,
        })
    }

    /// `TANDEM STATUS`.
    pub(super) async fn status(&mut self) -> Result<InstanceStatus, Error> {
        let answer = self.ask(&["TANDEM", "STATUS"]).await?;
        let text = answer.as_bytes().unwrap_or_default();
        serde_json::from_slice(text).map_err(failed(&self.instance))
    }

    /// `TANDEM DIGEST`: a hash of everything visible in a database.
    pub(super) async fn digest(&mut self, database: u32) -> Result<String, Error> {
        let answer = self
            .ask(&["TANDEM", "DIGEST", &database.to_string()])
            .await?;
        let digest = answer.as_str().map(str::to_string);
        digest.ok_or_else(|| failed(&self.instance)("the digest is no text"))
    }

    async fn ask(&mut self, words: &[&str]) -> Result<Value, Error> {
        let answer = self.connection.call(words, ANSWER_TIMEOUT).await;
        answer.map_err(failed(&self.instance))
    }
}

fn failed<E: Into<Box<dyn StdError + Send + Sync>>>(instance: &str) -> impl FnOnce(E) -> Error {
    let instance = instance.to_string();
    move |source| Error::Ask {
        instance,
        source: source.into(),
    }
}
