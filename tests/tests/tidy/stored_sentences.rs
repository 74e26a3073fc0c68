//! Checks that apply stores no new sentence and rewords no old one. Replicas of all builds must store the same bytes.

use std::collections::BTreeSet;

use proc_macro2::{TokenStream, TokenTree};
use syn::visit::{self, Visit};

use super::paths::TestOnly;
use super::project::{self, Finding, Source};

const LIST: &str = "tests/fixtures/stored-sentences.txt";
/// The code that applies commands.
const APPLY: [&str; 2] = ["crates/statemachine/src/control/", "crates/statemachine/src/codec/control"];
/// The texts of codes, which are not stored.
const CODES: &str = "crates/statemachine/src/control/refusal_code.rs";
/// Apply stores some of this crate's validation errors. Most of its texts are never stored, so it may add others.
const MODEL: &str = "crates/model/src/";

/// Collects the string literals with a space, and their lines. Skips attributes, `Debug` output and test modules.
#[derive(Default)]
struct Sentences(Vec<(String, usize)>);

impl Sentences {
    fn in_tokens(&mut self, tokens: TokenStream) {
        for token in tokens {
            match token {
                TokenTree::Group(group) => self.in_tokens(group.stream()),
                TokenTree::Literal(literal) => self.visit_lit(&syn::Lit::new(literal)),
                _ => {}
            }
        }
    }
}

impl Visit<'_> for Sentences {
    fn visit_lit_str(&mut self, text: &syn::LitStr) {
        if text.value().contains(' ') {
            self.0.push((text.value(), text.span().start().line));
        }
    }

    fn visit_macro(&mut self, call: &syn::Macro) {
        self.in_tokens(call.tokens.clone());
    }

    fn visit_attribute(&mut self, _: &syn::Attribute) {}

    fn visit_item_impl(&mut self, block: &syn::ItemImpl) {
        let name = block.trait_.as_ref().and_then(|(path, _)| path.segments.last());
        if name.is_none_or(|name| name.ident != "Debug") {
            visit::visit_item_impl(self, block);
        }
    }

    fn visit_item_mod(&mut self, module: &syn::ItemMod) {
        if module.ident != "tests" {
            visit::visit_item_mod(self, module);
        }
    }
}

/// `list` has a sentence in quotes on each line, and comments.
fn findings(sources: &[Source], list: &str) -> Vec<Finding> {
    let released =
        (1..).zip(list.lines()).filter_map(|(at, line)| Some((line.strip_prefix('"')?.strip_suffix('"')?, at)));
    let released: Vec<(&str, usize)> = released.collect();
    let (tests, mut present, mut found) = (TestOnly::of(sources), BTreeSet::new(), Vec::new());
    for Source { path, text } in sources.iter().filter(|source| source.path != CODES && !tests.has(&source.path)) {
        let applies = APPLY.iter().any(|start| path.starts_with(start));
        if !applies && !path.starts_with(MODEL) {
            continue;
        }
        let mut sentences = Sentences::default();
        sentences.visit_file(&syn::parse_file(text).expect("the file parses"));
        for (sentence, line) in sentences.0 {
            if applies && !released.iter().any(|(old, _)| *old == sentence) {
                let text = format!("{sentence:?} could be stored: add a code to {CODES}, and use `ctx.reason`");
                found.push(Finding::new(path, line, text));
            }
            present.insert(sentence);
        }
    }
    for (sentence, line) in released.into_iter().filter(|(sentence, _)| !present.contains(*sentence)) {
        let text =
            format!("released builds store {sentence:?}: keep it, and reword it in ingress/src/stored_reasons.rs");
        found.push(Finding::new(LIST, line, text));
    }
    found
}

#[test]
fn apply_stores_only_released_sentences() {
    let list = std::fs::read_to_string(project::root().join(LIST)).expect("the list is there");
    project::assert_no_findings(&findings(&project::rust(), &list));
}

#[test]
fn new_and_reworded_sentences_are_found() {
    let (apply, model) = (format!("{}a.rs", APPLY[0]), format!("{MODEL}a.rs"));
    for (path, code, expected) in [
        (&apply, r#"/** A comment. */ fn f() { g("Field", "is old"); } mod tests { const A: &str = "a b"; }"#, 0),
        (&apply, r#"fn f() { g("is old", "is new"); }"#, 1),
        (&apply, r#"fn f() { g("is old", format!("{}", h("is new"))); }"#, 1),
        (&apply, r#"fn f() { g("was old"); }"#, 2),
        (&model, r#"fn f() { g("is old", "is new"); }"#, 0),
        (&model, r#"fn f() { g("was old"); }"#, 1),
    ] {
        assert_eq!(findings(&[Source::new(path, code)], "# A comment.\n\"is old\"\n").len(), expected, "{code}");
    }
}
