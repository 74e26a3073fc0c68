//! Puts the pages of a session below a secret path, `/s/KEY`.
//!
//! Browsers send a cookie to every port of its host, so another web server there can learn it. It cannot learn the
//! console's URLs, and a session needs both.

use maud::Html;

use bascule_keyring::signature::constant_time_eq;
use bascule_model::connection::Secret;

const PREFIX: &str = "/s/";
const KEY_DIGITS: usize = 32;

/// Splits a request's path into the session's part, which can be empty, and the page.
pub(crate) fn split(path: &str) -> (&str, &str) {
    let Some(rest) = path.strip_prefix(PREFIX) else { return ("", path) };
    rest.find('/').map_or((path, "/"), |at| path.split_at(PREFIX.len() + at))
}

pub(crate) struct SessionPath(Secret);

impl SessionPath {
    pub(crate) fn new(random: &Secret) -> Self {
        Self(Secret::new(format!("{PREFIX}{:.KEY_DIGITS$}", random.reveal())))
    }

    /// Only for a path that a ticket has proved to be the session's.
    pub(crate) fn proved(path: &str) -> Self {
        Self(Secret::new(path.to_owned()))
    }

    pub(crate) fn is(&self, given: &str) -> bool {
        constant_time_eq(given.as_bytes(), self.0.reveal().as_bytes())
    }

    pub(crate) fn url(&self, page: &str) -> String {
        format!("{}{page}", self.0.reveal())
    }

    /// Moves a document's links and forms below the path. Users' text cannot match, because its quotes are escaped.
    pub(crate) fn apply(&self, document: Html) -> Html {
        Html::from_already_escaped(
            ["href", "action", "hx-post"].iter().fold(document.into_string(), |html, attribute| {
                html.replace(&format!(" {attribute}=\"/"), &format!(" {attribute}=\"{}", self.url("/")))
            }),
        )
    }
}

#[cfg(test)]
mod tests {
    use maud::html;

    use super::*;

    #[test]
    fn a_path_may_name_a_session() {
        for (path, expected) in [
            ("/schemas", ("", "/schemas")),
            ("/s/k/do/x", ("/s/k", "/do/x")),
            ("/s/k", ("/s/k", "/")),
            ("/s//", ("/s/", "/")),
        ] {
            assert_eq!(split(path), expected);
        }
    }

    #[test]
    fn only_the_consoles_own_urls_get_the_key() {
        let text = r#" href="/x"#;
        let page =
            |own| html! { a href=(own) { (text) } a href="https://example.com/" title=(text) {} form action=(own) {} };
        let path = SessionPath::new(&Secret::new("k".to_owned()));
        assert_eq!(path.apply(page("/bus")).into_string(), page("/s/k/bus").into_string());
    }
}
