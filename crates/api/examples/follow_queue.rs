//! Subscribes to a queue and deletes each message after handling it.
//!
//! Run `cargo run -p bascule-api --features client --example follow_queue -- ENDPOINT CA CERTIFICATE KEY
//! QUEUE` with the values from the context file that `basculed dev` writes. The example reconnects if the daemon
//! restarts.

use std::error::Error;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::sync::Arc;

use bascule_api::client::Context;
use bascule_api::client::subscription::Following;
use bascule_model::ambient::{Entropy, NoEntropy};

/// System randomness for retry jitter.
struct System;

impl Entropy for System {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), NoEntropy> {
        File::open("/dev/urandom").and_then(|mut file| file.read_exact(buffer)).map_err(|_| NoEntropy)
    }
}

/// Passes each message body to `handle` until it returns `true`. If `handle` fails, the message is redelivered.
///
/// # Errors
/// Fails if connecting fails or the server returns a permanent error.
pub async fn follow(
    context: &Context,
    queue: &str,
    mut handle: impl FnMut(&str) -> Result<bool, String>,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let session = context.connect(Arc::new(System)).await?;
    let following = Following { queue_name: queue.to_owned(), credits: 100, visibility_timeout: Some(30) };
    let mut subscription = session.subscribe(following).await?;
    loop {
        let message = subscription.message().await?;
        let receipt = vec![message.receipt_handle];
        match handle(&message.body) {
            Ok(enough) => {
                subscription.ack(receipt).await?;
                if enough {
                    // Waits until every ack is confirmed. Unhandled messages return to the queue.
                    subscription.close().await?;
                    return Ok(());
                }
            }
            Err(_) => subscription.nack(receipt, 5).await?,
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let given: Vec<String> = std::env::args().skip(1).collect();
    let [endpoint, ca, cert, key, queue] = given.as_slice() else {
        return Err("usage: follow_queue ENDPOINT CA CERTIFICATE KEY QUEUE".into());
    };
    let context = Context { endpoint: endpoint.clone(), ca: fs::read(ca)?, cert: fs::read(cert)?, key: fs::read(key)? };
    let print = |body: &str| writeln!(io::stdout(), "{body}").map(|()| false).map_err(|error| error.to_string());
    follow(&context, queue, print).await
}
