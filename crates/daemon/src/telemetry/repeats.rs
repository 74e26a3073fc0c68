//! Limits how often each statement in the code writes to the daemon's log.
//!
//! Many lines are caused by a client, even by one without credentials, and the thread that serves it waits until its
//! line is written. A flood would delay all accounts, and make the system's journal drop the lines that matter.
//! Errors are not limited, because each may be the only trace of a bug or of an unusable resource.

use std::collections::HashMap;
use std::sync::Arc;

use bascule_model::ambient::Clock;
use bascule_model::time::BootMillis;
use parking_lot::Mutex;
use tracing::callsite::Identifier;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata};
use tracing_subscriber::layer::{Context, Filter};

use super::line::LogFields;

/// Maximum lines of one statement in a period.
const LOG_REPEATS_LIMIT_COUNT: usize = 200;
/// The length of a period.
pub const LOG_REPEATS_PERIOD_MS: u64 = 10_000;

/// The filter. Its clones share their counts.
#[derive(Clone)]
pub struct RepeatLimit {
    clock: Arc<dyn Clock>,
    state: Arc<Mutex<LimitState>>,
}

#[derive(Default)]
struct LimitState {
    is_off: bool,
    /// The start of each statement's period, and its lines in that period.
    written: HashMap<Identifier, (BootMillis, usize)>,
    omitted: HashMap<Identifier, OmittedLines>,
}

struct OmittedLines {
    since: BootMillis,
    first_message: String,
    count: u64,
}

impl RepeatLimit {
    /// Creates a filter that has seen no lines.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, state: Arc::default() }
    }

    /// An operator who turns on `debug` or `trace` gets every line.
    pub fn set_level(&self, level: Level) {
        self.state.lock().is_off = level > Level::INFO;
    }

    /// Logs how many lines were omitted, for each statement whose first such line is at least `age_ms` old.
    pub fn report(&self, age_ms: u64) {
        let now = self.clock.boot();
        let is_due = |lines: &OmittedLines| now.since(lines.since) >= age_ms;
        let due: Vec<_> = self.state.lock().omitted.extract_if(|_, lines| is_due(lines)).collect();
        for (_, OmittedLines { first_message, count, .. }) in due {
            tracing::warn!(
                count,
                first_message,
                "lines of this log were omitted, because they repeated too often; `log.level = debug` shows all"
            );
        }
    }
}

impl<S> Filter<S> for RepeatLimit {
    fn event_enabled(&self, event: &Event<'_>, _: &Context<'_, S>) -> bool {
        let (now, statement) = (self.clock.boot(), event.metadata().callsite());
        let mut state = self.state.lock();
        if state.is_off || *event.metadata().level() == Level::ERROR {
            return true;
        }
        let (began, lines) = state.written.entry(statement.clone()).or_insert((now, 0));
        if now.since(*began) >= LOG_REPEATS_PERIOD_MS {
            (*began, *lines) = (now, 0);
        }
        if *lines < LOG_REPEATS_LIMIT_COUNT {
            *lines += 1;
            return true;
        }
        if let Some(omitted) = state.omitted.get_mut(&statement) {
            omitted.count += 1;
            return false;
        }
        // Formatting runs the caller's code, and a panic in it is logged.
        drop(state);
        let mut fields = LogFields::default();
        event.record(&mut fields);
        let first = OmittedLines { since: now, first_message: fields.message, count: 0 };
        self.state.lock().omitted.entry(statement).or_insert(first).count += 1;
        false
    }

    fn enabled(&self, _: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        true
    }

    fn callsite_enabled(&self, _: &'static Metadata<'static>) -> Interest {
        Interest::always()
    }

    /// Without a hint, the log level's own hint would be ignored, and disabled statements would cost more.
    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::TRACE)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use bascule_model::time::Millis;
    use tracing_subscriber::layer::SubscriberExt;
    use tracing_subscriber::{Layer, Registry};

    use super::*;

    #[derive(Clone, Default)]
    struct Recorder {
        now_ms: Arc<AtomicU64>,
        lines: Arc<Mutex<Vec<LogFields>>>,
    }

    impl Clock for Recorder {
        fn wall(&self) -> Millis {
            Millis(0)
        }

        fn boot(&self) -> BootMillis {
            BootMillis(self.now_ms.load(Ordering::Relaxed))
        }
    }

    impl Layer<Registry> for Recorder {
        fn on_event(&self, event: &Event<'_>, _: Context<'_, Registry>) {
            let mut fields = LogFields::default();
            event.record(&mut fields);
            self.lines.lock().push(fields);
        }
    }

    #[test]
    fn a_flood_is_counted_and_hides_no_other_message() {
        let recorder = Recorder::default();
        let limit = RepeatLimit::new(Arc::new(recorder.clone()));
        let subscriber = tracing_subscriber::registry().with(recorder.clone().with_filter(limit.clone()));
        let _guard = tracing::subscriber::set_default(subscriber);
        let (most, period) = (LOG_REPEATS_LIMIT_COUNT, LOG_REPEATS_PERIOD_MS);
        for (now_ms, level, logged, written, reported) in [
            (0, Level::INFO, most + 7, most, None),
            (period - 1, Level::INFO, 2, 0, None),
            (period, Level::INFO, most, most, Some(9)),
            (period, Level::DEBUG, 3 * most, 3 * most, None),
            (period, Level::WARN, 1, 0, None),
            (2 * period, Level::INFO, 0, 0, Some(1)),
            (9 * period, Level::INFO, 0, 0, None),
        ] {
            recorder.now_ms.store(now_ms, Ordering::Relaxed);
            limit.set_level(level);
            (0..logged).for_each(|call| tracing::warn!(call, "denied"));
            tracing::warn!("another");
            let lines: Vec<_> = recorder.lines.lock().drain(..).map(|line| line.message).collect();
            assert_eq!(lines, [vec!["denied"; written], vec!["another"]].concat(), "{now_ms} {level}");
            limit.report(period);
            let reports: Vec<_> = recorder.lines.lock().drain(..).map(|line| line.others).collect();
            let expected = reported.map(|count| vec![("count", count.into()), ("first_message", "denied".into())]);
            assert_eq!(reports, Vec::from_iter(expected), "{now_ms} {level}");
        }
        (0..=most).for_each(|rule| tracing::error!(rule, "unusable"));
        assert_eq!(recorder.lines.lock().len(), most + 1);
    }
}
