//! Injects the faults of the live page into local processes.

use futures::future::BoxFuture;
use rustix::process::Signal;
use tandem_api::InstanceName;
use tandem_operator_core::error::{BoxError, chain};
use tandem_operator_core::instance_client::{COMMAND_TIMEOUT, InstanceClient};
use tandem_operator_core::page::{Fault, FaultInjector};
use tandem_operator_core::runtime::Runtime as _;

use super::backend::ProcessRuntime;
use crate::error::Error;

impl FaultInjector for ProcessRuntime {
    fn inject<'a>(
        &'a self,
        fault: Fault,
        instance: &'a InstanceName,
    ) -> BoxFuture<'a, Result<(), BoxError>> {
        Box::pin(async move { Ok(self.cause(fault, instance).await?) })
    }
}

impl ProcessRuntime {
    async fn cause(&self, fault: Fault, name: &InstanceName) -> Result<(), Error> {
        let child = self.child(name)?;
        match fault {
            Fault::Kill => child.signal(Signal::KILL)?,
            Fault::Hang => {
                child.signal(Signal::STOP)?;
                tokio::spawn(async move {
                    tokio::time::sleep(Fault::DURATION).await;
                    if let Err(error) = child.signal(Signal::CONT) {
                        tracing::debug!(error = %chain(&error), "failed to continue a frozen instance");
                    }
                });
            }
            Fault::Cut => {
                let (address, access) = (self.ports().instance(name), self.access());
                let client =
                    InstanceClient::connect_with_any(&address, &access, COMMAND_TIMEOUT).await;
                client
                    .map_err(Error::Cut)?
                    .cut_links(Fault::DURATION)
                    .await
                    .map_err(Error::Cut)?;
            }
        }
        tracing::info!(instance = %name, ?fault, "fault caused from the live page");
        Ok(())
    }
}
