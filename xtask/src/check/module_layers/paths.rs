//! Finds the `crate::` and `super::` paths of a Rust file, also those inside macro calls.

use proc_macro2::{TokenStream, TokenTree};
use syn::ext::IdentExt;
use syn::parse::discouraged::Speculative;
use syn::parse::{ParseStream, Parser};
use syn::visit::{self, Visit};
use syn::{Ident, Item, ItemImpl, ItemMod, ItemUse, Token, Type, UseTree, Visibility};

/// What a file refers to.
#[derive(Default)]
pub struct Source {
    pub paths: Vec<Path>,
    /// The types that have an inherent `impl` here.
    pub impls: Vec<String>,
    /// The module being visited.
    module: Vec<String>,
    error: Option<syn::Error>,
}

/// A path from the crate's root.
pub struct Path {
    pub segments: Vec<String>,
    pub is_reexport: bool,
}

/// Reads the file of `module`.
pub fn parse(module: &[String], text: &str) -> syn::Result<Source> {
    let mut source = Source {
        module: module.to_vec(),
        ..Source::default()
    };
    source.visit_file(&syn::parse_file(text)?);
    source.error.take().map_or(Ok(source), Err)
}

impl Source {
    fn add(&mut self, names: Vec<String>, is_reexport: bool) {
        if !names.iter().any(|name| name == "crate" || name == "super") {
            return;
        }
        let mut segments = self.module.clone();
        for name in names {
            match name.as_str() {
                "crate" => segments.clear(),
                "super" => drop(segments.pop()),
                "self" => {}
                _ => segments.push(name),
            }
        }
        self.paths.push(Path {
            segments,
            is_reexport,
        });
    }

    /// A macro has a syntax of its own, so this picks out the items and paths among its tokens.
    fn scan(&mut self, input: ParseStream<'_>) -> syn::Result<()> {
        while !input.is_empty() {
            let ahead = input.fork();
            if let Ok(item @ (Item::Use(_) | Item::Mod(_) | Item::Impl(_))) = ahead.parse() {
                input.advance_to(&ahead);
                self.visit_item(&item);
            } else if input.peek(Token![pub]) {
                input.parse::<Visibility>()?;
            } else if input.peek(Token![crate]) || input.peek(Token![super]) {
                let mut names = vec![Ident::parse_any(input)?.to_string()];
                while input.parse::<Option<Token![::]>>()?.is_some() && input.peek(Ident::peek_any)
                {
                    names.push(Ident::parse_any(input)?.to_string());
                }
                self.add(names, false);
            } else if let TokenTree::Group(group) = input.parse()? {
                self.visit_token_stream(&group.stream());
            }
        }
        Ok(())
    }
}

impl Visit<'_> for Source {
    fn visit_item_mod(&mut self, item: &ItemMod) {
        self.module.push(item.ident.to_string());
        visit::visit_item_mod(self, item);
        self.module.pop();
    }

    fn visit_item_use(&mut self, item: &ItemUse) {
        for names in flatten(&item.tree) {
            self.add(names, !matches!(item.vis, Visibility::Inherited));
        }
    }

    fn visit_item_impl(&mut self, item: &ItemImpl) {
        if let (None, Type::Path(own)) = (&item.trait_, &*item.self_ty) {
            self.impls.extend(names(&own.path).pop());
        }
        visit::visit_item_impl(self, item);
    }

    fn visit_path(&mut self, path: &syn::Path) {
        self.add(names(path), false);
        visit::visit_path(self, path);
    }

    // `pub(in crate::a)` imports nothing.
    fn visit_visibility(&mut self, _: &Visibility) {}

    fn visit_token_stream(&mut self, tokens: &TokenStream) {
        let scan = |input: ParseStream<'_>| self.scan(input);
        if let Err(error) = scan.parse2(tokens.clone()) {
            self.error = Some(error);
        }
    }
}

fn names(path: &syn::Path) -> Vec<String> {
    let segments = path.segments.iter();
    segments.map(|segment| segment.ident.to_string()).collect()
}

fn flatten(tree: &UseTree) -> Vec<Vec<String>> {
    match tree {
        UseTree::Name(leaf) => vec![vec![leaf.ident.to_string()]],
        UseTree::Rename(leaf) => vec![vec![leaf.ident.to_string()]],
        UseTree::Glob(_) => vec![vec!["*".to_owned()]],
        UseTree::Group(group) => group.items.iter().flat_map(flatten).collect(),
        UseTree::Path(path) => {
            let prefixed = |rest| [vec![path.ident.to_string()], rest].concat();
            flatten(&path.tree).into_iter().map(prefixed).collect()
        }
    }
}
