//! Selects the resource to run, its Duplications and their Secrets from the objects in a manifest.

mod objects;

use std::path::{Path, PathBuf};

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tandem_api::{DoubleMaster, Duplication, Object, labels};
use tandem_operator_core::resource::invitation;
use tandem_plan::duplication::Declared;

pub(crate) use self::objects::from_json;
use crate::error::Error;

pub(crate) const SHARDED_CLUSTER: &str = tandem_api::sharded_cluster::KIND;
const DUPLICATION: &str = "Duplication";
const SECRET: &str = "Secret";

/// Two masters with one replica each. It is embedded so that an installed program runs without the repository.
const EXAMPLE: &str = include_str!("../../../e2e/examples/double-master.yaml");

/// A file with one resource of a supported kind, and any other objects.
#[derive(Clone, PartialEq, Eq)]
pub struct Manifest {
    path: PathBuf,
    resource: Value,
    /// Duplications and Secrets.
    others: Vec<Value>,
    /// Kind and name of the objects that only Kubernetes can use.
    pub skipped: Vec<String>,
    /// Kind of the resource.
    pub kind: String,
}

impl Manifest {
    /// Reads a file with a resource of one of `kinds`.
    pub fn read(path: &Path, kinds: &[&str]) -> Result<Self, Error> {
        let bytes = tandem_config::read_small(path).map_err(Error::read(path))?;
        Self::parse(path, &bytes, kinds)
    }

    /// Returns the built-in example.
    pub fn example() -> Result<Self, Error> {
        let path = Path::new("the built-in example");
        Self::parse(path, EXAMPLE.as_bytes(), &[DoubleMaster::KIND])
    }

    fn parse(path: &Path, bytes: &[u8], kinds: &[&str]) -> Result<Self, Error> {
        let own_version = format!("{}/{}", labels::PREFIX, labels::VERSION);
        let expected = format!("{own_version} {}", kinds.join(" or "));
        let wrong_kind = |object: &Value| Error::Kind {
            path: path.into(),
            found: match (text(object, "/apiVersion"), text(object, "/kind")) {
                ("", "") => "has no apiVersion and kind".into(),
                ("", kind) => format!("has a {kind} without apiVersion"),
                (version, "") => format!("has a {version} object without kind"),
                (version, kind) => format!("is a {version} {kind}"),
            },
            expected: expected.clone(),
        };
        let all = objects::parse(path, bytes)?;
        let (mut resources, mut others, mut skipped) = (Vec::new(), Vec::new(), Vec::new());
        for object in &all {
            let (version, kind) = (text(object, "/apiVersion"), text(object, "/kind"));
            let is_foreign = version.split('/').next() != Some(labels::PREFIX);
            match (version, kind) {
                _ if version == own_version && kinds.contains(&kind) => resources.push(object),
                ("" | "v1", SECRET) => others.push(object.clone()),
                (_, DUPLICATION) if version.is_empty() || !is_foreign => {
                    others.push(object.clone());
                }
                _ if is_foreign && !version.is_empty() && !kind.is_empty() => {
                    skipped.push(title(object));
                }
                _ => return Err(wrong_kind(object)),
            }
        }
        let mut resource = match (resources.as_slice(), all.first()) {
            ([resource], _) => (*resource).clone(),
            ([], Some(first)) => return Err(wrong_kind(first)),
            ([], None) => {
                let path = path.into();
                return Err(Error::EmptyManifest { path, expected });
            }
            (several, _) => {
                let (path, count) = (path.into(), several.len());
                return Err(Error::SeveralDocuments { path, count });
            }
        };
        if resource["spec"].is_null() {
            resource["spec"] = json!({});
        }
        Ok(Self {
            path: path.into(),
            kind: text(&resource, "/kind").into(),
            resource,
            others,
            skipped,
        })
    }

    /// Returns the resource, and rejects unknown fields. On Kubernetes the API server prunes them and the types ignore
    /// them, because the definitions may come from another release than the operator.
    pub fn object<K: DeserializeOwned>(&self) -> Result<K, Error> {
        self.strictly(&self.resource)
    }

    /// Returns those fields of the resource that `T` has.
    pub fn fields<T: DeserializeOwned>(&self) -> Result<T, Error> {
        Ok(self.decode(&self.resource)?.0)
    }

    /// Returns the Duplications and their invitations.
    pub fn duplications(&self) -> Result<Declared, Error> {
        let name = text(&self.resource, "/metadata/name");
        let mut declared = Declared {
            is_complete: true,
            ..Declared::default()
        };
        for other in &self.others {
            if other["kind"] == SECRET {
                let secret: Secret = self.decode(other)?.0;
                declared
                    .invitations
                    .insert(secret.name_any(), invitation::from_secret(secret));
                continue;
            }
            let object: Duplication = self.strictly(other)?;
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

    /// Returns an error about this file.
    pub fn invalid(&self, problem: String) -> Error {
        let path = self.path.clone();
        Error::InvalidManifest { path, problem }
    }

    fn decode<T: DeserializeOwned>(&self, object: &Value) -> Result<(T, Vec<String>), Error> {
        objects::decode(object.clone())
            .map_err(|problem| self.invalid(format!("{}: {problem}", title(object))))
    }

    fn strictly<T: DeserializeOwned>(&self, object: &Value) -> Result<T, Error> {
        let (decoded, mut unknown) = self.decode(object)?;
        unknown.retain(|field| !["apiVersion", "kind"].contains(&field.as_str()));
        if unknown.is_empty() {
            return Ok(decoded);
        }
        let fields = unknown.join("`, `");
        let remedies: String = unknown.iter().filter_map(|field| renaming(field)).collect();
        Err(self.invalid(format!(
            "{}: unknown field `{fields}`{remedies}",
            title(object)
        )))
    }
}

/// Returns the remedy for an unknown field that has a successor.
fn renaming(path: &str) -> Option<String> {
    let (_, name) = path.rsplit_once(".failover.")?;
    let successor = match name {
        "apartMs" => "spreadDelayMs",
        "assembleMs" => "startupGraceMs",
        "openMs" => "promotionTimeoutMs",
        "quietMs" => "failoverCooldownMs",
        _ => return None,
    };
    Some(format!("; rename `{name}` to `{successor}`"))
}

/// Returns the string at a JSON pointer, or an empty one.
fn text<'v>(object: &'v Value, pointer: &str) -> &'v str {
    object
        .pointer(pointer)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

fn title(object: &Value) -> String {
    format!(
        "{}/{}",
        text(object, "/kind"),
        text(object, "/metadata/name")
    )
}

#[cfg(test)]
mod tests {
    use tandem_api::{HubCluster, SingleMaster};
    use tandem_plan::Kind as _;
    use tandem_plan::sharding::Sharding;

    use super::*;

    const KINDS: [&str; 1] = ["DoubleMaster"];

    fn parse(path: &Path, text: &str) -> Result<DoubleMaster, Error> {
        Manifest::parse(path, text.as_bytes(), &KINDS)?.object()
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
    fn empty_documents_are_ignored_and_a_second_resource_is_rejected() {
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
    fn the_forms_that_kubectl_accepts_mean_the_same() {
        let head = "apiVersion: tandem.dev/v1alpha1\nkind: DoubleMaster\nmetadata: {name: dm}\n";
        let yaml = format!("{head}spec:\n  replicasPerMaster: 2\n  pause: true\n");
        let expected = parse(Path::new("x.yaml"), &yaml).unwrap();
        let json = serde_json::to_string_pretty(&expected).unwrap();
        let namespace = r#"{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "n"}}"#;
        let texts = [
            format!("\u{feff}{}", yaml.replace('\n', "\r\n")),
            format!("{namespace}\n--- # next\n{yaml}...\n---\n{namespace}"),
            format!("{namespace}\n{}", json.replace("  ", "\t")),
            format!(r#"{{"apiVersion": "v1", "kind": "List", "items": [{namespace}, {json}]}}"#),
            "apiVersion: tandem.dev/v1alpha1\nkind: DoubleMasterList\nitems:\n\
             - metadata: {name: dm}\n  spec: {<<: &base {replicasPerMaster: 2}, pause: yes}\n"
                .into(),
            format!("{yaml}  config:\n  storage: null\nstatus: {{members: 3, unknown: x}}\n"),
            yaml.replace(": 2", ": 2.0"),
            yaml.replace("spec:\n", "spec:\n  pause: false\n"),
            yaml.replace("dm}", "dm, creationTimestamp: null, labels: {version: 1}}"),
        ];
        let utf16 = format!("\u{feff}{yaml}");
        let utf16 = utf16.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in texts
            .map(String::into_bytes)
            .into_iter()
            .chain([utf16, [b"# caf\xe9\n", yaml.as_bytes()].concat()])
        {
            let read = Manifest::parse(Path::new("x.yaml"), &bytes, &KINDS)
                .and_then(|manifest| manifest.object::<DoubleMaster>());
            let spec = read
                .map(|object| json!(object.spec))
                .map_err(|error| tandem_operator_core::error::chain(&error));
            assert_eq!(
                spec,
                Ok(json!(expected.spec)),
                "{}",
                String::from_utf8_lossy(&bytes)
            );
        }
        for text in [head.to_owned(), format!("{head}spec:\n")] {
            parse(Path::new("x.yaml"), &text)
                .unwrap()
                .validate()
                .unwrap();
        }
        let misspelt = format!("{yaml}---\n{}", head.replace("DoubleMaster", "Duplicaton"));
        let error = parse(Path::new("x.yaml"), &misspelt)
            .unwrap_err()
            .to_string();
        assert!(error.contains("Duplicaton"), "{error}");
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
        let error =
            tandem_operator_core::error::chain(&parse(Path::new("x.yaml"), text).unwrap_err());
        assert!(error.contains("unknown field `spec.replicas`"), "{error}");
    }

    #[test]
    fn a_removed_field_is_refused_with_its_successor() {
        let head = "apiVersion: tandem.dev/v1alpha1\nkind: DoubleMaster\nmetadata: {name: dm}\n";
        for (removed, successor) in [
            ("apartMs", "spreadDelayMs"),
            ("assembleMs", "startupGraceMs"),
            ("openMs", "promotionTimeoutMs"),
            ("quietMs", "failoverCooldownMs"),
        ] {
            let with = |field: &str| {
                let text = format!("{head}spec: {{failover: {{{field}: 7000}}}}\n");
                parse(Path::new("x.yaml"), &text)
            };
            let error = with(removed).unwrap_err().to_string();
            let remedy = format!("; rename `{removed}` to `{successor}`");
            assert!(error.contains(&remedy), "{error}");
            with(successor).unwrap();
        }
    }

    #[test]
    fn all_examples_are_valid() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../e2e/examples");
        let mut seen = 0;
        for entry in std::fs::read_dir(root).unwrap() {
            let path = entry.unwrap().path();
            let kinds = [
                "DoubleMaster",
                "HubCluster",
                "SingleMaster",
                SHARDED_CLUSTER,
            ];
            let manifest = Manifest::read(&path, &kinds).unwrap();
            let valid = match manifest.kind.as_str() {
                "HubCluster" => manifest.object::<HubCluster>().unwrap().validate(),
                "SingleMaster" => manifest.object::<SingleMaster>().unwrap().validate(),
                SHARDED_CLUSTER => {
                    Sharding::of(&manifest.object().unwrap()).unwrap();
                    continue;
                }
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
