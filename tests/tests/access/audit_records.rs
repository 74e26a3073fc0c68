//! Tests the audit records of gRPC calls that fail early, hold secrets or travel in streams.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use bascule_api::FILE_DESCRIPTOR_SET;
use bascule_api::status::Refusal;
use bascule_api::v1::subscribe_request::Action;
use bascule_api::v1::subscribe_response::Event;
use bascule_api::v1::{
    ListRulesRequest, PutEventsRequest, StreamEventsRequest, SubscribeAck, SubscribeRequest, SubscribeStart,
};
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::TestPrincipals;
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, audit};
use bytes::Bytes;
use futures_util::stream;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MapKey, MessageDescriptor, Value as Field};
use serde_json::Value;

use super::raw;

const CANARY: &str = "canary0canary";
const CONFIDENTIAL: &str = "body detail event external_id header_parameters input input_template invocation_endpoint \
                            path_parameter_values plain query_string_parameters receipt_handle receipt_handles";

/// Waits for a record with these attributes.
async fn record(client: &Client, attributes: &[(&str, &str)]) -> Outcome<Value> {
    let what = format!("a record with {attributes:?}");
    wait::until(&what, WAIT_TIMEOUT, async || Ok(audit::lookup(client.session(), attributes).await?.pop())).await
}

/// Puts the canary in every text field: bare in confidential ones, and inside a recognizable token in the others.
fn filled(descriptor: &MessageDescriptor, variant: usize) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields() {
        if field
            .containing_oneof()
            .is_some_and(|of| of.fields().nth(variant % of.fields().len()).as_ref() != Some(&field))
        {
            continue;
        }
        let is_confidential = descriptor.name() == "Secret" || CONFIDENTIAL.split(' ').any(|name| name == field.name());
        let text = if is_confidential { CANARY.to_owned() } else { format!("ghp_{CANARY}Zq8Xw3Lk7Pv2Mt5Rb9Hd4Js") };
        let value = match field.kind() {
            Kind::String => Field::String(text),
            Kind::Message(pair) if field.is_map() => match pair.map_entry_value_field().kind() {
                Kind::String => Field::Map([(MapKey::String(text.clone()), Field::String(text))].into()),
                _ => continue,
            },
            Kind::Message(inner) => Field::Message(filled(&inner, variant)),
            _ => continue,
        };
        message.set_field(&field, if field.is_list() { Field::List(vec![value]) } else { value });
    }
    message
}

#[tokio::test(flavor = "multi_thread")]
async fn no_operation_records_a_secret() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let channel = raw::channel(&principals.user_by(principals.operator(), "nobody", "").await?, true).await?;
    let mut ids = BTreeSet::new();
    for service in DescriptorPool::decode(FILE_DESCRIPTOR_SET)?.services() {
        for method in service.methods() {
            let path = format!("{}/{}", service.full_name(), method.name());
            for message in
                (0..5).map(|variant| filled(&method.input(), variant).encode_to_vec()).collect::<BTreeSet<_>>()
            {
                ensure!(ids.insert(raw::call_with_id(&channel, &path, message.into(), false).await.0), "{path}");
            }
        }
    }
    // No waiting: refusals are durable before their response.
    let records = audit::lookup(principals.operator().session(), &[("Username", "nobody")]).await?;
    assert_eq!(records.len(), ids.len());
    for record in records {
        assert!(!record.to_string().contains(CANARY), "{record}");
        assert!(ids.remove(record["requestID"].as_str().unwrap()), "{record}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_that_never_reach_authorization_are_recorded() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (client, context) = (Client::operator(&daemon).await?, daemon.context()?);
    let channel = raw::channel(&context, true).await?;
    raw::call(&channel, "grpc.health.v1.Health/Check", Bytes::new()).await?;
    if let Ok(anonymous) = raw::channel(&context, false).await {
        assert!(raw::call(&anonymous, "bascule.v1.Rules/ListRules", Bytes::new()).await.is_err());
    }
    for (path, message, name, code) in [
        ("bascule.v1.Rules/Nothing", vec![], "Nothing", "OPERATION_UNKNOWN"),
        ("no.Service/%20", vec![], "Unknown", "OPERATION_UNKNOWN"),
        ("bascule.v1.Rules/PutRule", vec![0xff; 3], "PutRule", "VALIDATION_FAILED"),
        ("bascule.v1.Queues/Subscribe", vec![0xff; 3], "Subscribe", "VALIDATION_FAILED"),
    ] {
        let (id, result) = raw::call_with_id(&channel, path, message.into(), false).await;
        assert_eq!(Refusal::from_status(&result.unwrap_err())?.request_id.as_ref(), Some(&id));
        let record = record(&client, &[("RequestId", &id), ("EventName", name), ("ErrorCode", code)]).await?;
        assert!(record["userIdentity"]["origin"].as_str().unwrap().starts_with("spiffe://"), "{record}");
        assert!(record["tlsDetails"]["clientCertificateSerial"].is_string(), "{record}");
    }
    let status =
        client.with_token("AAAA")?.session().rules().list_rules(ListRulesRequest::default()).await.unwrap_err();
    record(&client, &[("RequestId", &raw::request_id(status.metadata())), ("ErrorCode", "UNAUTHENTICATED")]).await?;
    for name in ["TlsHandshake", "Check"] {
        let summary = record(&client, &[("EventName", name)]).await?;
        assert!(summary["additionalEventData"]["count"].as_u64() >= Some(1), "{summary}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_of_streams_are_recorded() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("orders", r#"{"source":["shop"]}"#).await?;
    let puts = ["shop", "unmatched", ""].into_iter().zip(0..).map(|(source, sequence)| {
        let put = PutEventsRequest { entries: vec![entry(source, "placed", "{}")], ..PutEventsRequest::default() };
        StreamEventsRequest { sequence, put: Some(put), timeout_ms: 30_000 }
    });
    let mut responses =
        client.session().event_streams().stream_events(stream::iter(puts.collect::<Vec<_>>())).await?.into_inner();
    for _ in 0..3 {
        let response = responses.message().await?.context("a response is missing")?;
        let record = record(&client, &[("RequestId", &response.request_id), ("EventName", "PutEvents")]).await?;
        assert_eq!(record["additionalEventData"]["raftIndex"].is_u64(), response.sequence == 0, "{record}");
        assert_eq!(record["errorCode"].is_string(), response.sequence == 2, "{record}");
    }

    let (requests, mut unsent) = tokio::sync::mpsc::unbounded_channel();
    let send = |action| requests.send(SubscribeRequest { action: Some(action) });
    send(Action::Start(SubscribeStart { queue_name: "orders".into(), credits: 1, ..SubscribeStart::default() }))?;
    let mut opened = client.session().queues().subscribe(stream::poll_fn(move |cx| unsent.poll_recv(cx))).await?;
    loop {
        match opened.get_mut().message().await?.and_then(|response| response.event).context("the stream ended")? {
            Event::Messages(it) => {
                send(Action::Ack(SubscribeAck { receipt_handles: vec![it.messages[0].receipt_handle.clone()] }))?
            }
            Event::Settled(_) => break,
            Event::State(_) => {}
        }
    }
    for name in ["Subscribe", "ReceiveMessage", "DeleteMessage"] {
        let record = record(
            &client,
            &[("RequestId", &raw::request_id(opened.metadata())), ("EventName", name), ("ResourceName", "orders")],
        )
        .await?;
        assert_eq!(record["additionalEventData"]["raftIndex"].is_u64(), name != "Subscribe", "{record}");
    }
    Ok(())
}
