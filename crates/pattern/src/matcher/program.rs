//! Encodes the clauses that a candidate must satisfy as one record.
//!
//! Rules with the same field share a clause and its verdict. In a large segment, however, most clauses belong to few
//! rules, and reaching one costs several cache misses. So a record can also hold a copy of a clause's bytecode.
//!
//! A record has the number of clauses, the position of the clause that the root lookup proves, and the clauses' numbers
//! in path order. One copy per clause follows: the length of the bytecode in one byte and, unless that is zero, the
//! path and the bytecode.

use crate::matcher::paths::PathId;

/// A clause's path and bytecode.
pub type ClauseCopy<'p> = (PathId, &'p [u8]);

/// A decoded record.
#[derive(Clone, Copy)]
pub struct Program<'p> {
    /// The position of the clause that the root lookup proves.
    pub known: u32,
    clauses: &'p [[u8; 4]],
    copies: &'p [u8],
}

impl<'p> Program<'p> {
    /// Appends a record. A copy must have 1 to 255 bytes of code.
    pub fn write(known: u32, clauses: &[(u32, Option<ClauseCopy<'_>>)], out: &mut Vec<u8>) {
        let words = [clauses.len() as u32, known].into_iter().chain(clauses.iter().map(|(clause, _)| *clause));
        out.extend(words.flat_map(u32::to_le_bytes));
        for (_, copy) in clauses {
            out.push(copy.map_or(0, |(_, code)| code.len() as u8));
            if let Some((path, code)) = copy {
                out.extend_from_slice(&path.to_le_bytes());
                out.extend_from_slice(code);
            }
        }
    }

    /// Decodes the record at the start of `bytes`.
    #[inline]
    pub fn read(bytes: &'p [u8]) -> Self {
        let (words, _) = bytes.as_chunks();
        let end = 2 + u32::from_le_bytes(words[0]) as usize;
        Self { known: u32::from_le_bytes(words[1]), clauses: &words[2..end], copies: &bytes[4 * end..] }
    }

    /// The number of clauses.
    pub fn len(self) -> usize {
        self.clauses.len()
    }

    /// The number of the clause at a position.
    pub fn clause(self, at: usize) -> u32 {
        u32::from_le_bytes(self.clauses[at])
    }

    /// Iterates over the clauses' numbers and copies.
    #[inline]
    pub fn clauses(self) -> impl Iterator<Item = (u32, Option<ClauseCopy<'p>>)> {
        let mut rest = self.copies;
        self.clauses.iter().map(move |clause| {
            let len = usize::from(rest[0]);
            rest = &rest[1..];
            let copy = rest.split_first_chunk().filter(|_| len > 0).map(|(path, behind)| {
                rest = &behind[len..];
                (u32::from_le_bytes(*path), &behind[..len])
            });
            (u32::from_le_bytes(*clause), copy)
        })
    }
}
