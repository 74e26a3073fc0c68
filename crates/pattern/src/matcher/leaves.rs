//! Stores the event values that rules test, and the array elements that contain them. The storage is reused between
//! events.

use std::cell::Cell;

use crate::matcher::EnvelopeValue;
use crate::matcher::decimal::{self, Exactness};
use crate::matcher::paths::PathId;
use crate::matcher::table::NONE;

/// The JSON type of a leaf.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeafKind {
    Null,
    False,
    True,
    Number,
    String,
}

/// The location of a leaf's bytes, in the event text or in the side buffer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Span {
    pub start: u32,
    pub len: u32,
    /// Whether the bytes are in the side buffer, as for unescaped strings and directly passed fields.
    pub written: bool,
}

/// A leaf.
#[derive(Debug, Clone)]
pub struct Leaf {
    pub element: u32,
    pub kind: LeafKind,
    /// The content of a string or the text of a number.
    pub span: Span,
    /// The previous leaf at the same path.
    pub before: u32,
    /// The cached double of a number and its exactness, computed on first use.
    double: Cell<Option<(f64, Exactness)>>,
}

/// An array element, with a link to the element that contains its array. Element 0 is the root, outside all arrays.
#[derive(Debug, Clone, Copy, Default)]
pub struct Element {
    pub parent: u32,
    pub array: u32,
    pub index: u32,
    /// How many keys lead to the array.
    pub depth: u32,
    /// The nearest ancestor with a smaller `depth`.
    pub outer: u32,
}

/// The leaves of one event.
#[derive(Debug, Clone, Default)]
pub struct Leaves {
    pub all: Vec<Leaf>,
    pub elements: Vec<Element>,
    /// Whether an object repeats a key that rules use. If so, one path may lead through several arrays of the same
    /// element.
    pub repeated: bool,
    /// Paths with at least one leaf, in order of first appearance.
    pub paths: Vec<PathId>,
    written: Vec<u8>,
    /// Per path: the event number of the last update, and the last leaf.
    last: Vec<(u32, u32)>,
    /// Per path node: the event and object in which its key was last seen.
    objects: Vec<(u32, u32)>,
    event: u32,
    /// The number of objects and arrays seen so far.
    containers: u32,
}

impl Leaves {
    /// Resets the storage for a new event.
    pub fn clear(&mut self, places: usize) {
        self.all.clear();
        self.elements.clear();
        // No real array has this number, so the root has no siblings.
        self.elements.push(Element { array: NONE, ..Element::default() });
        self.paths.clear();
        self.written.clear();
        self.repeated = false;
        self.containers = 0;
        if self.last.len() < places {
            self.last.resize(places, (0, NONE));
            self.objects.resize(places, (0, NONE));
        }
        self.event = self.event.wrapping_add(1);
        // The event counter wrapped. Clear old entries so they are not mistaken for current ones.
        if self.event == 0 {
            self.last.fill((0, NONE));
            self.objects.fill((0, NONE));
            self.event = 1;
        }
    }

    /// Frees the buffers that grow with event size.
    pub fn release_buffers(&mut self) {
        (self.all, self.elements, self.written) = (Vec::new(), Vec::new(), Vec::new());
    }

    /// Records that `object` has the key of `node`.
    #[inline]
    pub fn enter(&mut self, node: PathId, object: u32) {
        let now = (self.event, object);
        self.repeated |= std::mem::replace(&mut self.objects[node as usize], now) == now;
    }

    #[inline(always)]
    fn push(&mut self, path: PathId, element: u32, kind: LeafKind, span: Span) {
        let number = self.all.len() as u32;
        let last = &mut self.last[path as usize];
        let before = if last.0 == self.event { last.1 } else { NONE };
        *last = (self.event, number);
        if before == NONE {
            self.paths.push(path);
        }
        self.all.push(Leaf { element, kind, span, before, double: Cell::new(None) });
    }

    /// Adds `null`, `true` or `false`.
    #[inline]
    pub fn constant(&mut self, path: PathId, element: u32, kind: LeafKind) {
        self.push(path, element, kind, Span::default());
    }

    /// Adds a number located in the event text.
    #[inline]
    pub fn number(&mut self, path: PathId, element: u32, start: usize, len: usize) {
        let span = Span { start: start as u32, len: len as u32, written: false };
        self.push(path, element, LeafKind::Number, span);
    }

    /// Adds a string without escapes, located in the event text.
    #[inline]
    pub fn string(&mut self, path: PathId, element: u32, start: usize, len: usize) {
        let span = Span { start: start as u32, len: len as u32, written: false };
        self.push(path, element, LeafKind::String, span);
    }

    /// Adds a string that `write` appends to the side buffer.
    pub fn write(&mut self, path: PathId, element: u32, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.written.len();
        write(&mut self.written);
        let span = Span { start: start as u32, len: (self.written.len() - start) as u32, written: true };
        self.push(path, element, LeafKind::String, span);
    }

    /// Adds a field that is not part of the JSON text.
    pub fn envelope_field(&mut self, path: PathId, known: EnvelopeValue<'_>) {
        match known {
            EnvelopeValue::Text(text) => self.write(path, 0, |out| out.extend_from_slice(text.as_bytes())),
            EnvelopeValue::Texts(texts) => {
                let array = self.container();
                for (index, text) in texts.iter().enumerate() {
                    // The array is directly below the root.
                    let element = self.element(0, array, index as u32, 1);
                    self.write(path, element, |out| out.extend_from_slice(text.as_bytes()));
                }
            }
        }
    }

    /// Allocates a number for a new object or array.
    #[inline]
    pub fn container(&mut self) -> u32 {
        self.containers += 1;
        self.containers
    }

    /// Adds an array element and returns its number.
    #[inline]
    pub fn element(&mut self, parent: u32, array: u32, index: u32, depth: u32) -> u32 {
        let around = self.elements[parent as usize];
        let outer = if around.depth < depth { parent } else { around.outer };
        self.elements.push(Element { parent, array, index, depth, outer });
        self.elements.len() as u32 - 1
    }
}

/// An event's text together with its leaves.
#[derive(Clone, Copy)]
pub struct ScannedEvent<'e> {
    pub text: &'e [u8],
    pub leaves: &'e Leaves,
}

impl<'e> ScannedEvent<'e> {
    /// A string's content or a number's text.
    #[inline]
    pub fn bytes(&self, leaf: &Leaf) -> &'e [u8] {
        let of = if leaf.span.written { &self.leaves.written } else { self.text };
        &of[leaf.span.start as usize..][..leaf.span.len as usize]
    }

    /// A string's content.
    #[inline]
    pub fn string(&self, leaf: &Leaf) -> Option<&'e [u8]> {
        (leaf.kind == LeafKind::String).then(|| self.bytes(leaf))
    }

    /// The leaves at a path, last first.
    #[inline]
    pub fn at(&self, path: PathId) -> LeafIter<'e> {
        let next = match self.leaves.last.get(path as usize) {
            Some((event, last)) if *event == self.leaves.event => *last,
            _ => NONE,
        };
        LeafIter { all: &self.leaves.all, next }
    }

    /// The leaf at a path, if it is the only one and outside all arrays.
    #[inline]
    pub fn only(&self, path: PathId) -> Option<&'e Leaf> {
        self.at(path).next().filter(|leaf| leaf.before == NONE && leaf.element == 0)
    }

    /// The double nearest to a number.
    #[inline]
    pub fn double(&self, leaf: &Leaf) -> f64 {
        self.read(leaf).0
    }

    /// Whether the number converts exactly to a double. Other numbers are compared by their text.
    #[inline]
    pub fn is_double(&self, leaf: &Leaf) -> bool {
        let (value, exactness) = self.read(leaf);
        match exactness {
            Exactness::Exact => true,
            Exactness::Inexact => false,
            Exactness::Unknown => {
                let exact = decimal::is_exact(self.bytes(leaf), value);
                leaf.double.set(Some((value, if exact { Exactness::Exact } else { Exactness::Inexact })));
                exact
            }
        }
    }

    /// Parses a number on first use, since the numbers of a long array are often never compared.
    #[inline]
    fn read(&self, leaf: &Leaf) -> (f64, Exactness) {
        if let Some(known) = leaf.double.get() {
            return known;
        }
        let read = decimal::read(&self.text[leaf.span.start as usize..], leaf.span.len as usize);
        leaf.double.set(Some(read));
        read
    }
}

/// The leaves at a path.
pub struct LeafIter<'e> {
    all: &'e [Leaf],
    next: u32,
}

impl<'e> Iterator for LeafIter<'e> {
    type Item = &'e Leaf;

    #[inline]
    fn next(&mut self) -> Option<&'e Leaf> {
        let leaf = self.all.get(self.next as usize)?;
        self.next = leaf.before;
        Some(leaf)
    }
}
