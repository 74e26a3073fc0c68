//! Reads the pages and the source files, and extracts code from Markdown.

use std::collections::BTreeMap;
use std::fs;

use anyhow::ensure;
use bascule_tests::Outcome;
pub use bascule_tests::repository::root;

/// File contents by path from the repository's root.
pub type Files = BTreeMap<String, String>;

/// Reads the text files below `folder` whose names end with `suffix`.
pub fn files(folder: &str, suffix: &str) -> Outcome<Files> {
    let mut found = Files::new();
    for entry in fs::read_dir(root().join(folder))? {
        let entry = entry?;
        let path = format!("{folder}/{}", entry.file_name().display());
        if entry.file_type()?.is_dir() {
            found.append(&mut files(&path, suffix)?);
        } else if path.ends_with(suffix) {
            found.insert(path, fs::read_to_string(entry.path())?);
        }
    }
    Ok(found)
}

pub fn pages() -> Outcome<Files> {
    let mut pages = files("docs", ".md")?;
    for name in ["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"] {
        pages.insert(name.to_owned(), fs::read_to_string(root().join(name))?);
    }
    Ok(pages)
}

/// The pages that are not generated.
pub fn written() -> Outcome<Files> {
    Ok(pages()?.into_iter().filter(|(path, page)| !super::reference::is_generated(path, page)).collect())
}

/// The source of all crates without their tests.
pub fn product_files() -> Outcome<Files> {
    let mut sources = files("crates", ".rs")?;
    sources.retain(|path, _| !path.contains("/tests"));
    for text in sources.values_mut() {
        text.truncate(text.find("#[cfg(test)]\nmod tests {").unwrap_or(text.len()));
    }
    Ok(sources)
}

/// The same as one text, with continued string literals joined.
pub fn product_code() -> Outcome<String> {
    Ok(product_files()?.values().flat_map(|text| text.split("\\\n")).map(str::trim_start).collect())
}

/// The fenced code blocks in `language`.
pub fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let fenced = page.split("```").skip(1).step_by(2);
    fenced.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n')).collect()
}

/// The parts of a page outside fenced code blocks.
pub fn prose(page: &str) -> impl Iterator<Item = &str> {
    page.split("```").step_by(2)
}

pub fn inline_code(page: &str) -> impl Iterator<Item = &str> {
    prose(page).flat_map(|text| text.split('`').skip(1).step_by(2))
}

/// Fails if there are problems, listing them all. Also fails if very few items were checked, which means that the
/// extraction is broken.
pub fn report(problems: &[String], checked: usize, at_least: usize) -> Outcome {
    ensure!(problems.is_empty(), "\n{}", problems.join("\n"));
    ensure!(checked >= at_least, "only {checked} items were found to check");
    Ok(())
}
