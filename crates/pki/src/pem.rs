//! Reads PEM files into canonical form, so that the TLS library cannot skip a block silently.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use bascule_model::text::{self, BOM};
use zeroize::Zeroizing;

use crate::limits::PEM_FILE_MAX_BYTES;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
/// Line length of RFC 7468.
const LINE_CHARS: usize = 64;

/// Reads a PEM file and returns its blocks; see [`normalize`].
///
/// # Errors
/// The file cannot be read, is too large, or has a damaged block.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    let mut bytes = Zeroizing::new(Vec::new());
    File::open(path)?.take(PEM_FILE_MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > PEM_FILE_MAX_BYTES {
        return Err(invalid(format!("the file is larger than {PEM_FILE_MAX_BYTES} bytes")));
    }
    normalize(&bytes)
}

/// Returns the blocks of a PEM file. Ignores indentation, line endings, missing line breaks, and text between blocks in any encoding.
///
/// # Errors
/// Fails with `InvalidData` if a block is damaged. The error gives the line number but quotes nothing from the file.
pub fn normalize(bytes: &[u8]) -> io::Result<String> {
    let text = Zeroizing::new(text::decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned()));
    let at = |offset, problem: &str| invalid(format!("line {}: {problem}", text::position(&text, offset).0));
    let (mut blocks, mut offset) = (Zeroizing::new(String::with_capacity(2 * text.len())), 0);
    while offset < text.len() {
        let rest = text[offset..].trim_start_matches(|c: char| c.is_whitespace() || c == BOM);
        offset = text.len() - rest.len();
        if let Some(block) = rest.strip_prefix(BEGIN) {
            offset = text.len() - copy_block(block, &mut blocks).map_err(|problem| at(offset, problem))?.len();
            continue;
        }
        let line = rest.split(['\n', '\r']).next().unwrap_or(rest);
        if line.starts_with(END) {
            return Err(at(offset, "this PEM block has no intact BEGIN line; copy the whole block again"));
        }
        offset += line.len();
    }
    if blocks.is_empty() && matches!(bytes, [0x30, 0x81..=0x83, ..]) {
        let problem =
            "the file is binary (DER or PKCS#12), not PEM; convert it, for example with `openssl x509 -inform der`";
        return Err(invalid(problem.to_owned()));
    }
    Ok(std::mem::take(&mut blocks))
}

/// Splits PEM text in canonical form into its blocks.
#[must_use]
pub fn blocks(text: &str) -> Vec<&str> {
    let starts: Vec<usize> = text.match_indices(BEGIN).map(|(start, _)| start).chain([text.len()]).collect();
    starts.windows(2).map(|pair| &text[pair[0]..pair[1]]).collect()
}

/// Copies one block. `text` must start at the block's label. Returns the text after the block.
fn copy_block<'a>(text: &'a str, to: &mut String) -> Result<&'a str, &'static str> {
    const TRUNCATED: &str = "this PEM block has no matching END line; copy the whole block again";
    let (label, rest) = text.split_once(DASHES).ok_or(TRUNCATED)?;
    let end = format!("{END}{label}{DASHES}");
    let (body, rest) = rest.split_once(&end).filter(|(body, _)| !body.contains(BEGIN)).ok_or(TRUNCATED)?;
    if body.contains("Proc-Type:") {
        return Err("this private key is protected by a passphrase; remove it with `openssl pkey`");
    }
    to.extend([BEGIN, label, DASHES]);
    for (count, c) in body.chars().filter(|c| !c.is_whitespace()).enumerate() {
        if !c.is_ascii_alphanumeric() && !matches!(c, '+' | '/' | '=') {
            return Err("this PEM block contains a character that is not base64; copy the whole block again");
        }
        if count % LINE_CHARS == 0 {
            to.push('\n');
        }
        to.push(c);
    }
    to.extend(["\n", &end, "\n"]);
    Ok(rest)
}

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: &str = "-----BEGIN CERTIFICATE-----\nQUJD\n-----END CERTIFICATE-----\n";

    #[test]
    fn every_block_is_kept() {
        let two = BLOCK.repeat(2);
        let rows: [Vec<u8>; 8] = [
            BLOCK.trim().repeat(2).into(),
            format!("{BOM}{BLOCK}").repeat(2).into(),
            two.replace('\n', " \r\n  ").into(),
            two.replace('\n', "\r").into(),
            two.replace('\n', " ").into(),
            format!("# {}\n{two}", BLOCK.replace('\n', "\n# ")).into(),
            [b"name: B\xfcro\n", two.as_bytes()].concat(),
            format!("{BOM}{two}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ];
        for bytes in rows {
            assert_eq!(normalize(&bytes).unwrap(), two, "{bytes:?}");
        }
    }

    #[test]
    fn damaged_blocks_are_refused_with_their_line() {
        for (text, expected) in [
            (format!("{BLOCK}{}{BLOCK}", &BLOCK[..33]), "line 4: this PEM block has no matching END"),
            (format!("{BLOCK}{}", &BLOCK[1..]), "line 6: this PEM block has no intact BEGIN"),
            (BLOCK.replace("QUJD", "QU…"), "line 1: this PEM block contains a character"),
            (BLOCK.replace("QUJD", "Proc-Type: 4,ENCRYPTED"), "line 1: this private key is protected"),
        ] {
            let message = normalize(text.as_bytes()).unwrap_err().to_string();
            assert!(message.starts_with(expected), "{message}");
        }
        assert!(normalize(b"\x30\x82\x01").unwrap_err().to_string().contains("DER"));
    }
}
