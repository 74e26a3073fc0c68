//! Turns comments and help texts into Markdown.

/// Escapes what Markdown would read as a tag, link or emphasis. Code spans stay as they are.
pub fn text(plain: &str) -> String {
    let escape = |part: &str| part.replace('<', "&lt;").replace('*', "\\*").replace("](", "]\\(");
    // Rust's comments link to items with brackets.
    let plain = plain.replace("[`", "`").replace("`]", "`");
    let parts = plain.split('`').enumerate().map(|(at, part)| if at % 2 == 0 { escape(part) } else { part.to_owned() });
    parts.collect::<Vec<_>>().join("`")
}

/// A comment as one cell of a table.
pub fn cell(plain: &str) -> String {
    text(&plain.split_whitespace().collect::<Vec<_>>().join(" ")).replace('|', "\\|")
}

/// An item of a list, which can have several paragraphs.
pub fn item(head: &str, plain: &str) -> String {
    let separator = if plain.trim().is_empty() { "" } else { ": " };
    let body = text(plain.trim()).replace('\n', "\n  ").replace("\n  \n", "\n\n");
    format!("- {head}{separator}{body}\n")
}

/// Removes the space that follows the comment sign on each line.
pub fn comment<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    lines.map(|line| line.strip_prefix(' ').unwrap_or(line)).collect::<Vec<_>>().join("\n").trim().to_owned()
}

pub fn first_sentence(plain: &str) -> String {
    let line = cell(plain);
    line.split_once(". ").map_or(line.as_str(), |(first, _)| first).trim_end_matches('.').to_owned()
}

/// `api_destinations` becomes `API destinations`.
pub fn title(name: &str) -> String {
    const CAPITALS: [&str; 7] = ["api", "aws", "cli", "iam", "oidc", "otlp", "pki"];
    let word = |word: &str| if CAPITALS.contains(&word) { word.to_uppercase() } else { word.to_owned() };
    let mut title = name.split(['_', '-', ' ']).map(word).collect::<Vec<_>>().join(" ");
    if let Some(first) = title.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    title
}

#[test]
fn comments_stay_text() {
    for (plain, expected) in [
        ("a <b> `<b>`", "a &lt;b> `<b>`"),
        ("* and `*`", "\\* and `*`"),
        ("see [`Quotas`],\n  a | b", "see `Quotas`, a \\| b"),
        ("[a](b)", "[a]\\(b)"),
    ] {
        assert_eq!(cell(plain), expected);
    }
    assert_eq!(item("a", "one\ntwo\n\nthree"), "- a: one\n  two\n\n  three\n");
}
