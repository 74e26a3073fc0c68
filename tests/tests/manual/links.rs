//! Checks that each link in the manual, and each page mentioned in the code, points to an existing file and heading.

use std::fs;
use std::path::Path;

use bascule_tests::Outcome;

use super::pages::{self, root};

fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    text.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
}

pub fn resolves(page: &Path, link: &str) -> bool {
    let (file, fragment) = link.split_once('#').unwrap_or((link, ""));
    let path = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    if fragment.is_empty() {
        return path.exists();
    }
    let text = fs::read_to_string(path).unwrap_or_default();
    pages::prose(&text).flat_map(str::lines).any(|line| line.starts_with('#') && anchor(line) == fragment)
}

#[test]
fn every_link_works() -> Outcome {
    let (mut problems, mut checked) = (Vec::new(), 0);
    for (name, page) in pages::pages()? {
        let links = pages::prose(&page).flat_map(|text| text.split("](").skip(1));
        for link in links.filter_map(|rest| rest.split(')').next()).filter(|link| !link.contains("://")) {
            checked += 1;
            if !resolves(&root().join(&name), link) {
                problems.push(format!("{name}: broken link `{link}`"));
            }
        }
    }
    pages::report(&problems, checked, 50)
}

#[test]
fn every_page_that_the_code_names_exists() -> Outcome {
    let mut text = pages::product_code()?;
    for folder in ["deploy", "config", "proto"] {
        text.extend(pages::files(folder, "")?.into_values());
    }
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"/.#-_".contains(c));
    let links: Vec<&str> = words.filter(|word| word.starts_with("docs/")).map(|it| it.trim_end_matches('.')).collect();
    let broken = links.iter().filter(|link| !resolves(&root().join("README.md"), link));
    pages::report(&broken.map(|link| format!("`{link}` does not exist")).collect::<Vec<_>>(), links.len(), 10)
}

#[test]
fn the_contents_list_every_page() -> Outcome {
    let mut pages = pages::files("docs", ".md")?;
    let contents = pages.remove("docs/SUMMARY.md").unwrap_or_default();
    let missing = pages.keys().filter(|name| !contents.contains(&name.replacen("docs/", "(", 1)));
    pages::report(&missing.map(|name| format!("docs/SUMMARY.md lacks {name}")).collect::<Vec<_>>(), pages.len(), 20)
}

#[test]
fn broken_links_are_detected() {
    for (link, expected) in
        [("#install", true), ("#nowhere", false), ("docs/reference/api.md", true), ("docs/none.md", false)]
    {
        assert_eq!(resolves(&root().join("README.md"), link), expected, "{link}");
    }
}
