//! Evaluates the CEL rules of a definition. The feature `cel` of kube does the same, but tests would then need a second
//! build of kube and of everything that uses it.

use std::cell::RefCell;
use std::collections::BTreeMap;

use kube::CustomResourceExt;
use kube_cel::{CompiledSchema, ValidationErrors, Validator, compile_schema};
use serde::Serialize;
use serde_json::json;

thread_local! {
    /// The rules of each definition. Compiling them takes far longer than evaluating them.
    static COMPILED: RefCell<BTreeMap<&'static str, CompiledSchema>> = RefCell::default();
}

/// Validates a new object.
pub(crate) fn validate_cel<K: CustomResourceExt + Serialize>(
    new: &K,
) -> Result<(), ValidationErrors> {
    validate(new, None)
}

/// Validates the change of an object.
pub(crate) fn validate_cel_update<K: CustomResourceExt + Serialize>(
    new: &K,
    old: &K,
) -> Result<(), ValidationErrors> {
    validate(new, Some(old))
}

fn validate<K: CustomResourceExt + Serialize>(
    new: &K,
    old: Option<&K>,
) -> Result<(), ValidationErrors> {
    let compile = || {
        let version = json!(K::crd().spec.versions[0]);
        let schema = &version["schema"]["openAPIV3Schema"];
        assert!(schema.is_object(), "the definition has no schema");
        compile_schema(schema)
    };
    COMPILED.with_borrow_mut(|all| {
        let rules = all.entry(K::crd_name()).or_insert_with(compile);
        Validator::new().validate_compiled(rules, &json!(new), old.map(|old| json!(old)).as_ref())
    })
}
