//! Puts an event, receives it from a queue and deletes it, with the AWS SDK for Rust.

use std::env::var;
use std::error::Error;

use aws_credential_types::Credentials;
use aws_sdk_eventbridge::config::{BehaviorVersion, Region};
use aws_sdk_eventbridge::types::{PutEventsRequestEntry, Target};
use aws_sdk_sqs::types::QueueAttributeName;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use aws_smithy_http_client::tls::{Provider, TlsContext, TrustStore};
use serde_json::{Value, json};

const NAME: &str = "sdk-rust";

fn clients() -> Result<(aws_sdk_eventbridge::Client, aws_sdk_sqs::Client), Box<dyn Error>> {
    // The SDK does not read AWS_CA_BUNDLE itself.
    let trust = TrustStore::empty().with_pem_certificate(std::fs::read(var("AWS_CA_BUNDLE")?)?);
    let http = aws_smithy_http_client::Builder::new()
        .tls_provider(Provider::Rustls(CryptoMode::Ring))
        .tls_context(TlsContext::builder().with_trust_store(trust).build()?)
        .build_https();
    let credentials = Credentials::new(var("AWS_ACCESS_KEY_ID")?, var("AWS_SECRET_ACCESS_KEY")?, None, None, NAME);
    macro_rules! client {
        ($sdk:ident) => {
            $sdk::Client::from_conf(
                $sdk::Config::builder()
                    .behavior_version(BehaviorVersion::latest())
                    .endpoint_url(var("AWS_ENDPOINT_URL")?)
                    .region(Region::new(var("AWS_REGION")?))
                    .credentials_provider(credentials.clone())
                    .http_client(http.clone())
                    .build(),
            )
        };
    }
    Ok((client!(aws_sdk_eventbridge), client!(aws_sdk_sqs)))
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let (events, sqs) = clients()?;
    let url = sqs.create_queue().queue_name(NAME).send().await?.queue_url.ok_or("no queue URL")?;
    let queue = sqs.get_queue_attributes().queue_url(&url).attribute_names(QueueAttributeName::QueueArn).send().await?;
    let arn = &queue.attributes().ok_or("no attributes")?[&QueueAttributeName::QueueArn];
    let rule = events.put_rule().name(NAME).event_pattern(json!({"source": [NAME]}).to_string()).send().await?;
    let policy = json!({"Version": "2012-10-17", "Statement": [{
        "Effect": "Allow",
        "Principal": {"Service": "events.amazonaws.com"},
        "Action": "sqs:SendMessage",
        "Resource": arn,
        "Condition": {"ArnEquals": {"aws:SourceArn": rule.rule_arn}},
    }]});
    sqs.set_queue_attributes()
        .queue_url(&url)
        .attributes(QueueAttributeName::Policy, policy.to_string())
        .send()
        .await?;
    let target = Target::builder().id("queue").arn(arn).build()?;
    assert_eq!(events.put_targets().rule(NAME).targets(target).send().await?.failed_entry_count, 0);

    let detail = json!({"city": "Zürich"});
    let entry = PutEventsRequestEntry::builder().source(NAME).detail_type("Order").detail(detail.to_string()).build();
    let put = events.put_events().entries(entry).send().await?;
    assert_eq!(put.failed_entry_count, 0);

    let receive = sqs.receive_message().queue_url(&url).visibility_timeout(1);
    let received = receive.clone().wait_time_seconds(20).send().await?;
    let message = received.messages().first().ok_or("the event did not arrive")?;
    let event: Value = serde_json::from_str(message.body().ok_or("no body")?)?;
    assert_eq!((event["id"].as_str(), &event["detail"]), (put.entries()[0].event_id(), &detail));
    sqs.delete_message().queue_url(&url).set_receipt_handle(message.receipt_handle.clone()).send().await?;
    assert_eq!(receive.wait_time_seconds(2).send().await?.messages(), []);

    events.remove_targets().rule(NAME).ids("queue").send().await?;
    events.delete_rule().name(NAME).send().await?;
    sqs.delete_queue().queue_url(&url).send().await?;
    let error = events.describe_rule().name(NAME).send().await.err().ok_or("the rule still exists")?;
    assert!(error.into_service_error().is_resource_not_found_exception());
    let error = sqs.get_queue_url().queue_name(NAME).send().await.err().ok_or("the queue still exists")?;
    assert!(error.into_service_error().is_queue_does_not_exist());
    println!("Rust SDK: put, receive and delete passed");
    Ok(())
}
