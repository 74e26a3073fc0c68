//! A small shop with steady traffic and one failing worker, for the screens that need live data.

use std::time::Duration;

use bascule_api::v1::FailMessageRequest;
use bascule_tests::client::{Client, entry, signing, target};
use bascule_tests::daemon::Daemon;
use bascule_tests::principals::{TestPrincipals, allow};
use bascule_tests::receiver::Receiver;
use bascule_tests::{Outcome, command, wait};
use serde_json::json;

use super::samples::arn;

const BEAT: Duration = Duration::from_millis(500);

/// The programs of the shop, each with a user of its own.
pub struct Shop {
    checkout: Client,
    billing: Client,
    warehouse: Client,
    _carrier: Receiver,
}

impl Shop {
    pub async fn open(daemon: &Daemon, principals: &TestPrincipals) -> Outcome<Self> {
        let (client, carrier) = (principals.operator(), Receiver::start(daemon)?);
        let failed = client.queue("invoices-failed").await?;
        command::run_json(
            daemon,
            &["queue", "create", "invoices", "--redrive-arn", &failed, "--max-receive-count", "3"],
        )?;
        let hook = client.destination("carrier", &carrier.url("/ok/shipments"), signing()).await?;
        for (rule, detail_type, id, arn) in [
            ("bill-orders", "OrderPlaced", "invoices", arn("sqs", "invoices")),
            ("pack-orders", "OrderPaid", "packing", client.queue("packing").await?),
            ("ship-parcels", "ParcelPacked", "carrier", hook),
        ] {
            client.rule("", rule, &json!({"detail-type": [detail_type]}).to_string()).await?;
            client.targets("", rule, vec![target(id, &arn)]).await?;
        }
        let user = async |name| principals.user(name, &allow("*", "*")).await;
        let (checkout, billing, warehouse) =
            (user("checkout").await?, user("billing").await?, user("warehouse").await?);
        Ok(Self { checkout, billing, warehouse, _carrier: carrier })
    }

    /// Returns only if a call fails.
    pub async fn run(&self) -> Outcome {
        let billing = work(&self.billing, "invoices", ("shop.billing", "OrderPaid"));
        let warehouse = work(&self.warehouse, "packing", ("shop.warehouse", "ParcelPacked"));
        tokio::try_join!(Box::pin(self.sell()), Box::pin(billing), Box::pin(warehouse)).map(drop)
    }

    async fn sell(&self) -> Outcome {
        let mut number = 1_000_u32;
        loop {
            let orders = (0..=number / 20 % 3).map(|at| {
                let country = if (number + at).is_multiple_of(40) { "XK" } else { "DE" };
                let detail = json!({"order": number + at, "country": country, "total": 19 + number % 80});
                entry("shop.checkout", "OrderPlaced", &detail.to_string())
            });
            number += self.checkout.put(orders.collect()).await?.len() as u32;
            wait::let_pass(BEAT, "customers order at a steady rate").await;
        }
    }
}

async fn work(client: &Client, queue: &str, (source, detail_type): (&str, &str)) -> Outcome {
    loop {
        for message in client.receive(queue, None).await? {
            let event: serde_json::Value = serde_json::from_str(&message.body)?;
            if event["detail"]["country"] == "XK" {
                let request = FailMessageRequest {
                    queue_name: queue.to_owned(),
                    receipt_handle: message.receipt_handle,
                    error: "LookupError: no tax rate for country XK".to_owned(),
                    retry_delay_seconds: Some(1),
                    ..Default::default()
                };
                client.session().queues().fail_message(request).await?;
            } else {
                client.put_one(entry(source, detail_type, &event["detail"].to_string())).await?;
                client.delete(queue, vec![message.receipt_handle]).await?;
            }
        }
    }
}
