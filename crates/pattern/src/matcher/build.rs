//! Builds a segment, the index for a set of rules. Each conjunction (one alternative of a pattern) is indexed by its
//! most selective field. If many conjunctions share a key, they are split by another field.

use std::collections::BTreeMap;

use crate::ast::{Matcher, Pattern};
use crate::limits::{CLAUSE_MAX_COPIES, COPY_MAX_BYTES, GROUP_LIMIT_LEVELS, LIST_MAX_ITEMS, SPLIT_FIELD_MAX_KEYS};
use crate::matcher::anchor::{Anchor, AnchorKind};
use crate::matcher::bytecode;
use crate::matcher::except::{self, ExclusionSet};
use crate::matcher::filter::{EdgeFilter, KeyFilter};
use crate::matcher::hash::IntMap;
use crate::matcher::lengths::Lengths;
use crate::matcher::paths::{OUTSIDE, PathId, Paths};
use crate::matcher::posting::{Posting, PostingItem};
use crate::matcher::program::Program;
use crate::matcher::ranges::RangeTree;
use crate::matcher::segment::{Clause, IndexGroup, KeyProbe, PathProbes, Ranges, RuleConjunction, Segment};
use crate::matcher::selectivity::KeyCounts;
use crate::matcher::table::{KeyTable, NONE, TableScope};

/// A field of a conjunction.
#[derive(Clone, Copy)]
pub struct Field<'p> {
    pub path: PathId,
    pub matchers: &'p [Matcher],
}

/// A conjunction that is being indexed.
#[derive(Debug, Clone, Copy)]
pub struct PendingConjunction {
    pub sub: u32,
    /// Bitmask of the fields already used to index this conjunction.
    pub used: u64,
    /// Position of the field used in the root group, if all its keys are exact; otherwise [`NONE`].
    known: u32,
    /// Whether the conjunction is known to match once its last key is found.
    settled: bool,
}

/// All conjunctions with their fields.
pub struct Fields<'p> {
    all: Vec<Field<'p>>,
    /// Start offset of each conjunction in `all`, followed by the end offset.
    firsts: Vec<u32>,
}

impl<'p> Fields<'p> {
    pub fn of(&self, sub: u32) -> &[Field<'p>] {
        &self.all[self.firsts[sub as usize] as usize..self.firsts[sub as usize + 1] as usize]
    }

    /// Returns the fields not yet used to index `draft`, each with its mask bit.
    pub fn unused(&self, draft: PendingConjunction) -> impl Iterator<Item = (u64, Field<'p>)> {
        let fields = self.of(draft.sub).iter().enumerate();
        // Fields after the 64th are checked but never indexed.
        let bits = fields.map_while(|(at, field)| Some((1_u64.checked_shl(at as u32)?, *field)));
        bits.filter(move |(bit, _)| draft.used & bit == 0)
    }
}

/// The purpose of a key scope in the table.
#[derive(PartialEq, Eq, Hash)]
enum ScopePurpose {
    /// The bytecode of a path's clauses.
    Clauses(PathId),
    /// Lists of strings or numbers, each as one key.
    Lists,
}

struct Builder<'p> {
    fields: Fields<'p>,
    segment: Segment,
    owners: IntMap<ScopePurpose, TableScope>,
    scopes: u32,
    /// Per clause: how many programs have a copy.
    copies: Vec<u8>,
}

/// The kinds of key used by the group being built.
#[derive(Default)]
struct GroupProbes {
    known: IntMap<(PathId, AnchorKind, u8, u8), usize>,
    all: Vec<(PathId, KeyProbe)>,
    edges: IntMap<PathId, EdgeFilter>,
}

/// Builds a segment from rules sorted by number. `paths` must already contain every path they use.
pub fn segment<'p>(rules: impl Iterator<Item = (u32, &'p Pattern)>, paths: &Paths) -> Segment {
    let (mut fields, mut subs) = (Fields { all: Vec::new(), firsts: vec![0] }, Vec::new());
    for (rule, pattern) in rules {
        for conjunction in &pattern.alternatives {
            let each = conjunction.iter().map(|(path, matchers)| {
                let path = paths.find(path).unwrap_or(OUTSIDE);
                Field { path, matchers }
            });
            fields.all.extend(each);
            fields.firsts.push(fields.all.len() as u32);
            subs.push(RuleConjunction { rule, program: NONE });
        }
    }
    let drafts: Vec<PendingConjunction> =
        (0..subs.len() as u32).map(|sub| PendingConjunction { sub, used: 0, known: NONE, settled: false }).collect();
    let mut builder =
        Builder { fields, segment: Segment::empty(subs), owners: IntMap::default(), scopes: 0, copies: Vec::new() };
    builder.root(&drafts);
    builder.finish(paths.len())
}

impl Segment {
    fn empty(subs: Vec<RuleConjunction>) -> Self {
        Self {
            table: KeyTable::with_capacity(subs.len()),
            subs,
            programs: Vec::new(),
            clauses: Vec::new(),
            items: Vec::new(),
            lists: vec![0],
            groups: Vec::new(),
            places: Vec::new(),
            probes: Vec::new(),
            roots: Vec::new(),
            lines: Vec::new(),
            excepts: Vec::new(),
        }
    }
}

impl KeyProbe {
    fn new(family: AnchorKind, scope: TableScope) -> Self {
        Self { family, first: 0, last: 0, scope, filter: KeyFilter::default(), sole: NONE, posting: Posting::NONE }
    }
}

impl<'p> Builder<'p> {
    fn finish(mut self, paths: usize) -> Segment {
        let group = self.segment.groups[0];
        if group.count as usize * 8 >= paths {
            self.segment.roots.resize(paths, 0);
            for at in 0..group.count {
                let path = self.segment.places[(group.first + at) as usize].path;
                self.segment.roots[path as usize] = at + 1;
            }
        }
        self.segment.table.shrink();
        self.segment.programs.shrink_to_fit();
        self.segment.clauses.shrink_to_fit();
        self.segment.items.shrink_to_fit();
        self.segment.lists.shrink_to_fit();
        self.segment.places.shrink_to_fit();
        self.segment.probes.shrink_to_fit();
        self.segment
    }

    fn scope(&mut self) -> TableScope {
        self.scopes += 1;
        self.scopes - 1
    }

    /// Builds the root group, which contains all conjunctions.
    fn root(&mut self, drafts: &[PendingConjunction]) {
        let (mut kinds, mut rest) = (GroupProbes::default(), Vec::with_capacity(drafts.len()));
        self.excepted(drafts, &mut kinds, &mut rest);
        let chosen = self.choose(&rest, 0);
        self.put(&rest, &chosen, kinds, 0);
    }

    /// Chooses the field to index each conjunction by.
    fn choose(&self, drafts: &[PendingConjunction], level: u32) -> Vec<Option<(u64, Field<'p>)>> {
        let census = KeyCounts::of(drafts, &self.fields, level);
        drafts.iter().map(|draft| census.most_selective(*draft, &self.fields, level)).collect()
    }

    /// Indexes the conjunctions in a new group and returns its number. `kinds` may already contain keys.
    fn put(
        &mut self,
        drafts: &[PendingConjunction],
        chosen: &[Option<(u64, Field<'p>)>],
        mut kinds: GroupProbes,
        level: u32,
    ) -> u32 {
        let number = self.segment.groups.len() as u32;
        self.segment.groups.push(IndexGroup { always: Posting::NONE, first: 0, count: 0 });
        let (mut keyed, mut ranged, mut always) = (Vec::new(), Vec::new(), Vec::new());
        let lengths = Lengths::of(chosen.iter().flatten().map(|(_, field)| *field));
        for (draft, chosen) in drafts.iter().zip(chosen) {
            let Some((bit, field)) = chosen else {
                let settled = self.fields.of(draft.sub).is_empty();
                always.push(PendingConjunction { settled, ..*draft });
                continue;
            };
            let single = self.fields.of(draft.sub).len() == 1;
            let anchors = field.matchers.iter().filter_map(Anchor::of).map(|anchor| lengths.cut(field.path, anchor));
            // All index entries of a conjunction share one program.
            let is_known = level == 0 && !single && anchors.clone().all(|anchor| anchor.exact);
            let known = if is_known { bit.trailing_zeros() } else { draft.known };
            for anchor in anchors {
                let draft =
                    PendingConjunction { used: draft.used | bit, known, settled: single && anchor.exact, ..*draft };
                match anchor.range {
                    Some(range) => ranged.push((field.path, range, draft)),
                    None => keyed.push((self.key(&mut kinds, field.path, &anchor), draft)),
                }
            }
        }
        let always = if always.is_empty() { Posting::NONE } else { self.list(&always) };
        self.keyed(keyed, level);
        self.ranged(ranged, &mut kinds, level);
        let (first, count) = self.places(kinds);
        self.segment.groups[number as usize] = IndexGroup { always, first, count };
        number
    }

    /// Indexes `anything-but` conjunctions by their excluded values, and moves the others to `rest`.
    fn excepted(&mut self, drafts: &[PendingConjunction], kinds: &mut GroupProbes, rest: &mut Vec<PendingConjunction>) {
        let (mut admitted, mut own) = (except::ExclusionKinds::default(), GroupProbes::default());
        let (mut subs, mut keyed) = (BTreeMap::<PathId, Vec<u32>>::new(), Vec::new());
        for draft in drafts {
            let fields = self.fields.of(draft.sub);
            let Some((path, keys)) = except::keys(fields).filter(|(path, keys)| admitted.admit(*path, keys)) else {
                rest.push(*draft);
                continue;
            };
            for key in keys {
                keyed.push((self.key(&mut own, path, &key), PendingConjunction { settled: key.exact, ..*draft }));
            }
            // Compile the clause too. It is needed for inexact keys and for arrays with several values.
            self.item(*draft);
            subs.entry(path).or_default().push(draft.sub);
        }
        // Pass the last level so that no nested groups are built.
        self.keyed(keyed, GROUP_LIMIT_LEVELS);
        let (first, _) = self.places(own);
        let places = self.segment.places.split_off(first as usize);
        for ((path, subs), place) in subs.into_iter().zip(places) {
            let scope = self.segment.excepts.len() as TableScope;
            kinds.all.push((path, KeyProbe::new(AnchorKind::Except, scope)));
            kinds.edges.insert(path, EdgeFilter::ALL);
            self.segment.excepts.push(ExclusionSet { subs: subs.into(), place });
        }
    }

    /// Inserts a key and returns its table entry.
    fn key(&mut self, kinds: &mut GroupProbes, path: PathId, anchor: &Anchor<'_>) -> u32 {
        let kind = (path, anchor.family, anchor.first, anchor.last);
        let at = match kinds.known.get(&kind) {
            Some(at) => *at,
            None => {
                let scope = self.scope();
                let probe = KeyProbe { first: anchor.first, last: anchor.last, ..KeyProbe::new(anchor.family, scope) };
                kinds.all.push((path, probe));
                kinds.known.insert(kind, kinds.all.len() - 1);
                kinds.all.len() - 1
            }
        };
        kinds.edges.entry(path).or_default().add(anchor);
        let probe = &mut kinds.all[at].1;
        let entry = self.segment.table.insert(probe.scope, &anchor.bytes);
        let is_sole = probe.filter == KeyFilter::default() || probe.sole == entry;
        probe.sole = if is_sole { entry } else { NONE };
        probe.filter.add(&anchor.bytes);
        entry
    }

    fn keyed(&mut self, mut keyed: Vec<(u32, PendingConjunction)>, level: u32) {
        keyed.sort_unstable_by_key(|(entry, draft)| (*entry, draft.sub, !draft.settled));
        // A field may produce the same key twice.
        keyed.dedup_by_key(|(entry, draft)| (*entry, draft.sub));
        let mut run = Vec::new();
        for same in keyed.chunk_by(|one, other| one.0 == other.0) {
            run.clear();
            run.extend(same.iter().map(|(_, draft)| *draft));
            let posting = self.posting(&run, level);
            self.segment.table.set(same[0].0, posting.0);
        }
    }

    fn ranged(
        &mut self,
        mut ranged: Vec<(PathId, crate::ast::Range, PendingConjunction)>,
        kinds: &mut GroupProbes,
        level: u32,
    ) {
        ranged.sort_by_key(|(path, _, _)| *path);
        for same in ranged.chunk_by(|one, other| one.0 == other.0) {
            let line = RangeTree::from_ranges(same.iter().map(|(_, range, _)| range));
            let mut covered = Vec::new();
            for (_, range, draft) in same {
                line.cover(range, |node| covered.push((node, *draft)));
            }
            covered.sort_unstable_by_key(|(node, draft)| (*node, draft.sub));
            covered.dedup_by_key(|(node, draft)| (*node, draft.sub));
            let mut postings = vec![Posting::NONE; line.nodes()];
            for same in covered.chunk_by(|one, other| one.0 == other.0) {
                let drafts: Vec<PendingConjunction> = same.iter().map(|(_, draft)| *draft).collect();
                postings[same[0].0] = self.posting(&drafts, level);
            }
            let probe = KeyProbe::new(AnchorKind::Range, self.segment.lines.len() as TableScope);
            let mut next = vec![0];
            for (node, posting) in postings.iter().enumerate().skip(1) {
                next.push(if posting.is_none() { next[node / 2] } else { node as u32 });
            }
            let before = self.segment.lines.last().map_or(0, |last| last.before + last.postings.len() as u32);
            self.segment.lines.push(Ranges { line, postings, next, before });
            kinds.all.push((same[0].0, probe));
        }
    }

    /// Stores a group's probes by path. Returns the index of its first path and the number of paths.
    fn places(&mut self, mut kinds: GroupProbes) -> (u32, u32) {
        kinds.all.sort_by_key(|(path, _)| *path);
        let first = self.segment.places.len();
        for same in kinds.all.chunk_by(|one, other| one.0 == other.0) {
            let at = self.segment.probes.len() as u32;
            let edges = kinds.edges.get(&same[0].0).copied().unwrap_or_default();
            self.segment.places.push(PathProbes { path: same[0].0, first: at, count: same.len() as u32, edges });
            for (_, probe) in same {
                let posting = if probe.sole == NONE { NONE } else { self.segment.table.value(probe.sole) };
                self.segment.probes.push(KeyProbe { posting: Posting(posting), ..*probe });
            }
        }
        (first as u32, (self.segment.places.len() - first) as u32)
    }

    /// Builds the posting (the index value) for conjunctions that share a key.
    fn posting(&mut self, drafts: &[PendingConjunction], level: u32) -> Posting {
        if let [draft] = drafts {
            return Posting::item(self.item(*draft));
        }
        let open = drafts.iter().filter(|draft| !draft.settled).count();
        if open > LIST_MAX_ITEMS && level + 1 < GROUP_LIMIT_LEVELS {
            let chosen = self.choose(drafts, level + 1);
            // A group is no faster than a list if most of its conjunctions have no key.
            if chosen.iter().flatten().count() * 2 > drafts.len() {
                return Posting::group(self.put(drafts, &chosen, GroupProbes::default(), level + 1));
            }
        }
        self.list(drafts)
    }

    fn list(&mut self, drafts: &[PendingConjunction]) -> Posting {
        if let [draft] = drafts {
            return Posting::item(self.item(*draft));
        }
        for draft in drafts {
            let item = self.item(*draft);
            self.segment.items.push(item);
        }
        self.segment.lists.push(self.segment.items.len() as u32);
        Posting::list(self.segment.lists.len() as u32 - 2)
    }

    fn item(&mut self, draft: PendingConjunction) -> PostingItem {
        if !draft.settled && self.segment.subs[draft.sub as usize].program == NONE {
            let program = self.program(draft);
            self.segment.subs[draft.sub as usize].program = program;
        }
        PostingItem::new(draft.sub, draft.settled)
    }

    fn program(&mut self, PendingConjunction { sub, known, .. }: PendingConjunction) -> u32 {
        let count = self.fields.of(sub).len();
        let clauses: Vec<u32> = (0..count).map(|at| self.clause(self.fields.of(sub)[at])).collect();
        let Self { segment, copies, .. } = self;
        copies.resize(segment.clauses.len(), 0);
        let is_large = segment.is_large();
        let with_copy = |(at, clause): (u32, u32)| {
            let Clause { path, entry } = segment.clauses[clause as usize];
            let (code, copies) = (segment.table.key(entry), &mut copies[clause as usize]);
            let fits = (1..=COPY_MAX_BYTES).contains(&code.len()) && *copies < CLAUSE_MAX_COPIES;
            let is_copied = fits && at != known && is_large;
            *copies += u8::from(is_copied);
            (clause, is_copied.then_some((path, code)))
        };
        let clauses: Vec<_> = (0..).zip(clauses).map(with_copy).collect();
        let at = segment.programs.len() as u32;
        Program::write(known, &clauses, &mut segment.programs);
        at
    }

    /// Returns the clause for a field. Identical fields share a clause.
    fn clause(&mut self, field: Field<'p>) -> u32 {
        let scope = self.owner(ScopePurpose::Clauses(field.path));
        let mut text = Vec::new();
        bytecode::encode(field.matchers, &mut text, &mut |keys| self.many(&keys));
        let entry = self.segment.table.insert(scope, &text);
        if self.segment.table.value(entry) == NONE {
            self.segment.table.set(entry, self.segment.clauses.len() as u32);
            self.segment.clauses.push(Clause { path: field.path, entry });
        }
        self.segment.table.value(entry)
    }

    fn owner(&mut self, owner: ScopePurpose) -> TableScope {
        let new = self.scopes;
        let scope = *self.owners.entry(owner).or_insert(new);
        self.scopes += u32::from(scope == new);
        scope
    }

    /// Returns a table scope that contains `keys`. Identical lists share a scope.
    fn many(&mut self, keys: &[&[u8]]) -> TableScope {
        let scope = self.owner(ScopePurpose::Lists);
        let mut whole = Vec::new();
        for key in keys {
            whole.extend_from_slice(&(key.len() as u32).to_le_bytes());
            whole.extend_from_slice(key);
        }
        let entry = self.segment.table.insert(scope, &whole);
        if self.segment.table.value(entry) == NONE {
            let own = self.scope();
            self.segment.table.set(entry, own);
            for key in keys {
                self.segment.table.insert(own, key);
            }
        }
        self.segment.table.value(entry)
    }
}

/// Whether a field can be indexed at `level`. Nested levels allow few keys, because the numbers of keys multiply across
/// levels.
pub fn is_indexable(field: &Field<'_>, level: u32) -> bool {
    (level == 0 || field.matchers.len() <= SPLIT_FIELD_MAX_KEYS)
        && !field.matchers.is_empty()
        && !field.matchers.contains(&Matcher::Exists(false))
}
