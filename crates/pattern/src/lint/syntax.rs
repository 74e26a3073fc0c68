//! Finds mistakes that only the pattern's text shows: repeated keys, and text after the pattern.

use std::collections::BTreeSet;

use crate::ast::Text;
use crate::json::{Reader, Token};
use crate::lint::{Code, Findings};
use crate::{explain, parse};

/// Adds the findings for the text of a valid pattern.
pub(super) fn check(text: &str, findings: &mut Findings) {
    let mut reader = Reader::new(text);
    // For each open object: the current key, and all keys so far.
    let mut objects: Vec<(Text, BTreeSet<Vec<u8>>)> = Vec::new();
    while let Ok(Some(token)) = reader.next() {
        match token {
            Token::ObjectStart => objects.push(Default::default()),
            Token::ObjectEnd => drop(objects.pop()),
            Token::Key(key) => {
                let Some((current, seen)) = objects.last_mut() else { continue };
                *current = key.as_slice().into();
                if !seen.insert(key) {
                    let keys = objects.iter().map(|(key, _)| key.clone()).enumerate();
                    let path = keys.filter(|(at, key)| &**key != parse::OR || at + 1 == objects.len());
                    repeated(&path.map(|(_, key)| key).collect::<Vec<_>>(), findings);
                }
            }
            _ => {}
        }
    }
    if text.get(reader.offset()..).is_some_and(|rest| !rest.trim().is_empty()) {
        let message =
            "the text after the pattern's closing `}` is ignored; remove it, or look for a `}` that comes too early";
        findings.add(Code::TextIgnored, &[], message);
    }
}

fn repeated(path: &[Text], findings: &mut Findings) {
    let name = explain::joined(path);
    if !findings.0.iter().any(|it| it.code == Code::FieldReplaced && it.path == name) {
        let message = "this key appears twice in one object: the matcher combines both values, but most JSON tools keep only \
            the last; merge them under one key";
        findings.add(Code::KeyRepeated, path, message);
    }
}
