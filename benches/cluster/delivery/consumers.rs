//! Runs consumers on threads of their own, so that their processor time can be counted separately.

use std::time::Duration;

use anyhow::Context as _;
use bascule_bench_cluster::machine;
use bascule_tests::Outcome;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;
use tokio::task::JoinSet;

const THREAD_NAME: &str = "consumer";
/// How long consumers may take to finish their acknowledgements.
const STOP_LIMIT: Duration = Duration::from_secs(60);

/// Becomes true when the consumers are to stop.
pub type Stop = watch::Receiver<bool>;

/// Starts the threads. A consumer must also open its connections there, or their tasks run elsewhere.
///
/// # Errors
/// Fails if a thread cannot be started.
pub fn runtime() -> Outcome<Runtime> {
    Ok(Builder::new_multi_thread().thread_name(THREAD_NAME).enable_all().build()?)
}

/// Returns the processor time of all consumers so far, in seconds.
///
/// # Errors
/// Fails if `/proc` is unavailable.
pub fn processor_time() -> Outcome<f64> {
    machine::of_threads(THREAD_NAME)
}

/// The consumers of one measurement.
#[derive(Default)]
pub struct Consumers {
    stop: watch::Sender<bool>,
    tasks: JoinSet<Outcome>,
}

impl Consumers {
    /// Starts a consumer.
    pub fn spawn<F>(&mut self, runtime: &Handle, consume: impl FnOnce(Stop) -> F)
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        self.tasks.spawn_on(consume(self.stop.subscribe()), runtime);
    }

    /// Stops the consumers and waits for them.
    ///
    /// # Errors
    /// Fails if one of them has failed, or does not stop in time.
    pub async fn stop(self) -> Outcome {
        self.stop.send_replace(true);
        let ended = tokio::time::timeout(STOP_LIMIT, self.tasks.join_all()).await;
        ended.context("a consumer does not stop")?.into_iter().collect::<Outcome>().context("a consumer failed")
    }
}
