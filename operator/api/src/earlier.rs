//! Support for resources that use the field names of earlier releases.

use crate::instances::Failover;

impl Failover {
    /// Moves the values of the deprecated fields to their successors. A successor keeps a value other than
    /// its default. The API server fills in defaults, so those say nothing about what the user wrote.
    #[must_use]
    pub fn without_deprecated_fields(mut self) -> Self {
        let default = Self::default();
        let renamed = [
            (
                &mut self.quiet_ms,
                &mut self.failover_cooldown_ms,
                default.failover_cooldown_ms,
            ),
            (
                &mut self.assemble_ms,
                &mut self.startup_grace_ms,
                default.startup_grace_ms,
            ),
            (
                &mut self.apart_ms,
                &mut self.spread_delay_ms,
                default.spread_delay_ms,
            ),
        ];
        for (deprecated, successor, default) in renamed {
            if let Some(value) = deprecated.take()
                && *successor == default
            {
                *successor = value;
            }
        }
        self.promotion_timeout_ms = self.promotion_timeout_ms.or(self.open_ms.take());
        self
    }
}
