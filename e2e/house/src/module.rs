//! Declarations, paths and imports of one file, without its tests.

use std::collections::{BTreeMap, BTreeSet};
use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{Attribute, Expr, Item, Meta, Token, UseTree, Visibility};

/// Segments of a path, as written: `crate`, `log`, `Writer`.
pub type Segments = Vec<String>;

/// The part of a file that the rules look at.
#[derive(Debug, Default)]
pub struct Module {
    /// Modules in files of their own.
    pub declared: Vec<Declared>,
    /// Names of all items.
    pub names: BTreeSet<String>,
    /// `use` declarations by the name that they introduce; a glob has none.
    pub imports: BTreeMap<String, Segments>,
    /// Paths in code and in private `use` declarations.
    pub paths: BTreeSet<Segments>,
    /// Number of inline modules around the current item.
    depth: usize,
}

/// `mod name;`
#[derive(Debug, Clone)]
pub struct Declared {
    /// Name of the module.
    pub name: String,
    /// Value of a `#[path]` attribute.
    pub path: Option<String>,
    /// Whether only tests compile it.
    pub is_test: bool,
}

impl Module {
    /// Parses a file.
    pub fn parse(text: &str) -> syn::Result<Self> {
        let mut module = Self::default();
        module.visit_file(&syn::parse_file(text)?);
        Ok(module)
    }

    /// Adds the imports of a `use` tree.
    fn import(&mut self, tree: &UseTree, prefix: &[String], is_public: bool) {
        let with = |name: &syn::Ident| {
            let mut path = prefix.to_vec();
            if name != "self" || prefix.is_empty() {
                path.push(name.to_string());
            }
            path
        };
        let (name, path) = match tree {
            UseTree::Path(tree) => return self.import(&tree.tree, &with(&tree.ident), is_public),
            UseTree::Group(tree) => {
                for tree in &tree.items {
                    self.import(tree, prefix, is_public);
                }
                return;
            }
            UseTree::Name(tree) => {
                let path = with(&tree.ident);
                (path.last().cloned(), path)
            }
            UseTree::Rename(tree) => (Some(tree.rename.to_string()), with(&tree.ident)),
            UseTree::Glob(_) => (None, prefix.to_vec()),
        };
        let path = self.outside(path);
        if let Some(name) = name.filter(|_| self.depth == 0) {
            self.imports.insert(name, path.clone());
        }
        if !is_public {
            self.paths.insert(path);
        }
    }

    /// Returns a path that is written inside inline modules as the file itself would write it.
    fn outside(&self, mut path: Segments) -> Segments {
        let supers = path
            .iter()
            .take_while(|segment| *segment == "super")
            .count()
            .min(self.depth);
        path.drain(..supers);
        if supers > 0 && path.first().is_none_or(|first| first != "super") {
            path.insert(0, "self".to_owned());
        }
        path
    }
}

impl<'f> Visit<'f> for Module {
    fn visit_item(&mut self, item: &'f Item) {
        let (attributes, name) = match item {
            Item::Const(item) => (&item.attrs, Some(&item.ident)),
            Item::Enum(item) => (&item.attrs, Some(&item.ident)),
            Item::Fn(item) => (&item.attrs, Some(&item.sig.ident)),
            Item::Impl(item) => (&item.attrs, None),
            Item::Mod(item) => (&item.attrs, Some(&item.ident)),
            Item::Static(item) => (&item.attrs, Some(&item.ident)),
            Item::Struct(item) => (&item.attrs, Some(&item.ident)),
            Item::Trait(item) => (&item.attrs, Some(&item.ident)),
            Item::Type(item) => (&item.attrs, Some(&item.ident)),
            Item::Use(item) => (&item.attrs, None),
            _ => return visit::visit_item(self, item),
        };
        let is_test = attributes.iter().any(is_test);
        if let Item::Mod(item) = item
            && item.content.is_none()
        {
            let path = attributes.iter().find_map(path_of);
            self.declared.push(Declared {
                name: item.ident.to_string(),
                path,
                is_test,
            });
        }
        if !is_test {
            self.names.extend(name.map(ToString::to_string));
            visit::visit_item(self, item);
        }
    }

    fn visit_item_mod(&mut self, item: &'f syn::ItemMod) {
        self.depth += 1;
        visit::visit_item_mod(self, item);
        self.depth -= 1;
    }

    fn visit_item_use(&mut self, item: &'f syn::ItemUse) {
        let is_public = !matches!(item.vis, Visibility::Inherited);
        self.import(&item.tree, &[], is_public);
    }

    fn visit_path(&mut self, path: &'f syn::Path) {
        let segments: Segments = path
            .segments
            .iter()
            .map(|segment| segment.ident.to_string())
            .collect();
        if segments.len() > 1 {
            let path = self.outside(segments);
            self.paths.insert(path);
        }
        visit::visit_path(self, path);
    }

    /// Visits the arguments of a macro if they are expressions, as in `format!` or `assert_eq!`.
    fn visit_macro(&mut self, call: &'f syn::Macro) {
        self.visit_path(&call.path);
        if let Ok(arguments) = call.parse_body_with(Punctuated::<Expr, Token![,]>::parse_terminated)
        {
            let mut inner = Self {
                depth: self.depth,
                ..Self::default()
            };
            for argument in &arguments {
                inner.visit_expr(argument);
            }
            self.paths.extend(inner.paths);
        }
    }
}

/// `#[cfg(test)]`, `#[cfg(any(test, ...))]` or `#[test]`.
fn is_test(attribute: &Attribute) -> bool {
    let mut found = attribute.path().is_ident("test");
    if attribute.path().is_ident("cfg") {
        drop(attribute.parse_nested_meta(|meta| {
            found |= meta.path.is_ident("test");
            if meta.path.is_ident("any") {
                meta.parse_nested_meta(|meta| {
                    found |= meta.path.is_ident("test");
                    if meta.input.peek(Token![=]) {
                        meta.value()?.parse::<syn::Lit>()?;
                    }
                    Ok(())
                })?;
            }
            Ok(())
        }));
    }
    found
}

fn path_of(attribute: &Attribute) -> Option<String> {
    let Meta::NameValue(meta) = &attribute.meta else {
        return None;
    };
    match &meta.value {
        Expr::Lit(syn::ExprLit {
            lit: syn::Lit::Str(path),
            ..
        }) if meta.path.is_ident("path") => Some(path.value()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(text: &str) -> Vec<String> {
        let module = Module::parse(text).unwrap();
        module.paths.iter().map(|path| path.join("::")).collect()
    }

    #[test]
    fn paths_of_code_imports_and_macros_are_found_but_not_those_of_tests() {
        let text = "use crate::{a::{self, B}, c as d}; pub use crate::e::F;
            fn f() { std::fs::read(x); println!(\"{}\", g::h()); }
            #[cfg(test)] mod tests { use super::*; fn t() { i::j() } }
            #[cfg(any(test, feature = \"x\"))] fn k() { l::m() }";
        assert_eq!(
            paths(text),
            [
                "crate::a",
                "crate::a::B",
                "crate::c",
                "g::h",
                "std::fs::read"
            ]
        );
    }

    #[test]
    fn super_inside_of_an_inline_module_is_the_file_itself() {
        assert_eq!(
            paths("mod a { use super::b::C; use super::super::D; }"),
            ["self::b::C", "super::D"]
        );
    }

    #[test]
    fn declared_modules_are_distinguished_from_inline_ones() {
        let module =
            Module::parse("mod a; #[cfg(test)] mod b; #[path = \"x/y.rs\"] mod c; mod d {}")
                .unwrap();
        let declared: Vec<_> = module
            .declared
            .iter()
            .map(|m| (m.name.as_str(), m.path.as_deref(), m.is_test))
            .collect();
        assert_eq!(
            declared,
            [
                ("a", None, false),
                ("b", None, true),
                ("c", Some("x/y.rs"), false)
            ]
        );
    }
}
