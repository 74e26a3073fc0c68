//! Tests of batching, with a sink whose calls end when the test says so.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;

use bascule_model::id::DeliveryId;
use bascule_model::target::HttpParameters;

use super::*;

/// Notes each call, and answers by the message's text once it gets a permit.
struct Gated {
    calls: Mutex<Vec<String>>,
    permits: Semaphore,
}

impl BatchSink for Gated {
    fn send<'a>(&'a self, batch: &'a [Message]) -> PortFuture<'a, Vec<Answer>> {
        let texts: Vec<&str> = batch.iter().map(|it| std::str::from_utf8(&it.body).unwrap()).collect();
        self.calls.lock().push(texts.join(" "));
        Box::pin(async move {
            self.permits.acquire().await.unwrap().forget();
            assert!(!texts.contains(&"panic"), "a defect");
            if texts.contains(&"bad") {
                return vec![Answer::Joint(AttemptOutcome::missing("bad")); texts.len()];
            }
            if texts.contains(&"silent") {
                pending::<()>().await;
            }
            texts.into_iter().filter(|text| *text != "lost").map(AttemptOutcome::missing).map(Answer::Own).collect()
        })
    }

    fn check(&self) -> PortFuture<'_, Result<String, AttemptOutcome>> {
        Box::pin(std::future::pending())
    }
}

fn setup(limits: CallLimits) -> (Arc<Gated>, Batcher) {
    let sink = Arc::new(Gated { calls: Mutex::default(), permits: Semaphore::new(0) });
    (Arc::clone(&sink), Batcher::new(sink, limits))
}

const fn limits(concurrent: usize, batch_events: usize, batch_bytes: usize) -> CallLimits {
    CallLimits { timeout: Duration::from_secs(60), concurrent, batch_events, batch_bytes }
}

fn attempt<'a>(
    batcher: &'a Batcher,
    text: &'static str,
    abandoned: &Arc<AtomicBool>,
) -> PortFuture<'a, AttemptOutcome> {
    let (delivery, body) = (DeliveryId([0; 16]), Bytes::from(text));
    let message = Message {
        delivery,
        event: Bytes::new(),
        body,
        trace_header: None,
        trace: None,
        http: HttpParameters::default(),
        order: None,
        attributes: Vec::new(),
        deduplication_id: None,
        record_key: None,
        answer: None,
    };
    let abandoned = Arc::clone(abandoned);
    Box::pin(batcher.send(message, Arc::new(move || !abandoned.load(Ordering::Acquire))))
}

/// Runs an attempt until it waits for the sink or for a slot. It yields once before its call.
fn advance(attempt: &mut PortFuture<'_, AttemptOutcome>) {
    for _ in 0..2 {
        assert_eq!((&mut *attempt).now_or_never(), None);
    }
}

fn start<'a>(batcher: &'a Batcher, text: &'static str, abandoned: &Arc<AtomicBool>) -> PortFuture<'a, AttemptOutcome> {
    let mut attempt = attempt(batcher, text, abandoned);
    advance(&mut attempt);
    attempt
}

#[tokio::test]
async fn attempts_that_start_together_share_a_call_although_slots_are_free() {
    let ((sink, batcher), wanted) = (setup(limits(9, 10, 100)), Arc::default());
    let texts = ["a", "b", "c"];
    sink.permits.add_permits(texts.len());
    let outcomes = join_all(texts.map(|text| attempt(&batcher, text, &wanted))).await;
    assert_eq!(outcomes, texts.map(AttemptOutcome::missing));
    assert_eq!(*sink.calls.lock(), ["a b c"]);
}

#[tokio::test]
async fn waiting_messages_share_calls_within_the_limits() {
    let texts = ["a", "b", "cc", "ddd", "eeeeeeee", "f"];
    for (limits, at_once, all) in [
        (limits(1, 10, 100), 1, &["a", "b cc ddd eeeeeeee f"][..]),
        (limits(2, 10, 100), 2, &["a", "b", "cc ddd eeeeeeee f"]),
        (limits(1, 2, 100), 1, &["a", "b cc", "ddd eeeeeeee", "f"]),
        (limits(1, 10, 6), 1, &["a", "b cc ddd", "eeeeeeee", "f"]),
        (limits(9, 10, 100), 6, &texts),
    ] {
        let ((sink, batcher), wanted) = (setup(limits), Arc::default());
        let attempts = texts.map(|text| start(&batcher, text, &wanted));
        assert_eq!(*sink.calls.lock(), all[..at_once], "{limits:?}");
        sink.permits.add_permits(all.len());
        assert_eq!(join_all(attempts).await, texts.map(AttemptOutcome::missing), "{limits:?}");
        assert_eq!(*sink.calls.lock(), all, "{limits:?}");
    }
}

#[tokio::test]
async fn a_message_is_not_sent_once_its_attempt_is_over() {
    let (sink, batcher) = setup(limits(1, 10, 100));
    let (wanted, abandoned): (Arc<AtomicBool>, Arc<AtomicBool>) = Default::default();
    let attempts = [
        start(&batcher, "first", &wanted),
        start(&batcher, "abandoned", &abandoned),
        start(&batcher, "second", &wanted),
        start(&batcher, "abandoned", &abandoned),
    ];
    drop(start(&batcher, "dropped", &wanted));
    abandoned.store(true, Ordering::Release);
    sink.permits.add_permits(9);
    let [first, second] = ["first", "second"].map(AttemptOutcome::missing);
    assert_eq!(join_all(attempts).await, [first, AttemptOutcome::interrupted(), second, AttemptOutcome::interrupted()]);
    assert_eq!(*sink.calls.lock(), ["first", "second"]);
    assert!(batcher.waiting.lock().is_empty());
}

#[tokio::test]
async fn a_dropped_call_frees_its_slot_and_postpones_its_other_messages() {
    let ((sink, batcher), wanted) = (setup(limits(1, 10, 100)), Arc::default());
    let [first, mut caller, passenger] = ["a", "b", "c"].map(|text| start(&batcher, text, &wanted));
    drop(first);
    advance(&mut caller);
    drop(caller);
    assert_eq!(passenger.await, AttemptOutcome::interrupted());
    assert_eq!(*sink.calls.lock(), ["a", "b c"]);
    assert_eq!(batcher.slots.available_permits(), 1);
}

#[tokio::test]
async fn a_faulty_or_silent_sink_costs_one_attempt() {
    let limits = CallLimits { timeout: Duration::from_millis(200), ..limits(1, 10, 100) };
    let ((sink, batcher), wanted) = (setup(limits), Arc::default());
    assert_eq!(start(&batcher, "slow", &wanted).await, limits.timed_out());
    assert_eq!(batcher.check().await, Err(limits.timed_out()));
    for (text, expected) in [("panic", defect()), ("lost", defect()), ("fine", AttemptOutcome::missing("fine"))] {
        let attempt = start(&batcher, text, &wanted);
        sink.permits.add_permits(1);
        assert_eq!(attempt.await, expected, "{text}");
    }
}

#[tokio::test]
async fn a_refused_call_is_halved_and_no_half_waits_for_the_other() {
    let ((sink, batcher), wanted) = (setup(limits(4, 10, 100)), Arc::default());
    sink.permits.add_permits(99);
    let texts = ["bad", "a", "b", "c"];
    let others = join_all(texts.map(|text| attempt(&batcher, text, &wanted)));
    tokio::select! {
        biased;
        outcome = attempt(&batcher, "silent", &wanted) => panic!("{outcome:?}"),
        outcomes = others => assert_eq!(outcomes, texts.map(AttemptOutcome::missing)),
    }
    sink.calls.lock().sort();
    assert_eq!(*sink.calls.lock(), ["a b c", "bad", "silent", "silent bad", "silent bad a b c"]);
}
