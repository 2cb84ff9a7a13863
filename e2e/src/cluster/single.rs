//! A `SingleMaster` on the cluster.

use anyhow::Result;
use tandem_api::SingleMaster;

use super::clients::pace;
use super::deployed::{Deployable, Deployed};
use super::pair;
use crate::story::Writers;

/// Name of its only group.
pub const GROUP: &str = "a";

/// A `SingleMaster` in the namespace of a story.
pub type Single<'a> = Deployed<'a, SingleMaster>;

impl Deployable for SingleMaster {
    /// That of a pair, which can therefore adopt its instances.
    const NAME: &'static str = pair::NAME;

    fn instance_count(&self) -> usize {
        1 + usize::from(self.spec.replicas)
    }
}

impl Single<'_> {
    /// Starts two clients of `-rw`. `name` must differ between the writers of one story.
    pub fn writers(&self, name: &str) -> Result<Writers> {
        Ok(Writers::start(name, &[self.service("rw")?], 2, pace()))
    }
}
