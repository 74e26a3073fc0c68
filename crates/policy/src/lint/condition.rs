//! Finds unknown condition keys and values with leading or trailing whitespace.

use crate::catalog::{KEYS, keys_of_every_request};
use crate::json::Node;
use crate::key;
use crate::lint::spelling::distance;
use crate::lint::{Code, Linting, trimmed};
use crate::members::Members;
use crate::path::{Path, cut};

impl Linting<'_> {
    pub(super) fn conditions(&mut self, operators: &Members, path: &Path<'_>) {
        for (operator, keys) in operators {
            let Node::Object(keys) = keys else { continue };
            let path = path.field(operator);
            for (key, values) in keys {
                let path = path.field(key);
                self.value(key, &path);
                if trimmed(key).is_none()
                    && !key::is_of_every_request(key)
                    && !KEYS.iter().any(|own| own.eq_ignore_ascii_case(key))
                {
                    let message = match meant(key) {
                        Some(meant) => format!("unknown condition key `{}`; did you mean `{meant}`?", cut(key)),
                        None => {
                            format!("unknown condition key `{}`: it is treated as missing from every request", cut(key))
                        }
                    };
                    self.find(Code::KeyUnknown, path, key, message);
                }
                match values {
                    Node::Text(text) => self.value(text, &path),
                    Node::List(items) => items.iter().enumerate().for_each(|(at, item)| {
                        if let Node::Text(text) = item {
                            self.value(text, &path.item(at));
                        }
                    }),
                    _ => {}
                }
            }
        }
    }

    fn value(&mut self, text: &str, path: &Path<'_>) {
        if let Some(trimmed) = trimmed(text) {
            let message = format!(
                "`{}` has leading or trailing whitespace, which is not ignored; did you mean `{}`?",
                cut(text),
                cut(trimmed)
            );
            self.find(Code::Blank, path, text, message);
        }
    }
}

/// Suggests a known key with a similar name.
fn meant(key: &str) -> Option<&'static str> {
    let all = KEYS.iter().copied().chain(keys_of_every_request());
    let far = all.filter_map(|own| Some((distance(own, key, 1)?, own)));
    far.min_by_key(|(far, _)| *far).map(|(_, own)| own)
}
