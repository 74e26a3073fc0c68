//! Scans an event for the values that rules test. Irrelevant objects and arrays are skipped by matching their brackets.

use crate::matcher::block::BLOCK_BYTES;
use crate::matcher::leaves::{LeafKind, Leaves};
use crate::matcher::marks::Outlines;
use crate::matcher::paths::{KeyMatch, OUTSIDE, PathId, PathKey, Paths};
use crate::matcher::text::{self, MalformedJson};

/// An open object or array that contains paths used by rules.
#[derive(Debug, Clone, Copy)]
struct ScanFrame {
    node: PathId,
    element: u32,
    /// Its sequence number among the event's objects and arrays.
    number: u32,
    /// For an array: the index of the next element.
    index: u32,
    is_object: bool,
}

/// Scan buffers, reused between events.
#[derive(Debug, Clone, Default)]
pub struct Stack {
    /// The open containers, except the innermost.
    open: Vec<ScanFrame>,
    key: Vec<u8>,
}

/// The state of one scan.
pub struct Scan<'s, 't> {
    paths: &'s Paths,
    leaves: &'s mut Leaves,
    stack: &'s mut Stack,
    source: Outlines<'s>,
    text: &'t [u8],
    /// The innermost object or array.
    top: ScanFrame,
    /// The current block. `rest` masks its bytes after the last consumed mark.
    block: usize,
    rest: u64,
}

/// The position at which a scan continues.
enum ScanPosition {
    /// At a key or an element.
    At(usize),
    End,
}

impl<'s, 't> Scan<'s, 't> {
    /// Creates a scan. Positions are relative to the start of `text`.
    pub fn new(
        paths: &'s Paths,
        leaves: &'s mut Leaves,
        stack: &'s mut Stack,
        source: Outlines<'s>,
        text: &'t [u8],
    ) -> Self {
        stack.open.clear();
        let top = ScanFrame { node: OUTSIDE, element: 0, number: 0, index: 0, is_object: true };
        Self { paths, leaves, stack, source, text, top, block: 0, rest: !0 }
    }

    /// Scans the top-level JSON object and collects the values that rules test. `node` is the object's path within the
    /// event. Text after the object is ignored.
    #[inline(always)]
    pub fn object(self, node: PathId) -> Result<(), MalformedJson> {
        if node == OUTSIDE || !self.paths.has_children(node) {
            return Ok(());
        }
        // Moving the state into a local lets the compiler keep it in registers.
        let mut scan = self;
        let begin = scan.mark()?;
        if scan.text[begin] != b'{' {
            return Err(MalformedJson);
        }
        let mut next = scan.open(begin, node, 0)?;
        while let ScanPosition::At(at) = next {
            if scan.is_done(at) {
                break;
            }
            next = if scan.top.is_object { scan.seek()? } else { scan.element(at)? };
        }
        Ok(())
    }

    /// Whether the text from `at` on has no value that rules test. Outside arrays, only a key leads to one.
    #[inline(always)]
    fn is_done(&self, at: usize) -> bool {
        at >= self.source.keys_end && self.top.is_object && self.top.element == 0
    }

    /// Consumes the next bracket, colon or comma and returns its position.
    #[inline(always)]
    fn mark(&mut self) -> Result<usize, MalformedJson> {
        loop {
            let rest = self.rest;
            let block = self.source.outline(self.block)?;
            let left = (block.open | block.close | block.between) & rest;
            if left != 0 {
                return Ok(self.take(left));
            }
            self.next_block();
        }
    }

    #[inline(always)]
    fn next_block(&mut self) {
        self.block += 1;
        self.rest = !0;
    }

    /// Advances past the first of `marks` and returns its position.
    #[inline(always)]
    fn take(&mut self, marks: u64) -> usize {
        self.rest = !(marks ^ (marks - 1));
        self.block * BLOCK_BYTES + marks.trailing_zeros() as usize
    }

    /// Skips to the closing bracket of the innermost container.
    #[inline(always)]
    fn skip_container(&mut self) -> Result<(), MalformedJson> {
        let mut depth = 1;
        loop {
            let rest = self.rest;
            let block = self.source.outline(self.block)?;
            let (open, close) = (block.open & rest, block.close & rest);
            if close.count_ones() >= depth {
                let (mut left, mut closed) = (close, 0);
                while left != 0 {
                    closed += 1;
                    if depth + (open & (left ^ (left - 1))).count_ones() == closed {
                        self.take(left);
                        return Ok(());
                    }
                    left &= left - 1;
                }
            }
            depth = depth + open.count_ones() - close.count_ones();
            self.next_block();
        }
    }

    /// Returns the first non-whitespace byte at or after `at`, with its position.
    #[inline(always)]
    fn skip_whitespace(&self, mut at: usize) -> Result<(usize, u8), MalformedJson> {
        loop {
            match self.text.get(at) {
                None => return Err(MalformedJson),
                Some(b' ' | b'\t' | b'\n' | b'\r') => at += 1,
                Some(byte) => return Ok((at, *byte)),
            }
        }
    }

    /// Returns the bytes `from..to` without trailing whitespace.
    #[inline(always)]
    fn upto(&self, from: usize, to: usize) -> &'t [u8] {
        let mut found = self.text.get(from..to).unwrap_or_default();
        while let [rest @ .., b' ' | b'\t' | b'\n' | b'\r'] = found {
            found = rest;
        }
        found
    }

    /// Enters the object or array whose opening bracket was just consumed.
    #[inline(always)]
    fn open(&mut self, at: usize, node: PathId, element: u32) -> Result<ScanPosition, MalformedJson> {
        let is_object = self.text[at] == b'{';
        let number = self.leaves.container();
        // The bottom of the stack is a sentinel.
        self.stack.open.push(self.top);
        self.top = ScanFrame { node, element, number, index: 0, is_object };
        let (at, byte) = self.skip_whitespace(at + 1)?;
        if !matches!(byte, b'}' | b']') {
            return Ok(ScanPosition::At(at));
        }
        let mark = self.mark()?;
        self.after(mark)
    }

    /// Continues after the value that ends at `mark`.
    #[inline(always)]
    fn after(&mut self, mut mark: usize) -> Result<ScanPosition, MalformedJson> {
        loop {
            if self.text[mark] == b',' {
                return Ok(ScanPosition::At(self.skip_whitespace(mark + 1)?.0));
            }
            match self.stack.open.pop() {
                Some(around) if !self.stack.open.is_empty() => self.top = around,
                _ => return Ok(ScanPosition::End),
            }
            mark = self.mark()?;
        }
    }

    /// Advances to the next needed member or the end of the object, examining only keys.
    #[inline(always)]
    fn seek(&mut self) -> Result<ScanPosition, MalformedJson> {
        let (text, paths, node) = (self.text, self.paths, self.top.node);
        let has_few = paths.has_few(node);
        let (mut number, mut rest) = (self.block, self.rest);
        loop {
            let block = *self.source.outline(number)?;
            let left = (block.key | block.open | block.close) & rest;
            if left == 0 {
                (number, rest) = (number + 1, !0);
                continue;
            }
            let first = left.isolate_lowest_one();
            let at = number * BLOCK_BYTES + left.trailing_zeros() as usize;
            rest = !(left ^ (left - 1));
            if block.key & first != 0 {
                let is_plain = has_few && !self.source.slashed;
                let found = match is_plain.then(|| paths.child_at(node, text, at + 1)) {
                    Some(KeyMatch::Other) => continue,
                    Some(KeyMatch::Child(child)) => Some(child),
                    Some(KeyMatch::Dotted) | None => None,
                };
                (self.block, self.rest) = (number, rest);
                if let Some(next) = self.member(at, found)? {
                    return Ok(next);
                }
                (number, rest) = (self.block, self.rest);
                continue;
            }
            (self.block, self.rest) = (number, rest);
            if self.is_done(at) {
                return Ok(ScanPosition::End);
            }
            if block.close & first != 0 {
                return self.after(at);
            }
            self.skip_container()?;
            (number, rest) = (self.block, self.rest);
        }
    }

    /// Reads the member's value if the string at `at` is a key that rules use.
    #[inline(always)]
    fn member(&mut self, at: usize, found: Option<PathId>) -> Result<Option<ScanPosition>, MalformedJson> {
        let (number, rest) = (self.block, self.rest);
        let colon = self.mark()?;
        if self.text[colon] != b':' {
            // The string is not a key.
            (self.block, self.rest) = (number, rest);
            return Ok(None);
        }
        let node = match found {
            Some(node) => self.record_key(node),
            None => self.look_up(at, colon)?,
        };
        if node == OUTSIDE {
            return Ok(None);
        }
        let (at, byte) = self.skip_whitespace(colon + 1)?;
        self.value(at, byte, node, self.top.element).map(Some)
    }

    /// Returns the path node of the key before `colon`.
    #[inline(always)]
    fn look_up(&mut self, at: usize, colon: usize) -> Result<PathId, MalformedJson> {
        let [b'"', key @ .., b'"'] = self.upto(at, colon) else { return Err(MalformedJson) };
        if !self.source.slashed || !key.contains(&b'\\') {
            return Ok(self.descend(PathKey::within(self.text, at + 1, key.len())));
        }
        let mut written = std::mem::take(&mut self.stack.key);
        written.clear();
        text::unescape(key, &mut written);
        let node = self.descend(PathKey::new(&written));
        self.stack.key = written;
        Ok(node)
    }

    #[inline(always)]
    fn element(&mut self, at: usize) -> Result<ScanPosition, MalformedJson> {
        self.top.index += 1;
        let around = self.top;
        let byte = self.text[at];
        // Do not record elements that no rule uses.
        let asked = match byte {
            b'{' => self.paths.has_children(around.node),
            b'[' => true,
            _ => self.paths.is_used(around.node),
        };
        if !asked {
            return self.value(at, byte, OUTSIDE, 0);
        }
        let depth = self.paths.depth(around.node);
        let element = self.leaves.element(around.element, around.number, around.index, depth);
        self.value(at, byte, around.node, element)
    }

    /// Reads the value at `at`. Enters an object or array only if rules use its content.
    #[inline(always)]
    fn value(&mut self, at: usize, byte: u8, node: PathId, element: u32) -> Result<ScanPosition, MalformedJson> {
        let mark = self.mark()?;
        let asked = node != OUTSIDE && self.paths.is_used(node);
        if matches!(byte, b'{' | b'[') {
            if node != OUTSIDE && (self.paths.has_children(node) || (asked && byte == b'[')) {
                return self.open(mark, node, element);
            }
            self.skip_container()?;
            let mark = self.mark()?;
            return self.after(mark);
        }
        if asked {
            let value = self.upto(at, mark);
            match byte {
                b'"' => {
                    let [b'"', string @ .., b'"'] = value else { return Err(MalformedJson) };
                    if self.source.slashed && string.contains(&b'\\') {
                        self.leaves.write(node, element, |out| text::unescape(string, out));
                    } else {
                        self.leaves.string(node, element, at + 1, string.len());
                    }
                }
                b't' => self.leaves.constant(node, element, LeafKind::True),
                b'f' => self.leaves.constant(node, element, LeafKind::False),
                b'n' => self.leaves.constant(node, element, LeafKind::Null),
                _ => self.leaves.number(node, element, at, value.len()),
            }
        }
        self.after(mark)
    }

    /// Returns the path node for an object key. Splits the key at dots, since `a.b` and `{"a":{"b":…}}` are the same
    /// path.
    #[inline(always)]
    fn descend(&mut self, key: PathKey<'_>) -> PathId {
        if let Some(node) = self.paths.step(self.top.node, key) {
            return self.record_key(node);
        }
        if !key.has_point() {
            return OUTSIDE;
        }
        let mut node = self.top.node;
        for (at, part) in key.bytes.split(|byte| *byte == b'.').enumerate() {
            match self.paths.child(node, part) {
                Some(next) => node = next,
                None => return OUTSIDE,
            }
            if at == 0 {
                self.record_key(node);
            }
        }
        node
    }

    /// Records that the current object has the key of `node`, and returns `node`.
    #[inline(always)]
    fn record_key(&mut self, node: PathId) -> PathId {
        self.leaves.enter(node, self.top.number);
        node
    }
}
