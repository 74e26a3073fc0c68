//! The worker: takes each order from the queue `packing`, and puts an event for its parcel.

use std::error::Error;
use std::future::pending;

use bascule_api::client::Client;
use bascule_api::client::consumer::ConsumeOptions;
use bascule_api::client::event::Event;
use bascule_api::v1::QueueMessage;
use serde_json::{Value, json};

type Failure = Box<dyn Error + Send + Sync>;

/// If this fails, the message comes again when its visibility timeout ends.
async fn pack(client: &Client, body: &str) -> Result<(), Failure> {
    let order = &serde_json::from_str::<Value>(body)?["detail"];
    let parcel = json!({ "order": order["order"], "country": order["country"] });
    // A message can come twice. The bus then recognizes the token, and does not store a second parcel.
    let token = format!("parcel-{}", order["order"]);
    client.put_event(Event::new("shop.packer", "Parcel", &parcel)?.with_bus("shop").with_client_token(token)).await?;
    Ok(())
}

#[tokio::main]
#[expect(clippy::print_stderr, reason = "a worker of this size needs no logging library")]
async fn main() -> Result<(), Failure> {
    let client = &Client::from_env()?;
    let options = ConsumeOptions { concurrency: 4, ..ConsumeOptions::default() };
    let handler = |message: QueueMessage| async move {
        pack(client, &message.body).await.inspect_err(|error| eprintln!("packer: {error}"))
    };
    client.consume("packing", options, handler, pending()).await?;
    Ok(())
}
