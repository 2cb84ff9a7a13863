//! Reads the failover reports that earlier releases have stored.

/// The field `rwSwitchMs`. Reports up to release 0.3.0 also have it as `rwOutageMs`, and the oldest only under that
/// name. An alias would refuse those with both.
pub(crate) mod rw_switch_ms {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Names {
        rw_switch_ms: Option<u64>,
        #[serde(skip_serializing)]
        rw_outage_ms: Option<u64>,
    }

    #[expect(clippy::ref_option, reason = "serde passes the field by reference")]
    pub(crate) fn serialize<S: Serializer>(
        ms: &Option<u64>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let names = Names {
            rw_switch_ms: *ms,
            rw_outage_ms: None,
        };
        names.serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<u64>, D::Error> {
        Names::deserialize(deserializer).map(|it| it.rw_switch_ms.or(it.rw_outage_ms))
    }
}
