//! Finds unknown condition keys and values with leading or trailing whitespace.

use crate::catalog::{KEYS, keys_of_every_request};
use crate::json::JsonNode;
use crate::key;
use crate::lint::spelling::distance;
use crate::lint::{LintCode, Linter, trimmed};
use crate::members::ObjectMembers;
use crate::path::{DocumentPath, excerpt};

impl Linter<'_> {
    pub(super) fn conditions(&mut self, operators: &ObjectMembers, path: &DocumentPath<'_>) {
        for (operator, keys) in operators {
            let JsonNode::Object(keys) = keys else { continue };
            let path = path.field(operator);
            for (key, values) in keys {
                let path = path.field(key);
                self.value(key, &path);
                if trimmed(key).is_none()
                    && !key::is_builtin(key)
                    && !is_token_claim(key)
                    && !KEYS.iter().any(|own| own.eq_ignore_ascii_case(key))
                {
                    let message = match suggest_key(key) {
                        Some(meant) => format!("unknown condition key `{}`; did you mean `{meant}`?", excerpt(key)),
                        None => {
                            format!(
                                "unknown condition key `{}`: it is treated as missing from every request",
                                excerpt(key)
                            )
                        }
                    };
                    self.find(LintCode::KeyUnknown, path, key, message);
                }
                match values {
                    JsonNode::Text(text) => self.value(text, &path),
                    JsonNode::List(items) => items.iter().enumerate().for_each(|(at, item)| {
                        if let JsonNode::Text(text) = item {
                            self.value(text, &path.item(at));
                        }
                    }),
                    _ => {}
                }
            }
        }
    }

    fn value(&mut self, text: &str, path: &DocumentPath<'_>) {
        if let Some(trimmed) = trimmed(text) {
            let message = format!(
                "`{}` has leading or trailing whitespace, which is not ignored; did you mean `{}`?",
                excerpt(text),
                excerpt(trimmed)
            );
            self.find(LintCode::Blank, path, text, message);
        }
    }
}

/// Suggests a known key with a similar name.
fn suggest_key(key: &str) -> Option<&'static str> {
    let all = KEYS.iter().copied().chain(keys_of_every_request());
    let far = all.filter_map(|own| Some((distance(own, key, 1)?, own)));
    far.min_by_key(|(far, _)| *far).map(|(_, own)| own)
}

/// Whether the key is `PROVIDER:CLAIM`, which web identity requests have. The prefix of a service has no dot.
fn is_token_claim(key: &str) -> bool {
    let has_host = key.split_once(':').is_some_and(|(prefix, _)| prefix.contains('.') || prefix == "localhost");
    has_host || key.ends_with(":sub") || key.ends_with(":aud")
}
