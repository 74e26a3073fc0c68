//! Seeded event details of a given size. A repeated letter would compress to nothing, and so make storage look better than it is.

use std::fmt::Write as _;
use std::sync::LazyLock;

use crate::chance::TestRng;

const NAMES: [&str; 8] = ["Amara", "Bogdan", "Chiara", "Daniel", "Eszter", "Farid", "Greta", "Hiroshi"];
const FAMILIES: [&str; 8] = ["Okafor", "Lindqvist", "Moreau", "Tanaka", "Novak", "Silva", "Haddad", "Fischer"];
const CITIES: [&str; 8] = ["Lisbon", "Gdansk", "Utrecht", "Lyon", "Tampere", "Graz", "Bologna", "Leeds"];
const COLOURS: [&str; 8] = ["black", "white", "navy", "olive", "red", "grey", "sand", "teal"];
const GOODS: [(&str, &str); 8] = [
    ("wool sweater", "clothing"),
    ("running shoes", "sports"),
    ("desk lamp", "home"),
    ("water bottle", "outdoor"),
    ("USB-C cable", "electronics"),
    ("notebook", "office"),
    ("rain jacket", "clothing"),
    ("frying pan", "kitchen"),
];

fn pick<T: Copy>(rng: &mut TestRng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}

/// Returns a shop's order as a JSON object of `bytes` bytes, or of about 450 if that is more.
#[must_use]
pub fn order(seed: u64, bytes: usize) -> String {
    let rng = &mut TestRng::seeded(seed);
    let (name, family, city) = (pick(rng, &NAMES), pick(rng, &FAMILIES), pick(rng, &CITIES));
    let (id, customer, payment) = (hex::encode(rng.bytes(12)), rng.below(10_000_000), hex::encode(rng.bytes(8)));
    let (house, postcode, total) = (rng.below(200), 10_000 + rng.below(90_000), rng.below(100_000));
    let mut text = format!(
        r#"{{"orderId":"{id}","status":"placed","customer":{{"id":{customer},"name":"{name} {family}","email":"{name}.{family}@example.com"}},"shipping":{{"street":"Market Street {house}","city":"{city}","postcode":"{postcode}","method":"standard"}},"payment":{{"method":"card","reference":"{payment}","totalCents":{total},"currency":"EUR"}},"items":["#
    );
    let end = r#"],"note":""}"#.len();
    for line in 1.. {
        let ((good, category), colour) = (pick(rng, &GOODS), pick(rng, &COLOURS));
        let (sku, quantity, price) = (10_000 + rng.below(90_000), 1 + rng.below(4), 99 + 100 * rng.below(120));
        let item = format!(
            r#"{{"line":{line},"sku":"SKU-{sku}","name":"{colour} {good}","category":"{category}","quantity":{quantity},"priceCents":{price},"currency":"EUR","taxRate":0.21,"giftWrap":false}}"#
        );
        if line > 1 && text.len() + 1 + item.len() + end > bytes {
            break;
        }
        let _ = write!(text, "{}{item}", if line > 1 { "," } else { "" });
    }
    let note = "Please ring twice, and leave the parcel with a neighbour if nobody is at home. ".chars().cycle();
    let note: String = note.take(bytes.saturating_sub(text.len() + end)).collect();
    format!(r#"{text}],"note":"{note}"}}"#)
}

fn printable(seed: u64, bytes: usize) -> String {
    let (rng, alphabet) = (&mut TestRng::seeded(seed), Vec::from_iter(('#'..='~').filter(|it| *it != '\\')));
    (0..bytes).map(|_| pick(rng, &alphabet)).collect()
}

/// Returns a JSON object of `bytes` bytes whose only value is random printable text.
#[must_use]
pub fn random_text(seed: u64, bytes: usize) -> String {
    format!(r#"{{"text":"{}"}}"#, printable(seed, bytes.saturating_sub(r#"{"text":""}"#.len())))
}

/// Returns up to 1 MiB of text for a JSON string. It keeps four fifths of its size on disk.
#[must_use]
pub fn padding(bytes: usize) -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| printable(0, 1 << 20));
    if bytes == 0 { "" } else { &TEXT[..bytes] }
}
