//! The values schema of the database chart has the fields of the definitions. `TANDEM_WRITE_FIXTURES=1` updates it.
//!
//! Helm 3 lets the API server drop an unknown field with only a warning, so the schema has to refuse it. All other
//! rules are left to the API server, which refuses the resource.

use serde_json::{Value, json};

use super::files::{documents, read, root};

const SCHEMA: &str = "charts/tandem-database/values.schema.json";
/// The rest of the file after this line is generated.
const GENERATED: &str = "  \"definitions\": {\n";
const KINDS: [&str; 4] = [
    "SingleMaster",
    "DoubleMaster",
    "HubCluster",
    "ShardedCluster",
];

/// The distinct schemas of objects, each under the path of the first field that has it.
#[derive(Default)]
struct Definitions(Vec<(String, Value)>);

impl Definitions {
    /// Converts the schema of a field in a definition. Any field can be null, which removes a value in Helm.
    fn convert(&mut self, path: &str, field: &Value) -> Value {
        let Some(kind) = field.get("type") else {
            return json!({"type": ["integer", "string", "null"]});
        };
        let mut schema = json!({"type": [kind, "null"]});
        if path.rsplit('.').next() == Some("config") {
            // The chart turns these into strings.
            schema["additionalProperties"] =
                json!({"type": ["string", "number", "boolean", "null"]});
            return schema;
        }
        for key in ["items", "additionalProperties"] {
            if let Some(element) = field.get(key) {
                schema[key] = self.convert(path, element);
            }
        }
        let Some(children) = field["properties"].as_object() else {
            return schema;
        };
        for (name, child) in children {
            schema["properties"][name] = self.convert(&format!("{path}.{name}"), child);
        }
        schema["additionalProperties"] =
            json!(field["x-kubernetes-preserve-unknown-fields"] == true);
        json!({"$ref": format!("#/definitions/{}", self.define(path, schema))})
    }

    /// Adds a schema unless it is known, and returns its name.
    fn define(&mut self, path: &str, schema: Value) -> String {
        if let Some((name, _)) = self.0.iter().find(|(_, known)| *known == schema) {
            return name.clone();
        }
        self.0.push((path.to_owned(), schema));
        path.to_owned()
    }
}

/// Returns the schema of `spec` in the definition of a kind.
fn spec_of(kind: &str) -> Value {
    let definition = documents(&read(&format!("crds/{}s.yaml", kind.to_lowercase())));
    definition[0]["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"].clone()
}

#[test]
fn the_values_schema_has_the_fields_of_the_definitions() {
    let mut definitions = Definitions::default();
    for kind in KINDS {
        definitions.convert(kind, &spec_of(kind));
    }
    let lines: Vec<String> = definitions
        .0
        .iter()
        .map(|(name, schema)| format!("    \"{name}\": {schema}"))
        .collect();
    let before = read(SCHEMA);
    let (head, _) = before.split_once(GENERATED).unwrap();
    let wanted = format!("{head}{GENERATED}{}\n  }}\n}}\n", lines.join(",\n"));
    if std::env::var_os("TANDEM_WRITE_FIXTURES").is_some() {
        std::fs::write(root().join(SCHEMA), &wanted).unwrap();
    }
    assert!(
        read(SCHEMA) == wanted,
        "{SCHEMA} differs from crds/; run this test with TANDEM_WRITE_FIXTURES=1"
    );
}

#[test]
fn the_guide_from_bitnami_names_fields_that_exist() {
    let specs = ["SingleMaster", "ShardedCluster"].map(spec_of);
    let guide = read("docs/migrate/bitnami.md");
    let mentions: Vec<&str> = guide.split("`spec.").skip(1).collect();
    assert!(mentions.len() > 20, "{}", mentions.len());
    for rest in mentions {
        let (path, _) = rest.split_once(['`', ':']).unwrap();
        let pointer = format!(".{path}").replace('.', "/properties/");
        assert!(
            specs.iter().any(|spec| spec.pointer(&pointer).is_some()),
            "spec.{path}"
        );
    }
}
