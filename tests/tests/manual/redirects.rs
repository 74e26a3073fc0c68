//! Checks the site's redirects, and that every page that a release cites still leads to its text.

use std::collections::BTreeMap;
use std::fs;

use anyhow::Context as _;
use bascule_tests::Outcome;

use super::links::resolves;
use super::pages::{self, root};

const BOOK: &str = "scripts/site/book.toml";

/// The new link of each old page. Both start at the repository's root, as the links in messages do.
type Redirects = BTreeMap<String, String>;

/// Reads the redirects from mdBook's settings. There, a destination is relative to the old page.
fn parse(settings: &str) -> Outcome<Redirects> {
    let book: toml::Value = toml::from_str(settings)?;
    let table = book.get("output").and_then(|output| output.get("html")?.get("redirect")?.as_table());
    let mut redirects = Redirects::new();
    for (old, new) in table.context("the site has no redirects")? {
        let up = "../".repeat(old.matches('/').count().saturating_sub(1));
        let path = new.as_str().and_then(|new| new.strip_prefix(up.as_str()));
        let path =
            path.with_context(|| format!("the destination of `{old}` must be a text that starts with `{up}`"))?;
        redirects.insert(format!("docs{old}").replace(".html", ".md"), format!("docs/{path}").replace(".html", ".md"));
    }
    Ok(redirects)
}

/// Where a browser ends up. The link's anchor wins over that of the redirect.
fn follow(redirects: &Redirects, link: &str) -> String {
    let (page, anchor) = link.split_once('#').unwrap_or((link, ""));
    match redirects.get(page) {
        None => link.to_owned(),
        Some(new) if anchor.is_empty() => new.clone(),
        Some(new) => format!("{}#{anchor}", new.split('#').next().unwrap_or_default()),
    }
}

fn exists(link: &str) -> bool {
    resolves(&root().join("README.md"), link)
}

#[test]
fn every_redirect_leads_to_a_page_and_hides_none() -> Outcome {
    let redirects = parse(&fs::read_to_string(root().join(BOOK))?)?;
    let mut problems = Vec::new();
    for (old, new) in &redirects {
        if exists(old) {
            problems.push(format!("{BOOK}: `{old}` is a page, so it cannot be a redirect too"));
        }
        if !exists(new) {
            problems.push(format!("{BOOK}: `{old}` leads to `{new}`, which does not exist"));
        }
    }
    pages::report(&problems, redirects.len(), 18)
}

#[test]
fn every_page_that_a_release_cites_can_be_reached() -> Outcome {
    let redirects = parse(&fs::read_to_string(root().join(BOOK))?)?;
    let list = fs::read_to_string(root().join("tests/fixtures/cited-pages.txt"))?;
    let cited: Vec<&str> = list.lines().filter(|line| !line.starts_with('#')).collect();
    let lost = cited.iter().filter(|link| !exists(&follow(&redirects, link)));
    let advice =
        lost.map(|link| format!("a release cites `{link}`: keep its heading, and redirect its page in {BOOK}"));
    pages::report(&advice.collect::<Vec<_>>(), cited.len(), 50)
}

#[test]
fn redirects_keep_anchors() -> Outcome {
    let redirects = parse("[output.html.redirect]\n'/a.html' = 'b/a.html'\n'/c/d.html' = '../e.html#d'")?;
    for (link, expected) in [
        ("docs/a.md", "docs/b/a.md"),
        ("docs/a.md#f", "docs/b/a.md#f"),
        ("docs/c/d.md", "docs/e.md#d"),
        ("docs/c/d.md#f", "docs/e.md#f"),
        ("docs/e.md#f", "docs/e.md#f"),
    ] {
        assert_eq!(follow(&redirects, link), expected);
    }
    assert!(parse("[output.html.redirect]\n'/c/d.html' = 'e.html'").is_err());
    Ok(())
}
