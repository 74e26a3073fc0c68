//! Keeps the written pages short enough to read.

use bascule_tests::Outcome;

use super::pages;

const MANUAL_LIMIT_WORDS: usize = 65_000;
const ROW_LIMIT_CHARS: usize = 500;

#[test]
fn the_written_pages_stay_short() -> Outcome {
    let mut pages = pages::written()?;
    pages.retain(|name, _| name.starts_with("docs/") || name == "README.md");
    let words: usize = pages.values().map(|page| page.split_whitespace().count()).sum();
    let mut problems = Vec::new();
    if words > MANUAL_LIMIT_WORDS {
        problems.push(format!(
            "the manual has {words} words, of at most {MANUAL_LIMIT_WORDS}: move details to the comment of their call, \
             flag, setting or limit, from which the reference is generated"
        ));
    }
    for (name, page) in &pages {
        // Readers do not see the addresses of links.
        let shown = |row: &str| row.split("](").map(|it| it.split_once(')').map_or(it, |it| it.1).len()).sum::<usize>();
        let long = page.lines().filter(|line| line.starts_with('|') && shown(line) > ROW_LIMIT_CHARS);
        problems.extend(long.map(|row| format!("{name}: a row has over {ROW_LIMIT_CHARS} characters: {row:.60}")));
    }
    pages::report(&problems, pages.len(), 50)
}

#[test]
fn only_the_upgrade_guide_and_the_internals_speak_of_feature_levels() -> Outcome {
    let pages = pages::written()?;
    let may = |name: &str| {
        ["docs/operate/upgrade.md", "docs/internals/", "CHANGELOG.md", "CONTRIBUTING.md"]
            .iter()
            .any(|it| name.starts_with(it))
    };
    let found = pages.iter().filter(|(name, page)| !may(name) && page.to_lowercase().contains("feature level"));
    pages::report(
        &found.map(|(name, _)| format!("{name}: move this to the upgrade guide")).collect::<Vec<_>>(),
        pages.len(),
        50,
    )
}
