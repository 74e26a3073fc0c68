//! Batches a shard group's commands into one log entry while the previous entry is being written.
//!
//! If that takes too long, new events are refused before they enter the log, where their outcome would be unknown.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use bascule_model::ambient::PortFuture;
use bascule_model::time::Millis;
use bascule_model::uid::GroupId;
use bascule_ports::audit::EntryAudit;
use bascule_statemachine::codec;
use bascule_statemachine::codec::shard::{Command, Entry, Kind};
use bascule_statemachine::ports::propose::ProposeError;
use bascule_statemachine::shard::reply::Reply;

use crate::batch_target::{self, Load};
use crate::encode;
use crate::entry_records::EntryRecords;
use crate::group::Group;
use crate::limits::{
    BATCH_WAIT_LIMIT_US, ENTRY_LIMIT_BYTES, ENTRY_LIMIT_COMMANDS, ENTRY_SOFT_BYTES, GROUP_OPEN_LIMIT_ENTRIES,
    GROUP_WAITING_LIMIT_BYTES, GROUP_WAITING_LIMIT_CALLS, NODE_WAITING_LIMIT_BYTES, QUEUED_LIMIT_MS,
    RECEIVE_WAIT_LIMIT_MS,
};
use crate::machine::ApplyReply;
use crate::runtime;
use crate::time::GroupTime;
use crate::waiting_receives::{self, Ticket, WaitingReceives};

type ReplySender = oneshot::Sender<Result<Vec<Reply>, ProposeError>>;

/// The commands of one call.
struct ProposalCall {
    commands: Vec<Command>,
    bytes: usize,
    only_in_term: Option<u64>,
    replied: ReplySender,
    claim: Claim,
}

type SharedReceives = Arc<Mutex<WaitingReceives<ProposalCall>>>;

/// Withdraws a waiting receive when its caller is gone.
struct WithdrawOnDrop<'a>(&'a SharedReceives, Ticket);

impl WithdrawOnDrop<'_> {
    /// Returns false if the receive has joined an entry.
    fn withdraw(&self) -> bool {
        self.0.lock().withdraw(self.1)
    }
}

impl Drop for WithdrawOnDrop<'_> {
    fn drop(&mut self) {
        self.withdraw();
    }
}

/// Decides whether the proposer writes a call or its caller withdraws it.
#[derive(Clone, Default)]
struct Claim(Arc<AtomicBool>);

impl Claim {
    /// Returns true only the first time.
    fn take(&self) -> bool {
        !self.0.swap(true, Ordering::AcqRel)
    }
}

/// Whether a command stores new events or messages. The other commands work a backlog off, so they always wait.
const fn adds_events(command: &Command) -> bool {
    matches!(command.kind, Some(Kind::Append(_) | Kind::AppendTransfer(_) | Kind::SendMessages(_) | Kind::AppendLog(_)))
}

/// Returns how much of an entry the commands take at most.
fn encoded_bytes(commands: &[Command]) -> usize {
    commands.iter().map(|command| command.encoded_len() + 8).sum()
}

const fn fits_into_entry(bytes: usize, commands: usize) -> bool {
    bytes <= ENTRY_LIMIT_BYTES - 64 && commands <= ENTRY_LIMIT_COMMANDS
}

fn stopped(group: GroupId) -> ProposeError {
    ProposeError::Unknown { group, why: "the group stopped".to_owned() }
}

/// Counts the puts among `calls`.
fn put_load(calls: &[ProposalCall]) -> Load {
    let mut load = Load::default();
    for command in calls.iter().flat_map(|call| &call.commands) {
        if let Some(Kind::Append(append)) = &command.kind {
            load.calls += 1;
            load.events += append.events.len();
        }
    }
    load
}

/// An entry whose callers have been answered.
struct AnsweredEntry {
    load: Load,
    at: Instant,
}

/// Counts the pending bytes of one group and of the whole node.
#[derive(Debug)]
pub(crate) struct PendingBytes {
    group: AtomicUsize,
    node: Arc<AtomicUsize>,
    /// Whether a call has waited for [`QUEUED_LIMIT_MS`], and no entry has been applied since.
    is_overdue: AtomicBool,
}

impl PendingBytes {
    fn reserve(&self, group: GroupId, bytes: usize) -> Result<(), ProposeError> {
        let busy = |waiting_bytes, limit_bytes| Err(ProposeError::Busy { group, waiting_bytes, limit_bytes });
        let here = self.group.fetch_add(bytes, Ordering::AcqRel);
        if here + bytes > GROUP_WAITING_LIMIT_BYTES {
            self.group.fetch_sub(bytes, Ordering::AcqRel);
            return busy(here, GROUP_WAITING_LIMIT_BYTES);
        }
        let node = self.node.fetch_add(bytes, Ordering::AcqRel);
        if node + bytes > NODE_WAITING_LIMIT_BYTES {
            self.release(bytes);
            return busy(node, NODE_WAITING_LIMIT_BYTES);
        }
        Ok(())
    }

    fn release(&self, bytes: usize) {
        self.group.fetch_sub(bytes, Ordering::AcqRel);
        self.node.fetch_sub(bytes, Ordering::AcqRel);
    }
}

/// Submits commands to a proposer. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ProposerHandle {
    group: Group,
    calls: mpsc::Sender<ProposalCall>,
    waiting: Arc<PendingBytes>,
    receives: SharedReceives,
    time: Arc<GroupTime>,
}

impl ProposerHandle {
    /// A handle and the proposer that serves it.
    pub(crate) fn new(
        group: Group,
        id: GroupId,
        node: Arc<AtomicUsize>,
        time: Arc<GroupTime>,
        audit: Arc<dyn EntryAudit>,
    ) -> (Self, Proposer) {
        let (send, calls) = mpsc::channel(GROUP_WAITING_LIMIT_CALLS);
        let waiting = Arc::new(PendingBytes { group: AtomicUsize::new(0), node, is_overdue: AtomicBool::new(false) });
        let handle = Self { group, calls: send, waiting, receives: Arc::default(), time };
        let Self { group, waiting, receives, time, .. } = handle.clone();
        let records = EntryRecords::default();
        (handle, Proposer { id, group, calls, held: None, waiting, receives, time, audit, records })
    }

    /// Returns the timestamp that an entry of `term` would get now.
    pub(crate) fn time(&self, term: u64) -> Millis {
        self.time.now(term)
    }

    pub(crate) fn waiting_bytes(&self) -> usize {
        self.waiting.group.load(Ordering::Acquire)
    }

    pub(crate) async fn propose(
        &self,
        only_in_term: Option<u64>,
        commands: Vec<Command>,
    ) -> Result<Vec<Reply>, ProposeError> {
        let group = self.group.id();
        let bytes = encoded_bytes(&commands);
        if !fits_into_entry(bytes, commands.len()) {
            return Err(ProposeError::TooLarge { group, bytes, limit_bytes: ENTRY_LIMIT_BYTES });
        }
        self.group.check_commits()?;
        if let Some(receive) = waiting_receives::of_call(&commands).filter(|_| only_in_term.is_none()) {
            let wait = Duration::from_millis(RECEIVE_WAIT_LIMIT_MS.min(receive.wait_ms.into()));
            return self.receive_with_next_message(receive.queue, receive.limit, wait, commands).await;
        }
        let may_refuse = commands.iter().any(adds_events);
        if may_refuse && self.is_stalled() {
            return Err(self.too_slow());
        }
        self.waiting.reserve(group, bytes)?;
        let ((replied, mut reply), claim) = (oneshot::channel(), Claim::default());
        let call = ProposalCall { commands, bytes, only_in_term, replied, claim: claim.clone() };
        if let Err(refused) = self.calls.try_send(call) {
            self.waiting.release(bytes);
            return Err(match refused {
                mpsc::error::TrySendError::Full(_) => self.busy(),
                mpsc::error::TrySendError::Closed(_) => ProposeError::NotLeading { group, leader: None },
            });
        }
        let replies = match timeout(Duration::from_millis(QUEUED_LIMIT_MS), &mut reply).await {
            Ok(replies) => replies,
            Err(_) => {
                self.waiting.is_overdue.store(true, Ordering::Release);
                if may_refuse && claim.take() {
                    return Err(self.too_slow());
                }
                reply.await
            }
        };
        replies.unwrap_or_else(|_| Err(stopped(group)))
    }

    async fn receive_with_next_message(
        &self,
        queue: u64,
        limit: u32,
        wait: Duration,
        commands: Vec<Command>,
    ) -> Result<Vec<Reply>, ProposeError> {
        let (replied, mut reply) = oneshot::channel();
        // It is no write in progress, so it has no pending bytes.
        let call = ProposalCall { commands, bytes: 0, only_in_term: None, replied, claim: Claim::default() };
        let ticket = self.receives.lock().add(queue, limit, call);
        let Some(waiting) = ticket.map(|ticket| WithdrawOnDrop(&self.receives, ticket)) else {
            return Ok(waiting_receives::no_messages());
        };
        let replies = match timeout(wait, &mut reply).await {
            Ok(replies) => replies,
            Err(_) if waiting.withdraw() => return Ok(waiting_receives::no_messages()),
            Err(_) => reply.await,
        };
        replies.unwrap_or_else(|_| Err(stopped(self.group.id())))
    }

    /// Whether an overdue write is still unfinished. Its callers may already have been told that its outcome is unknown.
    pub(crate) fn is_stalled(&self) -> bool {
        if !self.waiting.is_overdue.load(Ordering::Acquire) {
            return false;
        }
        let log = self.group.log_progress();
        let is_unfinished = self.waiting_bytes() > 0 || log.applied < log.last;
        self.waiting.is_overdue.fetch_and(is_unfinished, Ordering::AcqRel);
        is_unfinished
    }

    fn busy(&self) -> ProposeError {
        let (group, waiting_bytes) = (self.group.id(), self.waiting_bytes());
        ProposeError::Busy { group, waiting_bytes, limit_bytes: GROUP_WAITING_LIMIT_BYTES }
    }

    /// Without a majority the cause is not the load, and another group may take the events.
    fn too_slow(&self) -> ProposeError {
        match self.group.committing_term_within(Duration::MAX) {
            Some(_) => self.busy(),
            None => ProposeError::NotLeading { group: self.group.id(), leader: None },
        }
    }
}

/// Batches calls into entries. If it stops, waiting callers get an unknown-outcome error.
pub(crate) struct Proposer {
    id: GroupId,
    group: Group,
    calls: mpsc::Receiver<ProposalCall>,
    /// A call that did not fit into the previous entry.
    held: Option<ProposalCall>,
    waiting: Arc<PendingBytes>,
    receives: SharedReceives,
    time: Arc<GroupTime>,
    audit: Arc<dyn EntryAudit>,
    records: EntryRecords,
}

impl Proposer {
    /// Runs until all handles are dropped.
    pub(crate) async fn run(mut self) {
        let mut open: FuturesUnordered<PortFuture<'static, AnsweredEntry>> = FuturesUnordered::new();
        let mut previous = None;
        loop {
            // If a call's size or term kept it out of the previous batch, propose it without waiting for that batch.
            if open.len() >= GROUP_OPEN_LIMIT_ENTRIES + usize::from(self.held.is_some()) {
                previous = open.next().await;
                continue;
            }
            let was_idle = self.held.is_none() && self.calls.is_empty();
            let first = match self.held.take() {
                Some(call) => call,
                None => tokio::select! {
                    biased;
                    Some(_) = open.next() => continue,
                    call = self.calls.recv() => match call {
                        Some(call) => call,
                        None => break,
                    },
                },
            };
            let batch = self.gather(first, previous.take(), was_idle).await;
            if let Some(answered) = self.submit(batch).await {
                open.push(answered);
            }
        }
        while open.next().await.is_some() {}
    }

    /// Batches the calls that are queued. If many puts are open, it waits briefly for the callers of the previous entry.
    async fn gather(
        &mut self,
        first: ProposalCall,
        previous: Option<AnsweredEntry>,
        was_idle: bool,
    ) -> Vec<ProposalCall> {
        // The dispatcher's commands are tied to the current term, in which all others are written too.
        let current_term = self.group.term();
        let term_of = |call: &ProposalCall| call.only_in_term.or(current_term);
        let (term, mut bytes, mut commands) = (term_of(&first), first.bytes, first.commands.len());
        let mut batch = vec![first];
        let (mut events, mut wanted) = (put_load(&batch).events, None);
        while bytes < ENTRY_SOFT_BYTES && commands < ENTRY_LIMIT_COMMANDS {
            let mut call = self.calls.try_recv().ok();
            if let (None, Some(previous)) = (&call, &previous) {
                // Calls that end an idle time are taken to come from the callers that were just answered.
                let queued = || if was_idle { Load::default() } else { put_load(&batch) };
                let wanted = *wanted.get_or_insert_with(|| batch_target::events_wanted(previous.load, queued()));
                let until = previous.at + Duration::from_micros(BATCH_WAIT_LIMIT_US);
                if events < wanted {
                    call = timeout_at(until, self.calls.recv()).await.ok().flatten();
                }
            }
            let Some(call) = call else { break };
            let fits = bytes + call.bytes <= ENTRY_SOFT_BYTES && commands + call.commands.len() <= ENTRY_LIMIT_COMMANDS;
            if term_of(&call) != term || !fits {
                self.held = Some(call);
                break;
            }
            bytes += call.bytes;
            commands += call.commands.len();
            events += put_load(std::slice::from_ref(&call)).events;
            batch.push(call);
        }
        batch
    }

    /// Appends the receives that wait for the batch's messages, as far as they fit.
    fn add_waiting_receives(&self, batch: &mut Vec<ProposalCall>) {
        let mut bytes: usize = batch.iter().map(|call| call.bytes).sum();
        let mut count: usize = batch.iter().map(|call| call.commands.len()).sum();
        let fits = |call: &ProposalCall| {
            (bytes, count) = (bytes + encoded_bytes(&call.commands), count + call.commands.len());
            fits_into_entry(bytes, count)
        };
        let receives = self.receives.lock().take_for(batch.iter().flat_map(|call| &call.commands), fits);
        batch.extend(receives);
    }

    async fn submit(&mut self, mut batch: Vec<ProposalCall>) -> Option<PortFuture<'static, AnsweredEntry>> {
        for withdrawn in batch.extract_if(.., |call| !call.claim.take()) {
            self.waiting.release(withdrawn.bytes);
        }
        if batch.is_empty() {
            return None;
        }
        self.add_waiting_receives(&mut batch);
        let load = put_load(&batch);
        // If that term has just ended, nothing is written, and each caller is told that this node does not lead.
        let only_in_term = batch.iter().find_map(|call| call.only_in_term);
        let term = only_in_term.or_else(|| self.group.term()).unwrap_or_default();
        let time = self.time.now(term);
        let mut callers = VecDeque::with_capacity(batch.len());
        let mut commands = Vec::new();
        for mut call in batch {
            if let Some(Command { kind: Some(Kind::AuditRecord(record)) }) =
                call.commands.pop_if(|last| last.is_audit_record())
            {
                self.records.push(commands.len()..commands.len() + call.commands.len(), &record);
            }
            callers.push_back((call.replied, call.commands.len(), call.bytes));
            commands.extend(call.commands);
        }
        let clear = commands.iter().all(is_clear);
        let entry = Entry { time_ms: time.0, only_in_term: only_in_term.unwrap_or_default(), commands };
        let bytes = codec::encode(&entry);
        let (id, waiting) = (self.id, Arc::clone(&self.waiting));
        let submitted = match self.records.finish(&*self.audit, id) {
            Ok(records) => self.group.submit(encode::proposal(bytes, clear, records), only_in_term).await,
            Err(error) => Err(error),
        };
        match submitted {
            Ok(answer) => Some(Box::pin(async move {
                let answer = answer.await.map(|(_, answer)| answer);
                send_replies(id, callers, answer, &waiting);
                AnsweredEntry { load, at: runtime::now() }
            })),
            Err(error) => {
                send_replies(id, callers, Err(error), &waiting);
                None
            }
        }
    }
}

/// Whether a command contains only uids, integers, MACs and encrypted frames. Error texts, attributes and origins still
/// need encryption.
fn is_clear(command: &Command) -> bool {
    match &command.kind {
        Some(Kind::Append(append)) => append.origin.is_none(),
        Some(Kind::AppendTransfer(transfer)) => transfer.origin.is_none(),
        Some(Kind::Attempts(list)) => list.attempts.iter().all(|it| it.code.is_empty() && it.message.is_empty()),
        Some(Kind::Checkpoint(_) | Kind::Attach(_) | Kind::Receive(_) | Kind::Settle(_)) => true,
        Some(Kind::Tombstone(_) | Kind::Enqueue(_) | Kind::Expire(_) | Kind::ExpireArchive(_) | Kind::Measure(_)) => {
            true
        }
        Some(Kind::SendMessages(_) | Kind::Redeliver(_) | Kind::AppendLog(_)) => true,
        // Its error is encrypted already.
        Some(Kind::Fail(_)) => true,
        Some(Kind::CloseAttempt(_) | Kind::ExpireTokens(_) | Kind::UnblockKey(_) | Kind::MoveSlots(_)) => true,
        Some(Kind::Detach(detach)) => detach.pending.iter().all(|owed| owed.fault.is_empty()),
        Some(Kind::ControlReplay(_) | Kind::ForgetReplay(_) | Kind::CountUsage(_)) => true,
        Some(Kind::AdvanceReplay(step)) => {
            step.progress.waiting_for.is_empty() && step.progress.counts.rules.is_empty()
        }
        Some(Kind::DeadLetter(_) | Kind::AuditRecord(_)) | None => false,
    }
}

fn send_replies(
    group: GroupId,
    callers: VecDeque<(ReplySender, usize, usize)>,
    answer: Result<ApplyReply, ProposeError>,
    waiting: &PendingBytes,
) {
    if answer.is_ok() {
        waiting.is_overdue.store(false, Ordering::Release);
    }
    let mut answer = answer.map(|answer| match answer {
        ApplyReply::Shard(replies) => replies.into_iter(),
        ApplyReply::Nothing | ApplyReply::Control(_) => Vec::new().into_iter(),
    });
    for (replied, count, bytes) in callers {
        waiting.release(bytes);
        let mine = match &mut answer {
            Ok(replies) => {
                let mine: Vec<Reply> = replies.take(count).collect();
                if mine.len() == count {
                    Ok(mine)
                } else {
                    Err(ProposeError::Unknown { group, why: "the state machine returned too few replies".to_owned() })
                }
            }
            Err(error) => Err(error.clone()),
        };
        // The caller may have stopped waiting.
        let _ = replied.send(mine);
    }
}
