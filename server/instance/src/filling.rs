//! Keeps clients away from a new data directory that may lack the data of other sites.

use crate::freshness::Service;
use crate::identity::Filling;
use crate::state::Instance;
use std::io;

impl Instance {
    /// Returns the treatment of commands that need current data.
    ///
    /// Clients are routed to an instance as soon as it has its role and its members. They wait from that moment until a
    /// review has seen both, because the instance may have lost its data.
    #[inline]
    pub fn service(&self) -> Service {
        let is_provisional = self.freshness.is_provisional();
        match self.freshness.service() {
            Service::Open if is_provisional && self.meta.read().is_introduced() => Service::Delayed,
            service => service,
        }
    }

    /// Runs `TANDEM AWAIT`. It has no effect on a directory that has served.
    pub fn announce_copy(&self, is_on: bool) -> io::Result<()> {
        self.update(|meta| {
            meta.filling = match meta.filling {
                Filling::Over => Filling::Over,
                Filling::Begun | Filling::Announced if is_on => Filling::Announced,
                Filling::Begun | Filling::Announced => Filling::Begun,
            };
        })
    }
}
