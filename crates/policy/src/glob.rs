//! Wildcard matching. Each segment between two `*` is matched at its earliest position, so no backtracking is needed.
//! The work is at most the pattern length times the value length. Every step is metered, and a result is valid only if
//! the budget is not exhausted.

use crate::meter::MeteredRequest;
use crate::piece::{Case, TemplatePiece};

/// Bytes compared per metered step.
const COMPARED_BYTES: usize = 16;
/// Bytes searched per metered step.
const SEARCHED_BYTES: usize = 2;

/// Returns whether `value` matches `pieces`. `texts` are the variable values by index, and are matched literally.
pub fn is_match(
    pieces: &[TemplatePiece],
    texts: &[&str],
    value: &str,
    case: Case,
    meter: &MeteredRequest<'_, '_>,
) -> bool {
    let matcher = GlobMatcher { texts, value, case, meter };
    let mut segments = pieces.split(|piece| *piece == TemplatePiece::Many);
    let Some(mut at) = segments.next().and_then(|first| matcher.end_of(first, 0)) else { return false };
    let Some(mut segment) = segments.next() else { return at == value.len() };
    for next in segments {
        match matcher.first_end_of(segment, at) {
            Some(end) => at = end,
            None => return false,
        }
        segment = next;
    }
    matcher.ends_with(segment, at)
}

struct GlobMatcher<'t> {
    texts: &'t [&'t str],
    value: &'t str,
    case: Case,
    meter: &'t MeteredRequest<'t, 't>,
}

impl<'t> GlobMatcher<'t> {
    fn text<'p: 't>(&self, piece: &'p TemplatePiece) -> Option<&'t str> {
        match piece {
            TemplatePiece::Text(text) => Some(text),
            TemplatePiece::Variable(at) => self.texts.get(*at).copied(),
            TemplatePiece::One | TemplatePiece::Many => None,
        }
    }

    /// Matches a segment at `from`, which must be a character boundary, and returns its end offset.
    fn end_of<'p: 't>(&self, segment: &'p [TemplatePiece], from: usize) -> Option<usize> {
        let (mut at, mut tried) = (from, 1_usize);
        let mut pieces = segment.iter();
        let fits = pieces.all(|piece| {
            tried += 1;
            let rest = &self.value[at..];
            let width = match self.text(piece) {
                Some(text) => {
                    tried += text.len().min(rest.len()) / COMPARED_BYTES;
                    self.prefix(rest, text)
                }
                None => rest.chars().next().map(char::len_utf8),
            };
            at += width.unwrap_or_default();
            width.is_some()
        });
        self.meter.charge(tried);
        fits.then_some(at)
    }

    fn prefix(&self, rest: &str, text: &str) -> Option<usize> {
        let same = match self.case {
            Case::Sensitive => rest.starts_with(text),
            Case::Ignored => rest.get(..text.len()).is_some_and(|start| start.eq_ignore_ascii_case(text)),
        };
        same.then_some(text.len())
    }

    fn first_end_of<'p: 't>(&self, segment: &'p [TemplatePiece], from: usize) -> Option<usize> {
        let mut at = from;
        let least: usize = segment.iter().map(|piece| self.text(piece).map_or(1, str::len)).sum();
        self.meter.charge(segment.len());
        while self.value.len() - at >= least && !self.meter.is_exhausted() {
            if self.case == Case::Sensitive
                && let Some(text) = segment.first().and_then(|piece| self.text(piece))
            {
                let ahead = self.value[at..].find(text);
                self.meter.charge(ahead.unwrap_or(self.value.len() - at) / SEARCHED_BYTES);
                at += ahead?;
            }
            if let Some(end) = self.end_of(segment, at) {
                return Some(end);
            }
            at += self.value[at..].chars().next()?.len_utf8();
        }
        None
    }

    /// Matches a segment against the end of the value. A segment has a fixed character count, so there is only one
    /// candidate position.
    fn ends_with<'p: 't>(&self, segment: &'p [TemplatePiece], from: usize) -> bool {
        let count: usize = segment.iter().map(|piece| self.text(piece).map_or(1, |text| text.chars().count())).sum();
        self.meter.charge(segment.len() + count);
        let rest = &self.value[from..];
        let start = match count.checked_sub(1) {
            None => return true,
            Some(before) => rest.char_indices().nth_back(before).map(|(at, _)| from + at),
        };
        start.and_then(|start| self.end_of(segment, start)) == Some(self.value.len())
    }
}
