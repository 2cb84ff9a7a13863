//! Translates a step to commands. The claim is read again before each step that carries an epoch.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tandem_api::InstanceName;
use tandem_plan::fleet::may_be_unseen_heir;
use tandem_plan::outcome::DesiredInstance;
use tandem_plan::step::QuorumPromotion;
use tandem_plan::{Address, Claim, Peer, Resync, Step};
use tandem_proto::admin::{AdminCommand, QuorumCommand};
use tandem_proto::status::{InstanceStatus, Route};
use tandem_proto::{Epoch, InstanceId, ServerId};

use super::rw::{self, MoveError};
use super::settings;
use crate::error::{BoxError, chain};
use crate::instance_client::{self, COMMAND_TIMEOUT, InstanceClient, Promotion};
use crate::leadership::Deposed;
use crate::runtime::Runtime;

/// Added to the collection time to get the timeout of a promotion.
const PROMOTION_MARGIN: Duration = Duration::from_secs(4);

/// Longer than other commands, because the instance may have to hand over its writes first.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(5);

/// Time that a voter has to report an election, before it is stopped or refilled. It may hang.
const ELECTION_CHECK_TIMEOUT: Duration = Duration::from_millis(500);

/// Failure of a step.
#[derive(Debug, thiserror::Error)]
pub(super) enum StepError {
    #[error(transparent)]
    Runtime(BoxError),
    /// The instance is unreachable or rejected the command.
    #[error("the instance failed")]
    Instance(#[from] instance_client::Error),
    #[error(transparent)]
    Move(#[from] MoveError),
    /// The instance has refused this key, and possibly others. It has applied the rest.
    #[error("the instance refuses `{key}`: {reason}")]
    Setting { key: String, reason: String },
    /// The claim has changed since the step was planned.
    #[error("the claim has changed, epoch {epoch} is no longer current")]
    ClaimMoved { epoch: Epoch },
    /// The instance has promised a later term since the step was planned.
    #[error("an election has begun since the step was planned")]
    Election,
    #[error(transparent)]
    Deposed(#[from] Deposed),
    /// The runtime does not know an instance of the step, or its address.
    #[error("instance {0} is not known")]
    Unknown(InstanceName),
}

/// Converts the error of a runtime, whose type is generic.
fn from_runtime<T>(result: Result<T, impl Into<BoxError>>) -> Result<T, StepError> {
    result.map_err(|error| StepError::Runtime(error.into()))
}

/// Result of a step.
#[derive(Debug, Default)]
pub(super) struct Done {
    pub(super) promotion: Option<Promotion>,
}

/// A step to carry out.
#[derive(Debug)]
pub(super) struct StepTask<R> {
    pub(super) runtime: Arc<R>,
    pub(super) step: Step,
    /// The status of its instance in the plan, if an election can outdate the step.
    pub(super) planned: Option<Box<InstanceStatus>>,
    pub(super) desired: Option<DesiredInstance>,
    pub(super) collect_ms: u64,
}

impl<R: Runtime> StepTask<R> {
    /// Runs the step. Every command has a timeout.
    pub(super) async fn run(&self) -> Result<Done, StepError> {
        self.check_claim().await?;
        // Each command waits for the leadership too, but an election during that wait would go unnoticed.
        let leadership = self.runtime.access().leadership;
        leadership.confirm().await?;
        self.check_elections().await?;
        self.execute().await
    }

    async fn execute(&self) -> Result<Done, StepError> {
        let mut done = Done::default();
        match &self.step {
            Step::Promote {
                epoch,
                collect_from,
                quorum,
                ..
            } => {
                let promoted = self.promote(*epoch, collect_from, quorum.as_ref());
                done.promotion = Some(promoted.await?);
            }
            Step::SetVoters { epoch, voters, .. } => {
                self.own().await?.set_voters(*epoch, voters).await?;
            }
            Step::Fence {
                instance,
                epoch,
                primary,
            }
            | Step::Follow {
                instance,
                epoch,
                primary,
            } => self.follow(instance, *epoch, primary).await?,
            Step::Prefer {
                epoch,
                seen,
                preferences,
                ..
            } => self.own().await?.prefer(*epoch, *seen, preferences).await?,
            Step::Withdraw { epoch, .. } => {
                self.own().await?.demote(*epoch).await?;
            }
            Step::Meet { others, .. } => self.meet(others).await?,
            Step::Peer { peers, .. } => self.set_peers(peers).await?,
            Step::Remove { server_id, .. } => {
                self.own().await?.remove(*server_id).await?;
            }
            Step::Members {
                server_ids,
                instances,
                late_writes,
                ..
            } => {
                self.set_members(server_ids, instances, *late_writes)
                    .await?;
            }
            Step::FullResync { source, mode, .. } => {
                let source = self.address(source)?;
                self.own()
                    .await?
                    .full_resync(&source, *mode == Resync::Replace)
                    .await?;
            }
            Step::Start { .. } => from_runtime(self.runtime.start(self.desired()?).await)?,
            Step::Restart { .. } => from_runtime(self.runtime.restart(self.desired()?).await)?,
            Step::Replace { .. } => from_runtime(self.runtime.replace(self.desired()?).await)?,
            Step::Move { avoid, .. } => {
                from_runtime(self.runtime.begin_move(self.desired()?, avoid).await)?;
            }
            Step::Relocate { from, .. } => {
                from_runtime(self.runtime.relocate(self.desired()?, from).await)?;
            }
            Step::Resize { .. } => from_runtime(self.runtime.resize(self.desired()?).await)?,
            Step::Stop { instance } => from_runtime(self.runtime.stop(instance).await)?,
            Step::Disconnect { .. } => {
                self.own().await?.disconnect_clients().await?;
            }
            Step::EndArchive { .. } => self.own().await?.end_archive().await?,
            Step::TakeRw {
                route,
                from,
                voters,
                is_planned,
                ..
            } => Box::pin(self.take_rw(route, from, voters, *is_planned)).await?,
            Step::ReleaseRw { route, .. } => self.own().await?.release_rw(route).await?,
            Step::ForwardRw { route, .. } => self.own().await?.set_route(route).await?,
            Step::Configure { settings, .. } => Box::pin(self.configure(settings)).await?,
        }
        Ok(done)
    }

    async fn configure(&self, wanted: &BTreeMap<String, String>) -> Result<(), StepError> {
        let mut client = self.own().await?;
        // This marks the connection as that of a tool, whose settings the group does not store.
        client.status().await?;
        let mut refused = settings::apply(&mut client, wanted).await?;
        self.runtime
            .configured(self.step.instance(), wanted, &refused);
        match refused.pop_first() {
            Some((key, reason)) => Err(StepError::Setting { key, reason }),
            None => Ok(()),
        }
    }

    async fn promote(
        &self,
        epoch: Epoch,
        collect_from: &[InstanceName],
        quorum: Option<&QuorumPromotion>,
    ) -> Result<Promotion, StepError> {
        let timeout = Duration::from_millis(self.collect_ms);
        let from = collect_from
            .iter()
            .filter_map(|name| self.address(name).ok());
        let from = from.collect();
        let command = match quorum {
            Some(quorum) => AdminCommand::Quorum(QuorumCommand::Lead {
                epoch,
                voters: quorum.voters.clone(),
                is_forced: quorum.is_forced,
                timeout,
                first: quorum
                    .first
                    .as_ref()
                    .and_then(|name| self.address(name).ok()),
                from,
            }),
            None => AdminCommand::Promote {
                epoch,
                from,
                timeout: Some(timeout),
            },
        };
        let mut client = self
            .client(self.step.instance(), timeout + PROMOTION_MARGIN)
            .await?;
        self.announce_copy(&mut client).await?;
        Ok(client.promote(command).await?)
    }

    /// Tells an instance that is about to get a role that a duplication fills its resource. The duplication can only be
    /// added afterwards, and an empty instance must serve no client meanwhile.
    async fn announce_copy(&self, client: &mut InstanceClient) -> Result<(), StepError> {
        if self.runtime.is_filled_remotely() {
            client.await_duplication(true).await?;
        }
        Ok(())
    }

    async fn take_rw(
        &self,
        route: &Route,
        from: &[InstanceName],
        voters: &[(InstanceName, InstanceId)],
        is_planned: bool,
    ) -> Result<(), StepError> {
        let mut former = Vec::new();
        for name in from {
            match self.client(name, COMMAND_TIMEOUT).await {
                Ok(client) => former.push(client),
                Err(error) if is_planned => return Err(error),
                // The instance receives the new route when it is reachable again.
                Err(_) => {}
            }
        }
        let mut holder = self.own().await?;
        rw::begin(&mut holder, &mut former, route, is_planned).await?;
        let informed = rw::release(&mut holder, &mut former, route, is_planned).await?;
        let mut heirs = self
            .tell_voters(voters, route, informed, is_planned)
            .await?;
        rw::release(&mut holder, &mut heirs, route, is_planned).await?;
        Ok(holder.open_rw(route.revision).await?)
    }

    /// Sends a route to the voters. Returns the clients of those that were elected meanwhile, and so may have served
    /// `-rw`. A silent one that may be among them gets as much time as a former holder.
    async fn tell_voters(
        &self,
        voters: &[(InstanceName, InstanceId)],
        route: &Route,
        mut informed: Vec<InstanceStatus>,
        is_planned: bool,
    ) -> Result<Vec<InstanceClient>, StepError> {
        let mut notices = Vec::new();
        for (name, _) in voters {
            let notice = self.tell_voter(name, route);
            notices.push(tokio::time::timeout(rw::VOTER_TIMEOUT, notice));
        }
        let mut heirs = Vec::new();
        for (client, status) in join_all(notices).await.into_iter().flatten().flatten() {
            heirs.extend(status.writable.then_some(client));
            informed.push(status);
        }

        for (name, id) in voters {
            if !may_be_unseen_heir(id, &informed, is_planned) {
                continue;
            }
            tracing::info!(voter = %name, "-rw waits for a voter that may have been elected");
            match self.tell_voter(name, route).await {
                Ok((client, status)) => {
                    heirs.extend(status.writable.then_some(client));
                    informed.push(status);
                }
                Err(error) if is_planned => return Err(error),
                Err(error) => {
                    tracing::warn!(voter = %name, error = %chain(&error), "-rw moves without the voter");
                }
            }
        }
        Ok(heirs)
    }

    async fn tell_voter(
        &self,
        name: &InstanceName,
        route: &Route,
    ) -> Result<(InstanceClient, InstanceStatus), StepError> {
        let mut client = self.client(name, COMMAND_TIMEOUT).await?;
        client.set_route(route).await?;
        let status = client.status().await?;
        Ok((client, status))
    }

    async fn meet(&self, others: &[InstanceName]) -> Result<(), StepError> {
        let known = others.iter().filter_map(|name| self.address(name).ok());
        let addresses: Vec<Address> = known.collect();
        Ok(self.own().await?.meet(addresses).await?)
    }

    async fn set_members(
        &self,
        server_ids: &[ServerId],
        instances: &[InstanceId],
        late_writes: Option<bool>,
    ) -> Result<(), StepError> {
        let mut client = self.own().await?;
        // This comes first, because a primary closes the origins of a volume as soon as that is no longer listed.
        if let Some(is_on) = late_writes {
            client.expect_late_writes(is_on).await?;
        }
        client.members(server_ids).await?;
        if !instances.is_empty() {
            client.instances(instances).await?;
        }
        Ok(())
    }

    async fn set_peers(&self, peers: &[Peer]) -> Result<(), StepError> {
        let addresses = peers.iter().map(|peer| {
            let address = self.address(&peer.instance);
            address.map(|address| (address, peer.server_id))
        });
        let addresses: Vec<(Address, ServerId)> = addresses.collect::<Result<_, _>>()?;
        let mut client = self.own().await?;
        Ok(client.set_peers(&addresses).await?)
    }

    async fn follow(
        &self,
        instance: &InstanceName,
        epoch: Epoch,
        primary: &InstanceName,
    ) -> Result<(), StepError> {
        let primary = self.address(primary)?;
        let mut client = self.client(instance, FOLLOW_TIMEOUT).await?;
        self.announce_copy(&mut client).await?;
        client.follow(epoch, &primary).await?;
        // A client that stays connected would only get errors.
        if matches!(self.step, Step::Fence { .. })
            && let Err(error) = client.disconnect_clients().await
        {
            tracing::debug!(%instance, error = %chain(&error), "failed to disconnect the clients");
        }
        Ok(())
    }

    async fn check_elections(&self) -> Result<(), StepError> {
        let Some(planned) = &self.planned else {
            return Ok(());
        };
        let ask = async { self.own().await.ok()?.status().await.ok() };
        match tokio::time::timeout(ELECTION_CHECK_TIMEOUT, Box::pin(ask)).await {
            Ok(Some(now)) if self.step.is_outdated(planned, &now) => Err(StepError::Election),
            _ => Ok(()),
        }
    }

    async fn check_claim(&self) -> Result<(), StepError> {
        let Some(epoch) = self.step.epoch() else {
            return Ok(());
        };
        let fits = |claim: &Claim| match &self.step {
            Step::Promote { instance, .. } => claim.epoch == epoch && claim.instance == *instance,
            Step::Fence { primary, .. } | Step::Follow { primary, .. } => {
                claim.epoch == epoch && claim.instance == *primary
            }
            Step::FullResync {
                instance,
                source,
                mode,
                ..
            } => {
                let primary = if *mode == Resync::Replace {
                    source
                } else {
                    instance
                };
                claim.epoch == epoch && claim.instance == *primary
            }
            Step::Withdraw { instance, .. } => {
                claim.epoch == epoch.next() && claim.instance != *instance
            }
            _ => true,
        };
        let claims = if self.step.is_disruptive() {
            self.runtime.claims_uncached().await
        } else {
            self.runtime.claims().await
        };
        let claims = from_runtime(claims)?;
        if claims.values().any(fits) {
            Ok(())
        } else {
            Err(StepError::ClaimMoved { epoch })
        }
    }

    fn desired(&self) -> Result<&DesiredInstance, StepError> {
        self.desired
            .as_ref()
            .ok_or_else(|| StepError::Unknown(self.step.instance().clone()))
    }

    fn address(&self, name: &InstanceName) -> Result<Address, StepError> {
        let seen = self.runtime.instance(name);
        seen.map(|seen| seen.address)
            .filter(|address| !address.host.is_empty())
            .ok_or_else(|| StepError::Unknown(name.clone()))
    }

    /// Connects to the instance of the step, for short commands.
    async fn own(&self) -> Result<InstanceClient, StepError> {
        self.client(self.step.instance(), COMMAND_TIMEOUT).await
    }

    async fn client(
        &self,
        name: &InstanceName,
        deadline: Duration,
    ) -> Result<InstanceClient, StepError> {
        let address = self.address(name)?;
        Ok(InstanceClient::connect_with_any(&address, &self.runtime.access(), deadline).await?)
    }
}
