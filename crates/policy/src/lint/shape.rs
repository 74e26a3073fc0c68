//! ARN formats, and a test for whether a policy pattern can match any ARN of a given format.

use crate::piece::TemplatePiece;

type Class = fn(char) -> bool;

/// One element of a format.
enum FormatElement {
    Is(char),
    /// One character of a class.
    Of(Class),
    /// Zero or more characters of a class.
    Many(Class),
}

/// A format such as `arn:PARTITION:sqs:REGION:ACCOUNT:QUEUE`, in which upper-case words are placeholders.
pub struct ArnFormat(Vec<FormatElement>);

impl ArnFormat {
    /// Parses a format. Unknown upper-case words are literal text.
    pub fn read(form: &str) -> Self {
        let mut steps = Vec::new();
        let mut rest = form;
        while let Some(letter) = rest.chars().next() {
            let end = rest.find(|letter: char| !letter.is_ascii_uppercase()).unwrap_or(rest.len());
            if word(&rest[..end], &mut steps) {
                rest = &rest[end..];
            } else {
                steps.push(FormatElement::Is(letter));
                rest = &rest[letter.len_utf8()..];
            }
        }
        Self(steps)
    }

    /// Returns whether the pattern matches some string of this format. A variable counts as `*`.
    pub fn intersects(&self, pattern: &[TemplatePiece]) -> bool {
        let pattern = symbols(pattern);
        // Track the format positions reachable after each pattern symbol. Both only advance, so each pair is visited
        // once.
        let mut next = vec![false; self.0.len() + 1];
        next[0] = true;
        for symbol in &pattern {
            // Most formats differ from the pattern within its first few symbols.
            if !next.contains(&true) {
                return false;
            }
            let mut now = std::mem::replace(&mut next, vec![false; self.0.len() + 1]);
            for at in 0..=self.0.len() {
                if !now[at] {
                    continue;
                }
                if matches!(symbol, Symbol::Many) {
                    next[at] = true;
                }
                let Some(step) = self.0.get(at) else { continue };
                if matches!(step, FormatElement::Many(_)) {
                    now[at + 1] = true;
                }
                if symbol.fits(step) {
                    match (symbol, step) {
                        (Symbol::Many, FormatElement::Many(_)) => {}
                        (Symbol::Many, _) => now[at + 1] = true,
                        (_, FormatElement::Many(_)) => next[at] = true,
                        _ => next[at + 1] = true,
                    }
                }
            }
        }
        // The rest of the format must be able to match an empty string.
        (0..=self.0.len()).any(|at| next[at] && self.0[at..].iter().all(|step| matches!(step, FormatElement::Many(_))))
    }
}

enum Symbol {
    Is(char),
    One,
    Many,
}

impl Symbol {
    fn fits(&self, step: &FormatElement) -> bool {
        match (self, step) {
            (Self::Is(own), FormatElement::Is(letter)) => own == letter,
            (Self::Is(own), FormatElement::Of(class) | FormatElement::Many(class)) => class(*own),
            (Self::One | Self::Many, _) => true,
        }
    }
}

fn symbols(pattern: &[TemplatePiece]) -> Vec<Symbol> {
    let mut symbols = Vec::new();
    for piece in pattern {
        match piece {
            TemplatePiece::Text(text) => symbols.extend(text.chars().map(Symbol::Is)),
            TemplatePiece::One => symbols.push(Symbol::One),
            TemplatePiece::Many | TemplatePiece::Variable(_) => symbols.push(Symbol::Many),
        }
    }
    symbols
}

/// Appends the elements for a placeholder. Returns `false` if `word` is not a placeholder.
fn word(word: &str, steps: &mut Vec<FormatElement>) -> bool {
    let mut some = |class: Class| steps.extend([FormatElement::Of(class), FormatElement::Many(class)]);
    match word {
        "PARTITION" => steps.extend([
            FormatElement::Is('a'),
            FormatElement::Is('w'),
            FormatElement::Is('s'),
            FormatElement::Many(is_word),
        ]),
        "REGION" => {
            some(|letter| letter.is_ascii_lowercase());
            steps.push(FormatElement::Is('-'));
            steps.extend([
                FormatElement::Of(|letter| letter.is_ascii_lowercase()),
                FormatElement::Many(|letter| letter.is_ascii_lowercase()),
            ]);
            steps.extend([FormatElement::Is('-'), FormatElement::Of(is_word), FormatElement::Many(is_word)]);
        }
        "ACCOUNT" => steps.extend((0..12).map(|_| FormatElement::Of(|letter| letter.is_ascii_digit()))),
        // Listing rules is authorized against `rule/BUS/*` with a literal `*`.
        "NAME" => some(|letter| is_word(letter) || matches!(letter, '.' | '*')),
        "QUEUE" | "ID" => some(is_word),
        "PATH" => some(|letter| letter.is_ascii_graphic() && !matches!(letter, '*' | '?' | '$' | ':')),
        "TEXT" => some(|letter| !letter.is_whitespace() && !letter.is_control()),
        "ANY" => steps.push(FormatElement::Many(|_| true)),
        _ => return false,
    }
    true
}

fn is_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kind::LanguageVersion;
    use crate::template::{PolicyTemplate, Wildcards};

    #[test]
    fn patterns_intersect_the_arn_formats_they_can_match() {
        let bus = "arn:PARTITION:events:REGION:ACCOUNT:event-bus/NAME";
        for (pattern, form, expected) in [
            ("arn:aws:events:us-east-1:000000000000:event-bus/shop", bus, true),
            ("arn:aws:events:us-east-1:000000000000:event-bus/shop ", bus, false),
            ("arn:aws:events:us-east-1:000000000000:event-bus/", bus, false),
            ("arn:aws:events:us-east-1:000000000000:event-bus/*", bus, true),
            ("arn:aws:events:us-east-1:000000000000:event-bus/?", bus, true),
            ("arn:aws:events:us-east-1:000000000000:event-bus*", bus, true),
            ("arn:aws:events:us-east-1:000000000000:event-bus", bus, false),
            ("arn:aws:events:us-east-1:00000000000?:event-bus/a", bus, true),
            ("arn:aws:events:us-east-1:0000000000000:event-bus/a", bus, false),
            ("arn:aws:events:us-east-1:*a*:event-bus/a", bus, false),
            ("arn:*:events:*:*:event-bus/*", bus, true),
            ("arn:*:*:*:*:*", bus, true),
            ("*", bus, true),
            ("*/shop", bus, true),
            ("*/shop/x", bus, false),
            ("arn:aws:events:us-east-1:000000000000:event-bus/${aws:PrincipalTag/team}-x", bus, true),
            ("arn:aws:events:us-east-1:000000000000:event-bus/${aws:PrincipalTag/team} x", bus, false),
            ("arn:aws:events:useast1:000000000000:event-bus/a", bus, false),
            ("arn:aws:events:us-*:000000000000:event-bus/a", bus, true),
            ("arn:gcp:events:us-east-1:000000000000:event-bus/a", bus, false),
            ("", "ANY", true),
            ("abc", "ANY", true),
            ("", "NAME", false),
            ("", "", true),
            ("*", "", true),
            ("?", "", false),
            ("a*b*c", "aNAMEc", true),
            ("a*?c", "ac", false),
        ] {
            let template = PolicyTemplate::read(pattern, LanguageVersion::V2012, Wildcards::Active).unwrap();
            assert_eq!(ArnFormat::read(form).intersects(template.pieces()), expected, "{pattern} {form}");
        }
    }
}
