//! Requests and limits of the instances.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

/// Resource requests and limits of the server container.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Resources {
    /// Requests for `cpu` and `memory`. Without a request or a limit, pods request `100m` and `128Mi`.
    #[serde(
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "quantities"
    )]
    #[schemars(schema_with = "quantities_schema")]
    pub requests: BTreeMap<String, Quantity>,
    /// Limits for `cpu` and `memory`.
    #[serde(
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "quantities"
    )]
    #[schemars(schema_with = "quantities_schema")]
    pub limits: BTreeMap<String, Quantity>,
}

/// A quantity in a manifest, which may be a number or a string: `cpu: 2` or `cpu: "2"`.
#[derive(Deserialize)]
#[serde(untagged)]
enum NumberOrText {
    Number(serde_json::Number),
    Text(String),
}

fn quantities<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, Quantity>, D::Error> {
    let written = BTreeMap::<String, NumberOrText>::deserialize(deserializer)?;
    let quantity = |value| match value {
        NumberOrText::Number(number) => Quantity(number.to_string()),
        NumberOrText::Text(text) => Quantity(text),
    };
    Ok(written
        .into_iter()
        .map(|(name, value)| (name, quantity(value)))
        .collect())
}

fn quantities_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({
        "type": "object",
        "maxProperties": 8,
        "additionalProperties": {
            "pattern": r"^[0-9]+(\.[0-9]+)?(m|[kKMGTPE]i?)?$",
            "maxLength": 32,
            "x-kubernetes-int-or-string": true
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_are_numbers_or_text() {
        let resources: Resources =
            serde_json::from_str(r#"{"limits": {"cpu": 2, "memory": "1Gi"}}"#).unwrap();
        assert_eq!(resources.limits["cpu"], Quantity("2".into()));
        assert_eq!(resources.limits["memory"], Quantity("1Gi".into()));
    }
}
