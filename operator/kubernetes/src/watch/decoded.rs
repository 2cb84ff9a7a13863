//! Decodes watched objects individually, so that a value which the API server accepts but our types reject affects only
//! its own object. Pure.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Resource;
use kube::api::DynamicObject;
use serde::de::{self, DeserializeOwned, DeserializeSeed, IgnoredAny, MapAccess, SeqAccess};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value, json};
use serde_path_to_error::{Path, Segment};

use crate::decode::{from_json, from_json_with_path};

/// Deepest nesting that is read. `serde_json` fails a whole list at 128 levels.
const DEPTH_MAX: usize = 64;
/// Number of single values that are dropped from an object. After that, whole fields of its `spec` are.
const VALUES_MAX: usize = 8;
/// Number of attempts to decode one object.
const ATTEMPTS_MAX: usize = 48;
/// Length of a cause in characters. It can quote a value of any size, and has to fit into an Event.
const CAUSE_MAX: usize = 200;

/// An object as far as it can be decoded.
#[derive(Debug, Clone)]
pub struct Decoded<K> {
    /// The object without the values that cannot be decoded, or only its identity and status.
    pub object: Result<K, Box<DynamicObject>>,
    /// `None` if the object is complete. Values that are dropped from its status do not count.
    pub problem: Option<String>,
}

impl<K: DeserializeOwned> Decoded<K> {
    fn new(mut json: Value, mut problem: Option<String>) -> Self {
        if let Some(meta) = json.get_mut("metadata").and_then(Value::as_object_mut) {
            meta.remove("managedFields");
        }
        for attempt in 0..ATTEMPTS_MAX {
            let error = match from_json_with_path::<K>(&json) {
                Ok(object) => {
                    let object = Ok(object);
                    return Self { object, problem };
                }
                Err(error) => error,
            };
            let mut path = names_in(error.path());
            if path.first().is_none_or(|field| field != "status") {
                problem.get_or_insert_with(|| describe(&path, error.inner()));
            }
            if attempt >= VALUES_MAX {
                path.truncate(2);
            }
            if remove(&mut json, &path).is_none() {
                break;
            }
        }
        let meta = &json["metadata"];
        let fields = ["name", "namespace", "uid", "resourceVersion", "generation"];
        let identity = fields.map(|field| (field.to_string(), meta[field].clone()));
        let meta = Value::Object(identity.into_iter().collect());
        let rest = DynamicObject {
            types: None,
            metadata: from_json(&meta).unwrap_or_default(),
            data: json!({"status": json["status"]}),
        };
        Self {
            object: Err(Box::new(rest)),
            problem: problem.or_else(|| Some("status cannot be read".into())),
        }
    }
}

fn describe(path: &[String], error: &serde_json::Error) -> String {
    let field = if path.is_empty() {
        "the object".into()
    } else {
        path.join(".")
    };
    let short = |text: &str| text.chars().take(CAUSE_MAX).collect::<String>();
    let (field, cause) = (short(&field), short(&error.to_string()));
    format!("{field} cannot be read: {cause}")
}

/// Returns the keys and indexes of a path, as far as they are known.
fn names_in(path: &Path) -> Vec<String> {
    let name = |segment: &Segment| match segment {
        Segment::Seq { index } => Some(index.to_string()),
        Segment::Map { key } | Segment::Enum { variant: key } => Some(key.clone()),
        Segment::Unknown => None,
    };
    path.iter().map_while(name).collect()
}

fn remove(value: &mut Value, path: &[String]) -> Option<Value> {
    match (value, path) {
        (Value::Object(fields), [key]) => fields.remove(key),
        (Value::Object(fields), [key, rest @ ..]) => remove(fields.get_mut(key)?, rest),
        (Value::Array(items), [index]) => Some(items.remove(index.parse().ok()?)),
        (Value::Array(items), [index, rest @ ..]) => {
            remove(items.get_mut(index.parse::<usize>().ok()?)?, rest)
        }
        _ => None,
    }
}

impl<'de, K: DeserializeOwned> Deserialize<'de> for Decoded<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let is_cut = Cell::new(false);
        let seed = Shallow {
            depth: 0,
            is_cut: &is_cut,
        };
        let json = seed.deserialize(deserializer)?;
        let problem = || format!("a value is nested more than {DEPTH_MAX} levels deep");
        Ok(Self::new(json, is_cut.get().then(problem)))
    }
}

/// Reads JSON, and replaces values below [`DEPTH_MAX`] with `null`.
#[derive(Clone, Copy)]
struct Shallow<'a> {
    depth: usize,
    is_cut: &'a Cell<bool>,
}

impl<'de> DeserializeSeed<'de> for Shallow<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(mut self, deserializer: D) -> Result<Value, D::Error> {
        if self.depth == DEPTH_MAX {
            self.is_cut.set(true);
            return IgnoredAny::deserialize(deserializer).map(|_| Value::Null);
        }
        self.depth += 1;
        deserializer.deserialize_any(self)
    }
}

impl<'de> de::Visitor<'de> for Shallow<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(json!(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(json!(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(json!(value))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(json!(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(json!(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = access.next_element_seed(self)? {
            items.push(item);
        }
        Ok(items.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some(key) = access.next_key()? {
            fields.insert(key, access.next_value_seed(self)?);
        }
        Ok(fields.into())
    }
}

impl<K: Resource> Resource for Decoded<K> {
    type DynamicType = K::DynamicType;
    type Scope = K::Scope;

    fn kind(of: &K::DynamicType) -> Cow<'_, str> {
        K::kind(of)
    }

    fn group(of: &K::DynamicType) -> Cow<'_, str> {
        K::group(of)
    }

    fn version(of: &K::DynamicType) -> Cow<'_, str> {
        K::version(of)
    }

    fn plural(of: &K::DynamicType) -> Cow<'_, str> {
        K::plural(of)
    }

    fn metadata_api() -> bool {
        K::metadata_api()
    }

    fn meta(&self) -> &ObjectMeta {
        match &self.object {
            Ok(object) => object.meta(),
            Err(rest) => &rest.metadata,
        }
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        match &mut self.object {
            Ok(object) => object.meta_mut(),
            Err(rest) => &mut rest.metadata,
        }
    }
}
