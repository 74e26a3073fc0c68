//! Queue consumers, one per node, that receive, record and delete messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bascule_api::client::{Context, Deadlines};
use bascule_tests::Outcome;
use bascule_tests::client::Client;
use bascule_tests::ledger::{ReceivedEvent, read_event};
use tokio::task::JoinSet;

/// The visibility timeout of received messages.
const HIDDEN_S: u32 = 10;
/// Call timeout, including the one-second long poll.
const ANSWER_LIMIT_MS: u64 = 5_000;
/// A pause before a node is asked again.
const AGAIN_PAUSE: Duration = Duration::from_millis(100);

/// Running consumers.
#[derive(Debug)]
pub struct Consumers {
    tasks: JoinSet<()>,
    state: Arc<DemoConsumerState>,
}

#[derive(Debug, Default)]
struct DemoConsumerState {
    stop: AtomicBool,
    /// Received messages, deduplicated by message id.
    messages: Mutex<BTreeMap<String, ReceivedEvent>>,
}

impl Consumers {
    /// Starts one consumer per context.
    #[must_use]
    pub fn start(contexts: Vec<Context>, queue: &'static str) -> Self {
        let state = Arc::new(DemoConsumerState::default());
        let mut tasks = JoinSet::new();
        for context in contexts {
            tasks.spawn(consume(context, queue, Arc::clone(&state)));
        }
        Self { tasks, state }
    }

    /// The events of all messages so far.
    #[must_use]
    pub fn events(&self) -> BTreeSet<String> {
        let messages = self.state.messages.lock().unwrap_or_else(PoisonError::into_inner);
        messages.values().map(|arrived| arrived.id.clone()).collect()
    }

    /// Stops the consumers after their in-flight calls and returns each message once.
    ///
    /// # Errors
    /// Fails if a consumer panicked.
    pub async fn stop(mut self) -> Outcome<Vec<ReceivedEvent>> {
        self.state.stop.store(true, Ordering::Relaxed);
        while let Some(ended) = self.tasks.join_next().await {
            ended?;
        }
        let messages = std::mem::take(&mut *self.state.messages.lock().unwrap_or_else(PoisonError::into_inner));
        Ok(messages.into_values().collect())
    }
}

async fn consume(context: Context, queue: &str, state: Arc<DemoConsumerState>) {
    let mut client = None;
    while !state.stop.load(Ordering::Relaxed) {
        let done = match &client {
            Some(client) => take(client, queue, &state).await,
            None => match connect(&context).await {
                Ok(open) => {
                    client = Some(open);
                    Ok(())
                }
                Err(error) => Err(error),
            },
        };
        if done.is_err() {
            // The node is down or partitioned. Undeleted messages will be received again through any node.
            client = None;
            tokio::time::sleep(AGAIN_PAUSE).await;
        }
    }
}

async fn connect(context: &Context) -> Outcome<Client> {
    let client = Client::connect(context).await?;
    let deadlines = Deadlines { attempt_ms: ANSWER_LIMIT_MS, call_ms: ANSWER_LIMIT_MS };
    Ok(Client::over(client.session().clone().with_deadlines(deadlines)))
}

async fn take(client: &Client, queue: &str, state: &DemoConsumerState) -> Outcome {
    let received = client.receive(queue, Some(HIDDEN_S)).await?;
    let handles: Vec<String> = received.iter().map(|message| message.receipt_handle.clone()).collect();
    {
        let mut messages = state.messages.lock().unwrap_or_else(PoisonError::into_inner);
        for message in received {
            let arrived = read_event(&message.body).unwrap_or_default();
            messages.insert(message.message_id, arrived);
        }
    }
    if handles.is_empty() { Ok(()) } else { client.delete(queue, handles).await }
}
