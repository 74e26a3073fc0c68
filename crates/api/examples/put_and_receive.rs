//! Puts one event, receives it from the queue `orders` and acknowledges it. `docs/guides/clients.md` sets up the route.
//!
//! Run `cargo run -p bascule-api --features client --example put_and_receive -- CONTEXT`.

use std::error::Error;
use std::io::{self, Write};
use std::path::Path;

use bascule_api::client::Client;
use serde_json::json;

/// Writes the received event to `out`.
///
/// # Errors
/// Fails if the context cannot be used, or a call fails.
pub async fn run(context: &Path, out: &mut impl Write) -> Result<(), Box<dyn Error + Send + Sync>> {
    let client = Client::from_context(context)?;
    client.put("shop", "Order", json!({ "id": 1 })).await?;
    let mut orders = client.subscribe("orders").await?;
    let message = orders.receive().await?;
    writeln!(out, "{}", message.body)?;
    message.ack().await?;
    orders.close().await?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let context = std::env::args_os().nth(1).ok_or("usage: put_and_receive CONTEXT")?;
    run(Path::new(&context), &mut io::stdout()).await
}
