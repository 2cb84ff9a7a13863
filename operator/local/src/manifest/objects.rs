//! Reads the objects in a file as `kubectl apply` does, whatever their kinds.

use std::collections::BTreeMap;
use std::path::Path;

use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_path_to_error::Segment;
use tandem_operator_core::resource::yaml;

use crate::error::Error;

/// Parses YAML documents or JSON values, and replaces each list by its items.
pub(super) fn parse(path: &Path, bytes: &[u8]) -> Result<Vec<Value>, Error> {
    let text = decode_text(bytes);
    let json: Result<Vec<Value>, _> = serde_json::Deserializer::from_str(&text)
        .into_iter()
        .collect();
    let documents = json.or_else(|_| yaml::documents(&text)).map_err(|source| {
        let location = source.location().filter(|_| !text.contains("Secret"));
        let line = location.and_then(|at| text.lines().nth((at.line() as usize).checked_sub(1)?));
        Error::ParseManifest {
            excerpt: line.map_or_default(|line| format!(" at `{}`", line.trim())),
            path: path.into(),
            source,
        }
    })?;
    let mut objects = Vec::new();
    for mut document in documents {
        remove_nulls(&mut document);
        collect(document, &mut objects);
    }
    Ok(objects)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, which Windows PowerShell writes. Invalid bytes, such as
/// Latin-1 in a comment, are replaced.
fn decode_text(bytes: &[u8]) -> String {
    match bytes {
        [0xff, 0xfe, rest @ ..] => String::from_utf16le_lossy(rest),
        [0xfe, 0xff, rest @ ..] => String::from_utf16be_lossy(rest),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8_lossy(rest).into_owned(),
    }
}

/// Removes fields without a value, which the API server treats as absent.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

fn collect(mut document: Value, objects: &mut Vec<Value>) {
    let kind = document["kind"].as_str().unwrap_or_default();
    let Some(item_kind) = kind.strip_suffix("List").map(str::to_owned) else {
        if let Some(fields) = document.as_object_mut() {
            fields.remove("status");
        }
        objects.extend(Some(document).filter(|document| !document.is_null()));
        return;
    };
    for mut item in document["items"].as_array().cloned().unwrap_or_default() {
        // The items of a typed list, such as a `SecretList`, need no type of their own.
        if item.is_object() && item["kind"].is_null() {
            item["kind"] = item_kind.as_str().into();
            item["apiVersion"] = document["apiVersion"].clone();
        }
        collect(item, objects);
    }
}

/// Converts an object to its type. Also returns the fields that the type does not have.
///
/// YAML leaves the type of an unquoted `yes` or `1` open, so a value that does not fit its field is tried in its
/// other meaning.
pub(super) fn decode<T: DeserializeOwned>(mut object: Value) -> Result<(T, Vec<String>), String> {
    let mut errors: BTreeMap<String, String> = BTreeMap::new();
    loop {
        let mut unknown = Vec::new();
        let mut note =
            |path: serde_ignored::Path<'_>| unknown.push(path.to_string().replace(".?", ""));
        let error = match deserialize(&object, &mut note) {
            Ok(decoded) => return Ok((decoded, unknown)),
            Err(error) => error,
        };
        if let Some(first) = errors.insert(error.path().to_string(), error.to_string()) {
            return Err(first);
        }
        let field = error
            .path()
            .iter()
            .try_fold(&mut object, |value, segment| match segment {
                Segment::Seq { index } => value.get_mut(index),
                Segment::Map { key } => value.get_mut(key),
                Segment::Enum { .. } | Segment::Unknown => None,
            });
        if let Some(field) = field
            && let Some(other) = other_meaning(field, &error.inner().to_string())
        {
            *field = other;
        }
    }
}

/// Converts an object that the runtime has stored or built itself, and ignores unknown fields.
pub(crate) fn from_json<T: DeserializeOwned>(object: &Value) -> serde_json::Result<T> {
    deserialize(object, &mut |_| {}).map_err(serde_path_to_error::Error::into_inner)
}

/// Converts an object, and calls `on_unknown` for each field that `T` does not have.
///
/// Serde compiles a type again for each deserializer. The callback is part of the deserializer's type, so it is a
/// trait object: all kinds of resources then share the code for the fields that they have in common.
fn deserialize<T: DeserializeOwned>(
    object: &Value,
    mut on_unknown: &mut dyn FnMut(serde_ignored::Path<'_>),
) -> Result<T, serde_path_to_error::Error<serde_json::Error>> {
    let fields = serde_ignored::Deserializer::new(object, &mut on_unknown);
    serde_path_to_error::deserialize(fields)
}

fn other_meaning(value: &Value, error: &str) -> Option<Value> {
    match value {
        Value::Number(number) if !error.contains("string") => {
            let text = number.to_string();
            text.strip_suffix(".0")?.parse().ok().map(Value::Number)
        }
        Value::Bool(_) | Value::Number(_) => Some(value.to_string().into()),
        Value::String(text) => match text.to_lowercase().as_str() {
            "y" | "yes" | "on" | "true" => Some(true.into()),
            "n" | "no" | "off" | "false" => Some(false.into()),
            _ => text.parse().ok().map(Value::Number),
        },
        _ => None,
    }
}
