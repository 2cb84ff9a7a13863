//! Import cycles between the files of one crate, and between its folders. Both form layers, and only this check
//! keeps them. A folder is a file together with all modules below it.
//!
//! A re-export is followed to the file that defines the item, so that a parent which only declares and re-exports its
//! children depends on them, and they do not depend on it.

use crate::module::{Module, Segments};
use crate::source::Source;
use std::collections::{BTreeMap, BTreeSet};

/// For each file of a library, the files that it uses.
type Graph = BTreeMap<String, BTreeSet<String>>;

/// Number of re-exports that are followed before a cycle is assumed.
const HOPS_MAX: usize = 16;

/// Returns a finding for each import that is part of a cycle.
pub fn cycles<'s>(sources: impl IntoIterator<Item = &'s Source>) -> Vec<String> {
    let mut packages: BTreeMap<&str, BTreeMap<String, &Module>> = BTreeMap::new();
    for source in sources.into_iter().filter(|source| !source.is_test) {
        let inside = source
            .path
            .strip_prefix(&source.package)
            .and_then(|path| path.strip_prefix("/src/"));
        let module = inside.and_then(|path| path.strip_suffix(".rs"));
        if let Some(module) =
            module.filter(|module| *module != "main" && !module.starts_with("bin/"))
        {
            packages
                .entry(&source.package)
                .or_default()
                .insert(module.to_owned(), &source.module);
        }
    }
    let mut findings = Vec::new();
    for (package, modules) in &packages {
        let graph: Graph = modules
            .iter()
            .map(|(name, module)| (name.clone(), uses(modules, name, module)))
            .collect();
        let mut pairs = pairs_in_cycles(&graph);
        pairs.extend(pairs_in_cycles(&between_folders(&graph)));
        findings.extend(pairs.iter().map(|(from, to)| {
            format!(
                "{package}/src: `{from}` and `{to}` need each other; move what both need into a file of its own"
            )
        }));
    }
    findings
}

/// Returns the imports that are part of a cycle, each pair in alphabetical order.
fn pairs_in_cycles(graph: &Graph) -> BTreeSet<(String, String)> {
    let imports = graph
        .iter()
        .flat_map(|(from, uses)| uses.iter().map(move |to| (from, to)));
    imports
        .filter(|(from, to)| reach(graph, to).contains(from.as_str()))
        .map(|(from, to)| (from.min(to).clone(), from.max(to).clone()))
        .collect()
}

/// Attributes each import to the two sibling folders that contain its ends: `a/b/c → a/d/e` becomes `a/b → a/d`.
fn between_folders(files: &Graph) -> Graph {
    let mut folders = Graph::new();
    for (from, uses) in files {
        for to in uses {
            let (from, to): (Vec<_>, Vec<_>) = (from.split('/').collect(), to.split('/').collect());
            if let Some(fork) = from.iter().zip(&to).position(|(a, b)| a != b) {
                let uses = folders.entry(from[..=fork].join("/")).or_default();
                uses.insert(to[..=fork].join("/"));
            }
        }
    }
    folders.remove("lib");
    folders
}

fn uses(modules: &BTreeMap<String, &Module>, name: &str, module: &Module) -> BTreeSet<String> {
    let targets = module
        .paths
        .iter()
        .filter_map(|path| resolve(modules, name, path, 0));
    targets.filter(|target| target != name).collect()
}

/// Returns the file that defines the item which `path` names in file `from`. `None` for other crates.
fn resolve(
    modules: &BTreeMap<String, &Module>,
    from: &str,
    path: &[String],
    hops: usize,
) -> Option<String> {
    let mut here = from.to_owned();
    let mut is_local = false;
    for (at, name) in path.iter().enumerate() {
        match name.as_str() {
            "crate" => here = String::from("lib"),
            "super" => here = parent(&here),
            "self" => {}
            _ => {
                let child = if here == "lib" {
                    name.clone()
                } else {
                    format!("{here}/{name}")
                };
                if modules.contains_key(&child) {
                    here = child;
                } else {
                    let import = modules
                        .get(&here)
                        .and_then(|module| module.imports.get(name));
                    return match import {
                        Some(import) if is_local && hops < HOPS_MAX => {
                            let onward: Segments =
                                import.iter().chain(&path[at + 1..]).cloned().collect();
                            resolve(modules, &here, &onward, hops + 1)
                        }
                        _ => is_local.then_some(here),
                    };
                }
            }
        }
        is_local = true;
    }
    is_local.then_some(here)
}

fn parent(module: &str) -> String {
    module
        .rsplit_once('/')
        .map_or("lib", |(parent, _)| parent)
        .to_owned()
}

/// Returns all files that `from` uses, directly or through others.
fn reach<'g>(graph: &'g Graph, from: &str) -> BTreeSet<&'g str> {
    let mut reached = BTreeSet::new();
    let mut open = vec![from];
    while let Some(module) = open.pop() {
        for next in graph.get(module).into_iter().flatten() {
            if reached.insert(next.as_str()) {
                open.push(next);
            }
        }
    }
    reached
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(path: &str, text: &str) -> Source {
        let module = Module::parse(text).unwrap();
        Source {
            path: format!("a/src/{path}"),
            package: "a".to_owned(),
            text: text.to_owned(),
            module,
            is_test: false,
        }
    }

    #[test]
    fn folders_that_need_each_other_are_found_although_their_files_form_layers() {
        let sources = [
            source("lib.rs", "mod b; mod c;"),
            source("b.rs", "mod high; mod low;"),
            source("b/high.rs", "use crate::c::C;"),
            source("b/low.rs", "pub struct Low;"),
            source("c.rs", "use crate::b::low::Low;"),
        ];
        let found = cycles(&sources);
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(
            found[0].contains("`b` and `c` need each other"),
            "{found:?}"
        );
    }

    #[test]
    fn a_cycle_is_found_and_layers_are_not() {
        let sources = [
            source("lib.rs", "mod b; mod c; mod d; pub use d::D;"),
            source("b.rs", "use crate::c::C; use crate::D;"),
            source("c.rs", "fn f() { crate::b::g() } use crate::D;"),
            source("d.rs", "pub struct D;"),
        ];
        let found = cycles(&sources);
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(
            found[0].contains("`b` and `c` need each other"),
            "{found:?}"
        );
    }
}
