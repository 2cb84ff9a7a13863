//! Persistent volumes of the instances.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::metadata::Metadata;

/// Persistent volume of each instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Volume size, for example `20Gi`. Volumes can be expanded if the storage class allows it, and never
    /// shrink. After a refused expansion, set the previous size again.
    #[serde(default = "default_size")]
    #[schemars(
        length(min = 1, max = 32),
        regex(pattern = r"^[0-9]+(\.[0-9]+)?([kKMGTPE]i?)?$")
    )]
    pub size: String,
    /// Size up to which the operator expands the volumes by itself, by half whenever less than a quarter of one is free.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 32),
        regex(pattern = r"^[0-9]+(\.[0-9]+)?([kKMGTPE]i?)?$")
    )]
    pub max_size: Option<String>,
    /// Storage class of new volumes. Defaults to the default class of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub class_name: Option<String>,
    /// Expand existing volumes when `size` grows. If false, only new volumes have the new size.
    #[serde(default = "yes")]
    pub expand: bool,
    /// Labels and annotations of the volume claims.
    #[serde(default, skip_serializing_if = "Metadata::is_empty")]
    pub metadata: Metadata,
}

fn default_size() -> String {
    "10Gi".into()
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            size: default_size(),
            max_size: None,
            class_name: None,
            expand: true,
            metadata: Metadata::default(),
        }
    }
}

impl Storage {
    /// Returns the size and the class as one text, such as `10Gi fast`.
    pub fn request(&self) -> String {
        match &self.class_name {
            Some(class) => format!("{} {class}", self.size),
            None => self.size.clone(),
        }
    }
}

/// Whether volumes outlive the resource.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ReclaimPolicy {
    /// Volumes are kept. A new resource of the same name adopts them.
    #[default]
    Retain,
    /// Volumes are deleted with the resource.
    Delete,
}

fn yes() -> bool {
    true
}

/// Returns the number of bytes of a Kubernetes quantity such as `10Gi`, or `None` if it is not one.
pub fn bytes(quantity: &str) -> Option<f64> {
    let at = quantity
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(quantity.len());
    let (number, unit) = quantity.split_at(at);
    let (base, letter): (f64, &str) = match unit.strip_suffix('i') {
        Some(letter) => (1024.0, letter),
        None => (1000.0, unit),
    };
    let power = match letter {
        "" => 0,
        "k" | "K" => 1,
        "M" => 2,
        "G" => 3,
        "T" => 4,
        "P" => 5,
        "E" => 6,
        _ => return None,
    };
    Some(number.parse::<f64>().ok()? * base.powi(power))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_compared_as_amounts() {
        assert!(bytes("1Gi") > bytes("1G"));
        assert!(bytes("1024Mi") >= bytes("1Gi"));
        assert!(bytes("1.5Gi") > bytes("1Gi"));
        assert_eq!(bytes("10x"), None);
    }
}
