//! A manifest file to an object.

use std::path::{Path, PathBuf};

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use tandem_api::{Object, labels};

use crate::error::Error;
use crate::yaml;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Head {
    #[serde(default)]
    api_version: String,
    #[serde(default)]
    kind: String,
}

/// A YAML file with one resource of a supported kind.
#[derive(Debug, Clone)]
pub struct Manifest {
    path: PathBuf,
    text: String,
    /// Kind of the resource.
    pub kind: String,
}

impl Manifest {
    /// Reads a file with a resource of one of `kinds`.
    pub fn read(path: &Path, kinds: &[&str]) -> Result<Self, Error> {
        let text = std::fs::read_to_string(path).map_err(Error::read(path))?;
        Self::parse(path, &text, kinds)
    }

    fn parse(path: &Path, text: &str, kinds: &[&str]) -> Result<Self, Error> {
        let api_version = format!("{}/{}", labels::PREFIX, labels::VERSION);
        let expected = format!("{api_version} {}", kinds.join(" or "));
        let head: Head = only_document(path, text, &expected)?;
        if head.api_version != api_version || !kinds.contains(&head.kind.as_str()) {
            let found = [head.api_version, head.kind].join(" ");
            return Err(Error::Kind {
                path: path.into(),
                found: match found.trim() {
                    "" => "has no apiVersion and kind".into(),
                    found => format!("is a {found}"),
                },
                expected,
            });
        }
        Ok(Self {
            path: path.into(),
            text: text.into(),
            kind: head.kind,
        })
    }

    /// Returns the resource. Unknown fields are errors here. The API server removes them by itself, and the types
    /// ignore them: the definitions may be of another release than the operator.
    pub fn object<K: Object>(&self) -> Result<K, Error> {
        only_document(&self.path, &self.text, K::KIND).map(|Strict(object)| object)
    }
}

/// A resource that is deserialized with errors for unknown fields.
struct Strict<K>(K);

impl<'de, K: Deserialize<'de>> Deserialize<'de> for Strict<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut unknown = Vec::new();
        let note = |path: serde_ignored::Path<'_>| unknown.push(path.to_string().replace(".?", ""));
        let object = serde_ignored::deserialize(deserializer, note)?;
        unknown.retain(|field| !["apiVersion", "kind"].contains(&field.as_str()));
        if unknown.is_empty() {
            return Ok(Self(object));
        }
        let message = format!("unknown field `{}`", unknown.join("`, `"));
        Err(D::Error::custom(message))
    }
}

/// Parses the only document of a file that is not empty.
fn only_document<T: DeserializeOwned>(path: &Path, text: &str, expected: &str) -> Result<T, Error> {
    let (path, expected) = (path.into(), expected.into());
    match yaml::documents::<T>(text).map(<[T; 1]>::try_from) {
        Ok(Ok([document])) => Ok(document),
        Ok(Err(all)) => Err(match all.len() {
            0 => Error::EmptyManifest { path, expected },
            count => Error::SeveralDocuments { path, count },
        }),
        Err(source) => Err(Error::ParseManifest { path, source }),
    }
}

#[cfg(test)]
mod tests {
    use tandem_api::{DoubleMaster, HubCluster};
    use tandem_plan::Kind as _;

    use super::*;

    const KINDS: [&str; 1] = ["DoubleMaster"];

    fn parse(path: &Path, text: &str) -> Result<DoubleMaster, Error> {
        Manifest::parse(path, text, &KINDS)?.object()
    }

    #[test]
    fn the_kind_is_checked_before_the_rest() {
        let path = Path::new("x.yaml");
        let other = "apiVersion: v1\nkind: Pod\nspec: {containers: []}\n";
        let error = parse(path, other).unwrap_err().to_string();
        assert_eq!(
            error,
            "`x.yaml` is a v1 Pod, expected a tandem.dev/v1alpha1 DoubleMaster"
        );
    }

    #[test]
    fn one_document_is_taken_and_empty_ones_do_not_count() {
        let path = Path::new("x.yaml");
        let one = "apiVersion: tandem.dev/v1alpha1\nkind: DoubleMaster\nmetadata: {name: dm}\n\
                   spec: {}\n";
        for text in [
            one.to_owned(),
            format!("---\n{one}"),
            format!("# a comment\n---\n{one}---\n# the end\n"),
        ] {
            let object = parse(path, &text).unwrap();
            assert_eq!(object.metadata.name.as_deref(), Some("dm"), "{text}");
        }
        let error = parse(path, &format!("{one}---\n{one}"))
            .unwrap_err()
            .to_string();
        assert!(error.starts_with("`x.yaml` has 2 documents"), "{error}");
        for text in ["", "---\n", "# nothing\n"] {
            let error = parse(path, text).unwrap_err().to_string();
            assert!(error.starts_with("`x.yaml` is empty"), "{error}");
        }
    }

    #[test]
    fn settings_need_no_quotes() {
        let text = "apiVersion: tandem.dev/v1alpha1\nkind: DoubleMaster\nmetadata: {name: dm}\n\
                    spec: {config: {appendfsync: no, maxclients: 100}}\n";
        let mut object = parse(Path::new("x.yaml"), text).unwrap();
        let values: Vec<_> = object.config_mut().values().collect();
        assert_eq!(values, ["no", "100"]);
    }

    #[test]
    fn a_misspelt_field_is_named() {
        let text = "apiVersion: tandem.dev/v1alpha1\nkind: DoubleMaster\nmetadata: {name: dm}\n\
                    spec: {replicas: 2}\n";
        let error = crate::error::chain(&parse(Path::new("x.yaml"), text).unwrap_err());
        assert!(error.contains("unknown field `spec.replicas`"), "{error}");
    }

    #[test]
    fn the_examples_can_be_planned_for() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../e2e/examples");
        let mut seen = 0;
        for entry in std::fs::read_dir(root).unwrap() {
            let path = entry.unwrap().path();
            let manifest = Manifest::read(&path, &["DoubleMaster", "HubCluster"]).unwrap();
            let valid = match manifest.kind.as_str() {
                "HubCluster" => manifest.object::<HubCluster>().unwrap().validate(),
                _ => manifest.object::<DoubleMaster>().unwrap().validate(),
            };
            assert!(valid.is_ok(), "{}: {valid:?}", path.display());
            seen += 1;
        }
        assert!(seen >= 4, "{seen} examples");
    }
}
