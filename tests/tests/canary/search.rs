//! Searches all files in a folder for canaries, the random values that the test sent. Each canary is split into pieces,
//! and each piece is searched for in several encodings.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use bascule_tests::Outcome;
use bascule_tests::chance::TestRng;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};

/// Hex digits per piece. Short enough that a record split across two blocks still contains a whole piece.
const PIECE_DIGITS: usize = 32;
/// The search looks up each piece of a canary by its first bytes. This is the number of those bytes.
const HEAD_BYTES: usize = 8;

/// A random marker value for one field.
#[derive(Debug, Clone)]
pub struct Canary {
    /// The field that the canary is sent in.
    pub place: &'static str,
    /// The value, as lower-case hex digits.
    pub text: String,
}

impl Canary {
    /// Creates a canary from `bytes` random bytes.
    pub fn new(place: &'static str, bytes: usize, rng: &mut TestRng) -> Self {
        Self { place, text: hex::encode(rng.bytes(bytes)) }
    }
}

/// All search strings, indexed by their prefix.
pub struct Search {
    needles: HashMap<[u8; HEAD_BYTES], Vec<(Vec<u8>, &'static str)>>,
}

impl Search {
    /// Prepares a search for these canaries.
    pub fn new(canaries: &[Canary]) -> Self {
        let mut needles: HashMap<_, Vec<_>> = HashMap::new();
        for canary in canaries {
            for piece in canary.text.as_bytes().as_chunks::<PIECE_DIGITS>().0 {
                for spelling in encodings(piece) {
                    if let Some(head) = spelling.first_chunk::<HEAD_BYTES>() {
                        needles.entry(*head).or_default().push((spelling, canary.place));
                    }
                }
            }
        }
        Self { needles }
    }

    /// Adds the fields whose canaries occur in `bytes` to `found`.
    pub fn find(&self, bytes: &[u8], found: &mut BTreeSet<&'static str>) {
        for at in 0..bytes.len().saturating_sub(HEAD_BYTES - 1) {
            let rest = &bytes[at..];
            let Some(head) = rest.first_chunk::<HEAD_BYTES>() else { return };
            for (spelling, place) in self.needles.get(head).into_iter().flatten() {
                if rest.starts_with(spelling) {
                    found.insert(place);
                }
            }
        }
    }

    /// Searches the names and contents of all files below `folder`.
    pub fn below(&self, folder: &Path) -> Outcome<CanaryHits> {
        let mut report = CanaryHits::default();
        let mut open = vec![folder.to_owned()];
        while let Some(folder) = open.pop() {
            let entries = match fs::read_dir(&folder) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                entries => entries?,
            };
            for entry in entries {
                let path = entry?.path();
                if path.is_dir() {
                    open.push(path);
                    continue;
                }
                let bytes = match fs::read(&path) {
                    // A running daemon may delete files.
                    Err(error) if error.kind() == ErrorKind::NotFound => continue,
                    bytes => bytes?,
                };
                let mut places = BTreeSet::new();
                self.find(path.to_string_lossy().as_bytes(), &mut places);
                self.find(&bytes, &mut places);
                report.bytes += bytes.len() as u64;
                for place in places {
                    report.places.entry(place).or_default().push(path.clone());
                }
            }
        }
        Ok(report)
    }
}

/// What a search found.
#[derive(Debug, Default)]
pub struct CanaryHits {
    /// The files in which each field's canary was found.
    pub places: BTreeMap<&'static str, Vec<PathBuf>>,
    /// The number of bytes searched.
    pub bytes: u64,
}

/// Returns all encodings of a piece.
fn encodings(digits: &[u8]) -> Vec<Vec<u8>> {
    let upper = digits.to_ascii_uppercase();
    let mut all = vec![digits.to_vec(), upper.clone()];
    // A piece consists of hex digits, so decoding cannot fail.
    let bytes = hex::decode(digits).unwrap_or_default();
    for word in [digits, &upper] {
        all.push(hex::encode(word).into_bytes());
        all.push(hex::encode_upper(word).into_bytes());
        all.push(word.iter().flat_map(|byte| format!("\\u00{byte:02x}").into_bytes()).collect());
        all.push(word.iter().flat_map(|byte| format!("\\u00{byte:02X}").into_bytes()).collect());
        all.push(word.iter().flat_map(|byte| [*byte, 0]).collect());
        all.push(word.iter().flat_map(|byte| [0, *byte]).collect());
        all.extend(in_base64(word));
    }
    all.extend(in_base64(&bytes));
    all.push(bytes);
    all.sort();
    all.dedup();
    all
}

/// Returns the base64 forms to search for, one for each of the three byte alignments. Characters that depend on the
/// surrounding bytes are left out.
fn in_base64(word: &[u8]) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    for before in 0..3 {
        let padded = [&vec![0; before][..], word].concat();
        let whole = padded.len() / 3 * 4;
        // Omit the characters that depend on neighbouring bytes.
        let from = (before * 8).div_ceil(6);
        for text in [STANDARD_NO_PAD.encode(&padded), URL_SAFE_NO_PAD.encode(&padded)] {
            all.push(text.as_bytes()[from..whole].to_vec());
        }
    }
    all
}

#[test]
fn search_finds_every_encoding_at_any_offset_without_false_hits() {
    let mut rng = TestRng::seeded(7);
    let canaries = [Canary::new("here", 64, &mut rng), Canary::new("there", 32, &mut rng)];
    let search = Search::new(&canaries);
    let text = &canaries[0].text;
    let bytes = hex::decode(text).unwrap();
    let utf16 = |make: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(make).collect::<Vec<u8>>();
    let mut rows: Vec<(String, Vec<u8>)> = vec![
        ("raw".to_owned(), text.clone().into_bytes()),
        ("upper".to_owned(), text.to_uppercase().into_bytes()),
        ("decoded".to_owned(), bytes.clone()),
        ("hex of hex".to_owned(), hex::encode(text).into_bytes()),
        ("escaped".to_owned(), text.bytes().flat_map(|b| format!("\\u{b:04x}").into_bytes()).collect()),
        ("UTF-16LE".to_owned(), utf16(u16::to_le_bytes)),
        ("UTF-16BE".to_owned(), utf16(u16::to_be_bytes)),
        ("a quarter".to_owned(), text.as_bytes()[32..64].to_vec()),
    ];
    for (name, word) in [("text", text.as_bytes()), ("bytes", &bytes[..])] {
        for before in 0..4 {
            let around = [&b"abcd"[..before], word, b"behind"].concat();
            rows.push((format!("base64 of {name} after {before}"), STANDARD_NO_PAD.encode(&around).into_bytes()));
            rows.push((format!("url base64 of {name} after {before}"), URL_SAFE_NO_PAD.encode(&around).into_bytes()));
        }
    }
    for (name, spelt) in rows {
        for before in [0, 1, 7] {
            let mut found = BTreeSet::new();
            search.find(&[&vec![b'x'; before][..], &spelt, b"behind"].concat(), &mut found);
            assert_eq!(found, BTreeSet::from(["here"]), "{name} after {before}");
        }
    }
    let mut found = BTreeSet::new();
    let other = Canary::new("", 4_096, &mut rng);
    search.find(other.text.as_bytes(), &mut found);
    search.find(&text.as_bytes()[1..32], &mut found);
    assert!(found.is_empty(), "{found:?}");
}
