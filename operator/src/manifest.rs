//! A manifest file to an object.

use std::path::{Path, PathBuf};

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use tandem_api::{Duplication, Object, labels};
use tandem_plan::duplication::Declared;

use crate::error::Error;
use crate::{invitation, yaml};

const DUPLICATION: &str = "Duplication";
const SECRET: &str = "Secret";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Head {
    #[serde(default)]
    api_version: String,
    #[serde(default)]
    kind: String,
}

/// A YAML file with one resource of a supported kind, its Duplications and their Secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct Manifest {
    path: PathBuf,
    text: String,
    /// Kind and text of the other documents.
    others: Vec<(String, String)>,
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
        let (text, others) = separate(text);
        let head: Head = only_document(path, &text, &expected)?;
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
            text,
            others,
            kind: head.kind,
        })
    }

    /// Returns the resource. Unknown fields are errors here. The API server removes them by itself, and the types
    /// ignore them: the definitions may be of another release than the operator.
    pub fn object<K: Object>(&self) -> Result<K, Error> {
        only_document(&self.path, &self.text, K::KIND).map(|Strict(object)| object)
    }

    /// Returns those fields of the resource that `T` has.
    pub fn fields<T: DeserializeOwned>(&self) -> Result<T, Error> {
        only_document(&self.path, &self.text, &self.kind)
    }

    /// Returns the Duplications and their invitations.
    pub fn duplications(&self) -> Result<Declared, Error> {
        let name = self.fields::<DynamicObject>()?.name_any();
        let mut declared = Declared {
            is_complete: true,
            ..Declared::default()
        };
        for (kind, text) in &self.others {
            if kind == SECRET {
                let secret: Secret = only_document(&self.path, text, kind)?;
                declared
                    .invitations
                    .insert(secret.name_any(), invitation::from_secret(secret));
                continue;
            }
            let Strict::<Duplication>(object) = only_document(&self.path, text, kind)?;
            if object.spec.source.kind != self.kind || object.spec.source.name != name {
                return Err(Error::ForeignDuplication {
                    name: object.name_any(),
                    expected: format!("{{kind: {}, name: {name}}}", self.kind),
                });
            }
            // As with `kubectl apply`, a later document replaces an earlier one of the same name.
            declared
                .objects
                .retain(|earlier| earlier.metadata.name != object.metadata.name);
            declared.objects.push(object);
        }
        Ok(declared)
    }
}

/// Takes the Duplications and Secrets out of a file. Empty lines preserve the line numbers in errors.
fn separate(text: &str) -> (String, Vec<(String, String)>) {
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let (mut rest, mut others, mut before) = (String::new(), Vec::new(), 0);
    for lines in lines.chunk_by(|_, next| !next.starts_with("---")) {
        let document = lines.concat();
        match yaml::documents::<Head>(&document).as_deref() {
            Ok([head]) if [DUPLICATION, SECRET].contains(&head.kind.as_str()) => {
                others.push((head.kind.clone(), "\n".repeat(before) + &document));
                rest += &"\n".repeat(lines.len());
            }
            _ => rest += &document,
        }
        before += lines.len();
    }
    (rest, others)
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
        Err(source) => {
            let place = source
                .location()
                .filter(|_| !text.contains(&format!("kind: {SECRET}")) && expected != SECRET);
            let line = place.and_then(|at| text.lines().nth((at.line() as usize).checked_sub(1)?));
            let excerpt = line
                .map(|line| format!(" at `{}`", line.trim()))
                .unwrap_or_default();
            Err(Error::ParseManifest {
                excerpt,
                path,
                source,
            })
        }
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
            let declared = manifest.duplications().unwrap();
            assert!(declared.invitations.values().all(Result::is_ok));
            seen += 1;
        }
        assert!(seen >= 4, "{seen} examples");
    }
}
