//! Keeps how each pipe on this node is doing, and asks the other nodes for theirs.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use bascule_api::fields;
use bascule_api::time::timestamp;
use bascule_api::v1::{FailingRecord, GetPipeStatusResponse as Status, PipeHealth};
use bascule_model::id;
use bascule_model::time::{BootMillis, Millis};
use bascule_model::uid::{Uid, name_nodes};
use bascule_ports::node_queries::{NodeQueries, Topic};
use bascule_targets::source::{Backlog, Record};
use bascule_view::Resource;

use crate::limits::{FAILING_LIMIT_RECORDS, NAMED_FAILING_LIMIT_RECORDS};
use crate::pipe::Pipe;
use crate::retries::Retries;
use crate::window::{Done, Outcome};

/// A new leader waits for less than this, until the old one's lease has ended.
const NODE_WAIT_IS_NORMAL_MS: u64 = 10_000;

/// A source that has records, but has given none for this long, is reported.
const STALLED_AFTER_MS: u64 = 60_000;

/// The newest status of each pipe that this node runs.
#[derive(Default)]
pub(crate) struct Board(Mutex<BTreeMap<Uid, (Arc<Resource>, Status)>>);

/// Names a version of a pipe, so that the status of an earlier one is never shown for it.
fn question(pipe: &Resource) -> Bytes {
    [&pipe.uid.0.to_be_bytes()[..], &id::hash("pipe version", &[&pipe.spec])].concat().into()
}

impl Board {
    /// Answers the question of any node. The answer is empty if this one does not run that pipe.
    pub(crate) fn answer(&self, asked: &[u8]) -> Bytes {
        let (all, uid) = (self.0.lock(), asked.first_chunk().map(|uid| Uid(u64::from_be_bytes(*uid))));
        let found = uid.and_then(|uid| all.get(&uid)).filter(|(pipe, _)| question(pipe) == asked);
        found.map(|(_, status)| fields::encode(status).into()).unwrap_or_default()
    }

    pub(crate) fn for_each(&self, mut visit: impl FnMut(&Resource, &Status)) {
        self.0.lock().values().for_each(|(pipe, status)| visit(pipe, status));
    }
}

/// Returns the status of a pipe that should run.
pub(crate) async fn ask(nodes: &dyn NodeQueries, pipe: &Resource) -> Status {
    let (mut found, mut silent) = (Vec::<Status>::new(), Vec::new());
    for (node, answer) in nodes.ask_all(Topic::Pipes, question(pipe)).await {
        match answer {
            Ok(answer) if answer.is_empty() => {}
            Ok(answer) => found.extend(fields::decode(&answer).map(|status| Status { node_id: node.0, ..status })),
            Err(_) => silent.push(node.0),
        }
    }
    // A node that has just lost its group can still have one.
    let newest = found.into_iter().max_by_key(|it| it.running_since.map(|time| (time.seconds, time.nanos)));
    newest.unwrap_or_else(|| {
        let (health, problem) = match silent.is_empty() {
            true => {
                (PipeHealth::Starting, "no node runs it yet, or calls from before its last change are open".to_owned())
            }
            false => (PipeHealth::Unspecified, format!("{} did not answer, and no other runs it", name_nodes(silent))),
        };
        let problem = format!("{problem}. If this lasts, run `bascule cluster status`");
        Status { health: health.into(), problem, ..Status::default() }
    })
}

fn deletion(count: u64) -> String {
    format!("the source has deleted at least {count} of its records before the pipe read them. Raise its limits")
}

/// Collects the status of one pipe. It leaves the board when it is dropped.
pub(crate) struct Reporter {
    pipe: Arc<Pipe>,
    board: Arc<Board>,
    /// Holds the counts, the backlog and the last error.
    status: Status,
    has_read: bool,
    blocked: Option<String>,
    /// Why the last session failed, until a record is confirmed or the source is empty. A new session can begin well
    /// and then meet the same problem.
    unresolved: Option<String>,
    /// Why some records wait in the source.
    delay: Option<String>,
    /// Since when this node may not deliver, and whether its disk is the reason.
    node_wait: Option<(BootMillis, bool)>,
    /// The oldest record by the source's last count, or when the last session ended.
    oldest: Option<Millis>,
    /// Since when the source has counted records of unknown age, while the pipe has finished none.
    waiting_since: Option<Millis>,
}

impl Reporter {
    pub(crate) fn new(pipe: &Arc<Pipe>, board: &Arc<Board>) -> Self {
        let status = Status { running_since: Some(timestamp(pipe.context().clock.wall())), ..Status::default() };
        let (pipe, board) = (Arc::clone(pipe), Arc::clone(board));
        Self {
            pipe,
            board,
            status,
            has_read: false,
            blocked: None,
            unresolved: None,
            delay: None,
            node_wait: None,
            oldest: None,
            waiting_since: None,
        }
    }

    pub(crate) fn count(&mut self, outcome: &Outcome) {
        self.waiting_since = None;
        let status = &mut self.status;
        match outcome {
            Outcome::Done(Done::Delivered) => status.delivered += 1,
            Outcome::Done(Done::Unmatched) => {
                (status.delivered, status.unmatched) = (status.delivered + 1, status.unmatched + 1)
            }
            Outcome::Done(Done::Filtered) => status.filtered += 1,
            Outcome::Done(Done::DeadLetter) => status.dead_letters += 1,
            Outcome::Done(Done::Earlier) | Outcome::NotTried => {}
            Outcome::Failed(failure) => {
                status.failed_attempts += 1;
                self.note_error(&failure.why);
            }
        }
    }

    pub(crate) fn add_dead_letter(&mut self, record: &Record, attempts: u32, error: String) {
        self.note_error(&error);
        let (name, event_id) = (record.name.clone(), self.event_id(record.identity.as_deref()));
        let letter = FailingRecord { name, event_id, attempts, error, since: self.status.last_error_time };
        self.status.recent_dead_letters.insert(0, letter);
        self.status.recent_dead_letters.truncate(NAMED_FAILING_LIMIT_RECORDS);
    }

    fn event_id(&self, identity: Option<&str>) -> String {
        identity.map(|identity| self.pipe.event_id(identity).to_string()).unwrap_or_default()
    }

    fn note_error(&mut self, why: &str) {
        why.clone_into(&mut self.status.last_error);
        self.status.last_error_time = Some(timestamp(self.pipe.context().clock.wall()));
    }

    /// Notes why no record can move.
    pub(crate) fn block(&mut self, why: String) {
        if self.blocked.is_none() && self.status.last_error != why {
            tracing::warn!(pipe = self.pipe.arn_text(), why, "a pipe is blocked; its records wait in the source");
        }
        self.note_error(&why);
        (self.blocked, self.node_wait) = (Some(why), None);
    }

    /// Notes why a session has ended or could not begin.
    pub(crate) fn source_failed(&mut self, why: String) {
        self.unresolved = Some(why.clone());
        self.block(why);
    }

    pub(crate) fn source_works(&mut self) {
        self.unresolved = None;
    }

    /// Notes that the pipe holds records, so that the source keeps none from it.
    pub(crate) const fn has_records(&mut self) {
        self.waiting_since = None;
    }

    pub(crate) fn set_delay(&mut self, why: Option<String>) {
        self.delay = why;
    }

    pub(crate) fn unblock(&mut self) {
        (self.has_read, self.blocked) = (true, None);
    }

    pub(crate) fn wait_for_node(&mut self, is_disk_full: bool) {
        self.node_wait = Some((self.node_wait.map_or(self.pipe.now(), |(since, _)| since), is_disk_full));
    }

    pub(crate) const fn node_is_ready(&mut self) {
        self.node_wait = None;
    }

    pub(crate) fn set_backlog(&mut self, backlog: Backlog) {
        if backlog.deleted_unread > 0 {
            let (pipe, count) = (self.pipe.arn_text(), backlog.deleted_unread);
            tracing::warn!(
                pipe,
                count,
                "the source of a pipe has deleted records before they were read; raise its limits"
            );
            self.status.deleted_unread = self.status.deleted_unread.saturating_add(count);
            self.note_error(&deletion(count));
        }
        self.unresolved.take_if(|_| backlog.records == 0);
        (self.status.backlog, self.oldest) = (Some(backlog.records), backlog.oldest);
        let since = self.waiting_since.unwrap_or_else(|| self.pipe.context().clock.wall());
        self.waiting_since = (backlog.records > 0 && backlog.oldest.is_none()).then_some(since);
    }

    /// Ends a session. The backlog is then unknown, but the records that were open still grow older.
    pub(crate) fn keep_oldest(&mut self, open: Option<Millis>) {
        (self.status.backlog, self.oldest) = (None, open.into_iter().chain(self.oldest).min());
    }

    fn health(&self, failing: &[FailingRecord], count: usize, is_stalled: bool) -> (PipeHealth, String) {
        let waiting = self
            .node_wait
            .filter(|(since, is_full)| *is_full || self.pipe.now().since(*since) > NODE_WAIT_IS_NORMAL_MS);
        match (waiting, &self.blocked, failing.first()) {
            (Some((_, true)), ..) => {
                (PipeHealth::Blocked, "the disk of its node is full. Free some space there".to_owned())
            }
            (Some(_), ..) => {
                (PipeHealth::Blocked, "its node cannot reach a majority. Run `bascule cluster status`".to_owned())
            }
            (_, Some(why), _) => (PipeHealth::Blocked, why.clone()),
            (.., Some(FailingRecord { name, error, .. })) => {
                let more = match count {
                    1 => String::new(),
                    FAILING_LIMIT_RECORDS.. => {
                        format!("{count} records fail, so the pipe reads few or no new ones. The first: ")
                    }
                    _ => format!("{count} records fail. The first: "),
                };
                (PipeHealth::Retrying, format!("{more}record `{name}` is not delivered: {error}"))
            }
            _ if let Some(why) = &self.delay => (PipeHealth::Retrying, why.clone()),
            _ if let Some(why) = &self.unresolved => {
                (PipeHealth::Retrying, format!("no record has been confirmed since this error: {why}"))
            }
            _ if is_stalled => {
                let why = "the source has records, but has given none for over a minute. Check whether it is paused, \
                           or another reader holds them";
                (PipeHealth::Retrying, why.to_owned())
            }
            _ if !self.has_read => (PipeHealth::Starting, String::new()),
            _ if self.status.deleted_unread > 0 => (PipeHealth::Ok, deletion(self.status.deleted_unread)),
            _ if self.status.unmatched > 0 && self.status.unmatched == self.status.delivered => {
                (PipeHealth::Ok, "the bus has dropped every record, because no rule or archive matched it".to_owned())
            }
            _ => (PipeHealth::Ok, String::new()),
        }
    }

    /// Updates the board. `open` is when the source got the oldest open record.
    pub(crate) fn publish(&self, retries: &Retries, open: Option<Millis>) {
        let (now, wall) = (self.pipe.now(), self.pipe.context().clock.wall());
        let mut failing: Vec<_> = retries.all().collect();
        failing.sort_by_key(|it| it.since);
        let named = failing.iter().take(NAMED_FAILING_LIMIT_RECORDS).map(|it| FailingRecord {
            name: it.name.clone(),
            event_id: self.event_id(it.identity.as_deref()),
            attempts: it.attempts,
            error: it.why.clone(),
            since: Some(timestamp(Millis(wall.0.saturating_sub(now.since(it.since))))),
        });
        let failing_records: Vec<_> = named.collect();
        let is_stalled = self.waiting_since.is_some_and(|since| wall.since(since) >= STALLED_AFTER_MS);
        let (health, problem) = self.health(&failing_records, failing.len(), is_stalled);
        let oldest =
            failing.iter().filter_map(|it| it.created).chain(open).chain(self.oldest).chain(self.waiting_since).min();
        let status = Status {
            health: health.into(),
            problem,
            oldest_record_time: oldest.map(timestamp),
            failing_count: failing.len() as u64,
            failing_records,
            ..self.status.clone()
        };
        self.board.0.lock().insert(self.pipe.stored.uid, (Arc::clone(&self.pipe.stored), status));
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        let last = self.board.0.lock().remove(&self.pipe.stored.uid);
        // A source with limits can delete them before they are read again, and no later status would know of them.
        if let Some((_, status)) = last.filter(|(_, status)| status.failing_count > 0) {
            let records: Vec<&str> = status.failing_records.iter().map(|record| record.name.as_str()).collect();
            tracing::warn!(
                pipe = self.pipe.arn_text(),
                count = status.failing_count,
                ?records,
                "a pipe stops on this node while records fail; they are tried again only if the source still has them"
            );
        }
    }
}
