//! The background task of a subscription. It runs the streams and the calls that the buffer asks for, also while the
//! application is busy.

use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::Notify;
use tonic::Status;

use super::buffer::{Call, CallResult, SubscriptionBuffer};
use super::nodes::Stream;
use super::receipts::{Receipts, is_transient};
use super::{Heard, ended, map_transport_error};
use crate::client::retry::{Repeat, Schedule};
use crate::client::runtime::{Stopwatch, sleep_ms};
use crate::error::Error;
use crate::limits::{SUBSCRIBE_CALL_MAX_MS, SUBSCRIBE_CLOSE_MAX_MS, SUBSCRIBE_QUIET_MS, SUBSCRIBE_TICK_MS};
use crate::reasons::Reason;
use crate::v1::subscribe_response::Event;

/// What a subscription shares with its task. Each `Notify` has one waiter.
pub(super) struct Shared {
    held: Mutex<SubscriptionBuffer>,
    pub(super) receipts: Receipts,
    pub(super) time: Stopwatch,
    pub(super) wake_caller: Notify,
    pub(super) wake_stream: Notify,
    pub(super) dropped: Notify,
    wake_calls: Notify,
}

impl Shared {
    pub(super) fn new(held: SubscriptionBuffer, receipts: Receipts) -> Self {
        let [wake_caller, wake_stream, dropped, wake_calls] = [(); 4].map(|()| Notify::new());
        Self {
            held: Mutex::new(held),
            receipts,
            time: Stopwatch::start(),
            wake_caller,
            wake_stream,
            dropped,
            wake_calls,
        }
    }

    pub(super) fn held(&self) -> MutexGuard<'_, SubscriptionBuffer> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn close(&self) {
        self.held().close();
        self.wake_stream.notify_one();
    }

    /// Runs until the subscription is closed and its messages are returned.
    pub(super) async fn run(self: Arc<Self>, first: Stream) {
        let streams = async {
            Box::pin(self.run_streams(first)).await;
            self.held().ended();
            self.wake_calls.notify_one();
            sleep_ms(SUBSCRIBE_CALL_MAX_MS).await;
        };
        let dropped = async {
            self.dropped.notified().await;
            sleep_ms(SUBSCRIBE_CLOSE_MAX_MS).await;
        };
        tokio::select! {
            () = streams => {}
            () = self.run_calls() => {}
            () = dropped => {}
        }
        // Messages can outlive the subscription. They must not keep its connection open, with credentials that may be old.
        self.receipts.nodes.leave();
    }

    async fn until(&self, is_met: fn(&SubscriptionBuffer) -> bool) {
        while !is_met(&self.held()) {
            self.wake_stream.notified().await;
        }
    }

    async fn run_streams(&self, first: Stream) {
        let nodes = &self.receipts.nodes;
        let schedule = Schedule { attempts_max_count: u32::MAX, ..nodes.schedule() };
        let (mut opened, mut failures) = (Ok(first), 0_u32);
        loop {
            let (was_open, result) = match opened {
                Ok(stream) => (true, self.run_stream(stream, &mut failures).await),
                Err(status) => (false, Err(status)),
            };
            self.held().ended();
            let mut pause = None;
            if let Err(status) = result {
                nodes.leave();
                failures = failures.saturating_add(1);
                pause =
                    schedule.wait(failures, Repeat::Freely, &map_transport_error(&status), nodes.random().unwrap_or(0));
                match pause {
                    Some(_) if was_open => self.held().push_status(ended(&status)),
                    Some(_) => {}
                    None => self.held().failed(Error::from(status)),
                }
            }
            self.wake_caller.notify_one();
            self.wake_calls.notify_one();
            self.until(|held| held.needs_stream() || held.is_finished()).await;
            let reopen = async {
                tokio::time::sleep(pause.unwrap_or_default()).await;
                let first = self.held().start_stream();
                nodes.reopen(first).await
            };
            opened = tokio::select! {
                biased;
                () = self.until(SubscriptionBuffer::is_finished) => return,
                opened = reopen => opened,
            };
        }
    }

    /// Succeeds if the buffer asked for the end of the stream.
    async fn run_stream(&self, stream: Stream, failures: &mut u32) -> Result<(), Status> {
        let Stream { requests, mut responses, session } = stream;
        let mut requests = Some(requests);
        loop {
            let send = async {
                while let Some(sender) = &requests {
                    let (unsent, is_ending) = {
                        let mut held = self.held();
                        (held.unsent(), held.is_ending())
                    };
                    // If this side is closed, the responses report why.
                    unsent.into_iter().for_each(|request| drop(sender.send(request)));
                    if is_ending {
                        // The server then stops sending messages, answers the requests, and closes.
                        requests = None;
                    } else {
                        self.wake_stream.notified().await;
                    }
                }
                let awaits_results = self.held().awaits_results();
                if awaits_results { pending().await } else { sleep_ms(SUBSCRIBE_QUIET_MS).await }
            };
            let response = tokio::select! {
                biased;
                () = send => return Err(Status::unavailable("the node did not close the stream")),
                response = responses.message() => response?,
                () = self.receipts.nodes.silence(&session) => return Err(Status::unavailable("the node stopped responding")),
            };
            match response {
                Some(response) => self.handle(response.event).await,
                None if requests.is_none() && !self.held().awaits_results() => return Ok(()),
                None => return Err(Status::unavailable("the stream ended")),
            }
            *failures = 0;
            self.wake_caller.notify_one();
        }
    }

    async fn handle(&self, event: Option<Event>) {
        match event {
            Some(Event::Messages(it)) => self.held().messages(it.messages, self.time.ms()),
            Some(Event::Settled(it)) => self.held().settled(it.results),
            Some(Event::State(told)) => {
                self.learn_timeout(told.visibility_timeout).await;
                self.held().push_status(Heard::State { state: told.state(), reason: told.reason });
            }
            // Ignore event types from newer servers.
            None => {}
        }
    }

    /// Every stream reports a state before its first message.
    async fn learn_timeout(&self, told: Option<u32>) {
        if !self.held().needs_timeout(told) {
            return;
        }
        let began_ms = self.time.ms();
        let timeout_s = self.receipts.timeout_s().await;
        self.held().described(timeout_s, began_ms, self.time.ms());
    }

    async fn run_calls(&self) {
        let mut open = FuturesUnordered::new();
        loop {
            let due = self.held().due_calls(self.time.ms());
            open.extend(due.into_iter().map(|(handle, call)| self.call(handle, call)));
            if self.held().is_released() {
                return;
            }
            // The buffer may have given up, and a caller that waits must show that it is not stuck.
            self.wake_stream.notify_one();
            self.wake_caller.notify_one();
            tokio::select! {
                Some(()) = open.next() => {}
                () = self.wake_calls.notified() => {}
                () = sleep_ms(SUBSCRIBE_TICK_MS) => {}
            }
        }
    }

    async fn call(&self, handle: String, call: Call) {
        let sent_ms = self.time.ms();
        let result = match call {
            Call::Release => {
                self.receipts.release(&handle).await;
                CallResult::Released
            }
            Call::Extend { seconds } => match self.receipts.extend(&handle, seconds).await {
                Ok(()) => CallResult::Hidden { until_ms: sent_ms + u64::from(seconds) * 1_000 },
                Err(Error::Refused(refusal)) if refusal.reason == Reason::AccessDenied => CallResult::Denied,
                Err(error) if is_transient(&error) => CallResult::Failed,
                Err(_) => CallResult::Lost,
            },
        };
        self.held().called(&handle, result);
    }
}
