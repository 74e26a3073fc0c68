//! Compares random histories of commits, views, writes, flushes, snapshots and crashes with a plain map.

use std::sync::Arc;

use bascule_model::ambient::{Spawn, TaskKind};
use bascule_ports::snapshots::Snapshots;
use bascule_statemachine::key::{Key, Part, Range};
use bascule_statemachine::overlay::InMemory;
use bascule_statemachine::ports::tables::{Batch, Read, Tables};
use bascule_statemachine::table_ids::Table;
use proptest::collection::vec;
use proptest::prelude::*;

use super::node::{GROUP, TestNode, applied, key, meta};

/// Enough that no commit during a write has to wait for that write, which runs on the same thread here.
const LIMIT_BYTES: usize = 256 * 1024;
const TABLES: [Table; 6] =
    [Table::Events, Table::Refs, Table::EventIds, Table::Counts, Table::Tokens, Table::ArchiveEvents];

/// The number of new sequence numbers, and for each change its table, uid, age in sequence numbers, and kind.
type Commit = (u64, Vec<(usize, u64, u64, bool)>);

#[derive(Debug, Clone)]
enum Step {
    Commit(Commit),
    /// Deletes all rows of a table.
    Clear(usize),
    /// Commits before a write, and just before and after its batch reaches the database.
    CommitAroundWrite([Commit; 3]),
    Background,
    Flush,
    /// Opens a view that is compared just before the next crash.
    View,
    Pin,
    /// Installs the last pinned snapshot, or fails to install an incomplete one.
    Install,
}

fn step() -> impl Strategy<Value = Step> {
    let change = || (0..TABLES.len(), 0..2_u64, 0..10_u64, proptest::bool::weighted(0.6));
    let commit = || (0..5_u64, vec(change(), 0..80));
    prop_oneof![
        8 => commit().prop_map(Step::Commit),
        2 => (0..TABLES.len()).prop_map(Step::Clear),
        2 => [commit(), commit(), commit()].prop_map(Step::CommitAroundWrite),
        2 => Just(Step::Background),
        2 => Just(Step::Flush),
        2 => Just(Step::View),
        1 => Just(Step::Pin),
        1 => Just(Step::Install),
    ]
}

fn key_of(table: Table, uid: u64, sequence: u64) -> Key {
    match table {
        Table::Events => key(table, &[sequence]),
        Table::Refs => key(table, &[uid, sequence]),
        Table::EventIds => key(table, &[uid, 0, sequence % 3, sequence]),
        Table::Counts => key(table, &[sequence % 9]),
        Table::Tokens => Key::new(table, [Part::Number(uid), Part::Bytes(u128::from(sequence).to_le_bytes())]),
        _ => key(table, &[uid, sequence / 4, sequence % 4]),
    }
}

#[derive(Clone, Default)]
struct Model {
    rows: InMemory,
    last_sequence: u64,
    index: u64,
}

impl Model {
    fn commit(&mut self, (new, changes): &Commit) -> Batch {
        self.last_sequence += new;
        let changes = changes.iter().map(|&(table, uid, age, is_put)| {
            let key = key_of(TABLES[table], uid, self.last_sequence.saturating_sub(age));
            (key, is_put.then(|| format!("{} {age}", self.index).into()))
        });
        let changes = changes.chain([meta(self.last_sequence + 1)]).collect();
        self.write(Batch { changes })
    }

    fn clear(&mut self, table: Table) -> Batch {
        let changes = self.rows.rows().filter(|(key, _)| key.table == table).map(|(key, _)| (key.clone(), None));
        let changes = changes.collect();
        self.write(Batch { changes })
    }

    fn write(&mut self, batch: Batch) -> Batch {
        self.index += 1;
        self.rows.write(batch.clone());
        batch
    }

    fn compare(&self, view: &dyn Read) {
        let from = self.last_sequence.saturating_sub(self.index % 12);
        for table in TABLES {
            for all in [Range::all(table, []), Range::all(table, [self.index % 2])] {
                let (later, earlier) =
                    (Range { from: Some(from), ..all.clone() }, Range { to: Some(from), ..all.clone() });
                for (range, limit) in [(&all, usize::MAX), (&all, 1), (&all, 7), (&later, 5), (&earlier, 20)] {
                    assert_eq!(view.scan(range, limit), self.rows.scan(range, limit), "{range:?}, limit {limit}");
                }
            }
            for key in (from..from + 12).map(|sequence| key_of(table, self.index % 2, sequence)) {
                assert_eq!(view.get(&key), self.rows.get(&key), "{key:?}");
            }
        }
    }
}

fn commit_around_write(node: &TestNode, model: &mut Model, commits: &[Commit; 3]) {
    node.jobs.run();
    node.tables.commit(GROUP, model.commit(&commits[0]), applied(model.index)).unwrap();
    for (commit, hook) in commits[1..].iter().zip(&node.disk.around_write) {
        let (batch, model, tables) = (model.commit(commit), model.clone(), Arc::clone(&node.tables));
        let work = move || {
            tables.commit(GROUP, batch, applied(model.index)).unwrap();
            model.compare(&*tables.view(GROUP).unwrap());
        };
        hook.block(TaskKind::Maintenance, Box::new(work));
    }
    node.tables.write_all().unwrap();
}

/// Runs the steps on a node whose rows equal `model`, and returns what a crash must leave.
fn run(node: &TestNode, mut model: Model, steps: &[Step]) -> Model {
    let (mut durable, mut views, mut pinned) = (model.clone(), Vec::new(), None);
    for step in steps {
        match step {
            Step::Commit(commit) => node.tables.commit(GROUP, model.commit(commit), applied(model.index)).unwrap(),
            Step::Clear(table) => node.tables.commit(GROUP, model.clear(TABLES[*table]), applied(model.index)).unwrap(),
            Step::CommitAroundWrite(commits) => commit_around_write(node, &mut model, commits),
            Step::Background => node.jobs.run(),
            Step::Flush => {
                assert_eq!(node.tables.flush(GROUP), Ok(applied(model.index)));
                durable = model.clone();
            }
            Step::View => views.push((node.tables.view(GROUP).unwrap(), model.clone())),
            Step::Pin => pinned = Some((node.pin(), model.clone())),
            Step::Install => match &pinned {
                Some((snapshot, then)) => {
                    node.install(&**snapshot);
                    (model, durable) = (then.clone(), then.clone());
                }
                None => assert!(Arc::clone(&node.tables).install(GROUP).unwrap().finish(applied(0)).is_err()),
            },
        }
        model.compare(&*node.tables.view(GROUP).unwrap());
        assert_eq!(node.tables.applied(GROUP), Ok(applied(model.index)));
        assert_eq!(node.tables.used_bytes(), node.tables.largest().unwrap().bytes());
    }
    views.iter().for_each(|(view, then)| then.compare(&**view));
    durable
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("BASCULE_LONG").is_some() { 400 } else { 8 }))]
    #[test]
    fn rows_equal_the_model(runs in vec(vec(step(), 0..30), 1..4)) {
        let (mut node, mut model) = (TestNode::new(LIMIT_BYTES), Model::default());
        node.tables.commit(GROUP, Batch::default(), applied(0)).unwrap();
        node.tables.flush(GROUP).unwrap();
        for steps in &runs {
            model = run(&node, model, steps);
            node = node.crash();
            assert_eq!(node.tables.applied(GROUP), Ok(applied(model.index)));
            model.compare(&*node.tables.view(GROUP).unwrap());
        }
    }
}
