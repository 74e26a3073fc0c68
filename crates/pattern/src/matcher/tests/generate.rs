//! Generates seeded random rules and events that are small enough to match often.

use std::fmt::Write;

/// A seeded random number generator.
pub struct PatternRng(pub u64);

impl PatternRng {
    pub fn roll(&mut self, sides: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((mixed ^ (mixed >> 31)) % sides as u64) as usize
    }

    pub fn one<'t>(&mut self, of: &[&'t str]) -> &'t str {
        of[self.roll(of.len())]
    }

    pub fn chance(&mut self, percent: usize) -> bool {
        self.roll(100) < percent
    }
}

const KEYS: &[&str] = &["a", "b", "c", "a.b", "key-of-eleven", "b.c", "\\u0061"];
const STRINGS: &[&str] = &[
    "",
    "x",
    "X",
    "xy",
    "xyz",
    "yz",
    "abcab",
    "ABCAB",
    "aab",
    "banana",
    "ß",
    "SS",
    "ss",
    "İ",
    "\\n",
    "\\u0078y",
    "\\ud800",
    "é",
    "10.0.0.1",
    "10.0.0.77",
    "010.0.0.1",
    "10.1.2.3",
    "::1",
    "0:0:0:0:0:0:0:1",
    "2001:db8::7",
    "true",
    "1",
    "abcdefghijklmnopqrst",
    "abcdefghijklmnopqrsu",
    "long-enough-to-be-cut-somewhere-in-between-of-it",
    "\\\\*",
    "a\\\"b",
];
const NUMBERS: &[&str] = &[
    "0",
    "-0.0",
    "1",
    "1.0",
    "10e-1",
    "2",
    "3",
    "-1",
    "0.1",
    "0.10",
    "0.1000000000000000055",
    "300",
    "3e2",
    "9007199254740993",
    "123456789012345678901",
    "-122.42916360922355",
    "1.5",
];

/// An event's text.
pub fn event(rng: &mut PatternRng) -> String {
    let mut out = String::new();
    object(rng, &mut out, 0);
    out
}

fn space(rng: &mut PatternRng, out: &mut String) {
    if rng.chance(5) {
        out.push_str(rng.one(&[" ", "\n", "\t\r "]));
    }
}

fn object(rng: &mut PatternRng, out: &mut String, depth: usize) {
    out.push('{');
    let repeats = rng.chance(4);
    let mut used: Vec<&str> = Vec::new();
    for _ in 0..rng.roll(5) {
        let key = rng.one(KEYS);
        // Repeated keys, including dotted ones with the same first segment, should be rare.
        let first = |key: &str| if key.starts_with("\\u") { 'a' } else { key.chars().next().unwrap_or(' ') };
        if !repeats && used.iter().any(|known| first(known) == first(key)) {
            continue;
        }
        if !used.is_empty() {
            out.push(',');
        }
        used.push(key);
        space(rng, out);
        let _ = write!(out, "\"{key}\"");
        space(rng, out);
        out.push(':');
        value(rng, out, depth + 1);
        space(rng, out);
    }
    out.push('}');
}

fn value(rng: &mut PatternRng, out: &mut String, depth: usize) {
    space(rng, out);
    match rng.roll(if depth > 4 { 7 } else { 12 }) {
        0..=3 => drop(write!(out, "\"{}\"", rng.one(STRINGS))),
        4 | 5 => out.push_str(rng.one(NUMBERS)),
        6 => out.push_str(rng.one(&["true", "false", "null"])),
        7 | 8 => object(rng, out, depth),
        _ => {
            out.push('[');
            for at in 0..rng.roll(4) {
                if at > 0 {
                    out.push(',');
                }
                // Objects in arrays exercise the same-element check.
                if rng.chance(60) && depth <= 4 { object(rng, out, depth) } else { value(rng, out, depth + 1) }
            }
            out.push(']');
        }
    }
}

/// Generates the text of a pattern, which may be invalid.
pub fn pattern(rng: &mut PatternRng) -> String {
    let mut out = String::new();
    fields(rng, &mut out, 0);
    out
}

fn fields(rng: &mut PatternRng, out: &mut String, depth: usize) {
    out.push('{');
    for at in 0..1 + rng.roll(2) + rng.roll(2) {
        if at > 0 {
            out.push(',');
        }
        if rng.chance(6) && depth < 2 {
            out.push_str("\"$or\":[");
            for at in 0..2 + rng.roll(2) {
                if at > 0 {
                    out.push(',');
                }
                fields(rng, out, depth + 1);
            }
            out.push(']');
            continue;
        }
        let _ = write!(out, "\"{}\":", rng.one(KEYS));
        if rng.chance(35) && depth < 3 {
            fields(rng, out, depth + 1);
        } else {
            matchers(rng, out);
        }
    }
    out.push('}');
}

fn matchers(rng: &mut PatternRng, out: &mut String) {
    out.push('[');
    let count = if rng.chance(3) { 12 } else { 1 + rng.roll(2) * rng.roll(4) };
    for at in 0..count {
        if at > 0 {
            out.push(',');
        }
        matcher(rng, out);
    }
    out.push(']');
}

fn affix(rng: &mut PatternRng) -> String {
    let whole = rng.one(STRINGS);
    let plain = whole.chars().all(|c| c.is_ascii_alphanumeric() || ".:-".contains(c));
    if !plain || whole.is_empty() {
        return rng.one(&["x", "X", "a", "10.", "é", "S", "long-enough"]).to_owned();
    }
    let (from, to) = (rng.roll(whole.len()), rng.roll(whole.len() + 1));
    if rng.chance(50) { whole[..to.max(1)].to_owned() } else { whole[from..].to_owned() }
}

fn wildcard(rng: &mut PatternRng) -> String {
    let pieces: Vec<String> =
        (0..1 + rng.roll(4)).map(|_| if rng.chance(30) { String::new() } else { affix(rng) }).collect();
    pieces.join("*").replace("**", "*")
}

fn range(rng: &mut PatternRng) -> String {
    let bounds = ["-122.42916360922355", "-1", "0", "0.1", "1", "1.5", "2", "3", "300"];
    let (low, high) = (rng.roll(bounds.len()), rng.roll(bounds.len()));
    let (above, below) = (rng.one(&[">", ">="]), rng.one(&["<", "<="]));
    match rng.roll(4) {
        0 => format!("\"=\",{}", rng.one(NUMBERS)),
        1 => format!("\"{above}\",{}", bounds[low]),
        2 => format!("\"{below}\",{}", bounds[high]),
        _ => format!("\"{above}\",{},\"{below}\",{}", bounds[low.min(high)], bounds[low.max(high)]),
    }
}

fn list(rng: &mut PatternRng, mut one: impl FnMut(&mut PatternRng) -> String) -> String {
    let count = if rng.chance(10) { 11 } else { 1 + rng.roll(3) };
    let all: Vec<String> = (0..count).map(|_| one(rng)).collect();
    format!("[{}]", all.join(","))
}

fn matcher(rng: &mut PatternRng, out: &mut String) {
    let text = match rng.roll(24) {
        0..=6 => format!("\"{}\"", rng.one(STRINGS)),
        7 | 8 => rng.one(NUMBERS).to_owned(),
        9 => rng.one(&["true", "false", "null"]).to_owned(),
        10 => format!("{{\"exists\":{}}}", rng.one(&["true", "false"])),
        11 => format!("{{\"prefix\":\"{}\"}}", affix(rng)),
        12 => format!("{{\"suffix\":\"{}\"}}", affix(rng)),
        13 => format!("{{\"equals-ignore-case\":\"{}\"}}", rng.one(STRINGS)),
        14 => format!("{{\"prefix\":{{\"equals-ignore-case\":\"{}\"}}}}", affix(rng)),
        15 => format!("{{\"suffix\":{{\"equals-ignore-case\":\"{}\"}}}}", affix(rng)),
        16 | 17 => format!("{{\"wildcard\":\"{}\"}}", wildcard(rng)),
        18 => format!("{{\"numeric\":[{}]}}", range(rng)),
        19 => {
            let block =
                rng.one(&["10.0.0.0/24", "10.0.0.1/32", "10.0.0.0/8", "0.0.0.0/0", "::/0", "::1/128", "2001:db8::/32"]);
            format!("{{\"cidr\":\"{block}\"}}")
        }
        20 => format!("{{\"anything-but\":{}}}", list(rng, |rng| format!("\"{}\"", rng.one(STRINGS)))),
        21 => format!("{{\"anything-but\":{}}}", list(rng, |rng| rng.one(NUMBERS).to_owned())),
        22 => {
            let operator = rng.one(&["prefix", "suffix", "equals-ignore-case"]);
            format!("{{\"anything-but\":{{\"{operator}\":{}}}}}", list(rng, |rng| format!("\"{}\"", affix(rng))))
        }
        _ => format!("{{\"anything-but\":{{\"wildcard\":\"{}\"}}}}", wildcard(rng)),
    };
    out.push_str(&text);
}
