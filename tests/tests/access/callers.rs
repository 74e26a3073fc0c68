//! Tests for every operation that untrusted callers cannot connect, and that callers without permissions are denied.

use anyhow::{Context as _, ensure};
use bascule_api::client::Context;
use bascule_api::status::Refusal;
use bascule_api::v1::event_buses_client::EventBusesClient;
use bascule_api::v1::queues_client::QueuesClient;
use bascule_api::v1::{ListEventBusesRequest, PutEventsRequestEntry, SubscribeRequest};
use bascule_tests::Outcome;
use bascule_tests::certificates::TestCertificates;
use bascule_tests::client::{Client, reason};
use bascule_tests::daemon::{Daemon, Options};
use bytes::Bytes;
use tonic::codegen::tokio_stream;
use tonic::{Code, Status};

use super::{operations, raw};

/// Checks that every call fails at the connection level.
async fn ensure_connection_rejected(who: &str, context: &Context, identity: bool) -> Outcome {
    for method in operations::methods() {
        // In TLS 1.3, the server verifies the client certificate after the client considers the handshake complete.
        let Ok(channel) = raw::channel(context, identity).await else { continue };
        let answer = raw::call(&channel, &method, Bytes::new()).await;
        let status = answer.err().with_context(|| format!("{who}: {method} was answered"))?;
        let from_the_server = bascule_api::status::Refusal::from_status(&status).is_ok();
        ensure!(!from_the_server, "{who}: {method} got past the handshake: {}", reason(&status));
        // The client generates these codes itself when the connection breaks.
        let broken = matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled);
        ensure!(broken, "{who}: {method}: {status:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn untrusted_clients_are_rejected_in_the_handshake() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let certificates = TestCertificates::of(&daemon)?;
    ensure_connection_rejected("no certificate", &daemon.context()?, false).await?;
    ensure_connection_rejected("another authority's", &certificates.foreign()?, true).await?;
    ensure_connection_rejected("an expired one", &certificates.expired()?, true).await?;
    ensure_connection_rejected("a server's", &certificates.server()?, true).await?;
    // Control: the operator can still connect.
    Client::operator(&daemon).await?.bus("open").await?;
    let log = std::fs::read_to_string(daemon.log_path())?;
    ensure!(log.contains("connection rejected: TLS handshake failed"), "refusals are not in the log");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn authenticated_caller_without_permissions_is_denied() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let certificates = TestCertificates::of(&daemon)?;
    let operator = Client::operator(&daemon).await?;
    operator.queued("inbox", r#"{"source":["test"]}"#).await?;
    let as_operator = raw::channel(&daemon.context()?, true).await?;
    for path in ["nobody", "operator/deputy", "Operator", "node/1"] {
        let known = certificates.known(path)?;
        let channel = raw::channel(&known, true).await?;
        for method in operations::methods().into_iter().filter(|method| method != operations::FREE) {
            for message in [Bytes::new(), Bytes::from_static(b"\xff\xff\xff")] {
                // Undecodable messages are rejected before authorization.
                let garbled = !message.is_empty();
                let Err(status) = raw::call(&channel, &method, message).await else {
                    anyhow::bail!("{path}: {method} was answered")
                };
                ensure!(garbled || reason(&status) == "ACCESS_DENIED", "{path}: {method}: {status:?}");
                ensure!(garbled || status.code() == Code::PermissionDenied, "{path}: {method}: {status:?}");
                if !garbled {
                    names_action_and_resource(&method, &status)?;
                }
            }
        }
        // Errors do not reveal whether a resource exists.
        let client = Client::connect(&known).await?;
        let told = |queue: &'static str| {
            let client = client.clone();
            async move { client.receive(queue, None).await.err().map(|error| error.to_string()) }
        };
        // The errors differ only in the name that the caller supplied.
        let told_of_inbox = told("inbox").await.map(|told| told.replace("inbox", "absent"));
        ensure!(told_of_inbox.is_some() && told_of_inbox == told("absent").await, "{path}: {told_of_inbox:?}");
        every_entry_is_refused(&client, path).await?;
        ensure!(client.bus("mine").await.is_err(), "{path} made a bus");
    }
    // Control: the operator's calls may fail, but not for lack of permission.
    for method in operations::methods() {
        if let Err(status) = raw::call(&as_operator, &method, Bytes::new()).await {
            let code = status.code();
            // Assuming a missing role is always denied.
            let assumes = method.ends_with("/AssumeRole") && code == Code::PermissionDenied;
            let let_in =
                assumes || !matches!(code, Code::PermissionDenied | Code::Unauthenticated | Code::Unimplemented);
            ensure!(let_in && code != Code::Internal && code != Code::Unknown, "{method}: {status:?}");
        }
    }
    ensure!(operator.receive("inbox", None).await?.is_empty(), "an event of a stranger arrived");
    Ok(())
}

/// Checks that a denial names the action and resource, and reveals nothing else.
fn names_action_and_resource(method: &str, status: &Status) -> Outcome {
    let refusal = Refusal::from_status(status)?;
    let told =
        |key: &str| refusal.metadata.get(key).cloned().with_context(|| format!("{method}: no {key}: {status:?}"));
    let (action, resource, principal) = (told("action")?, told("resource")?, told("principal")?);
    let service = action.split_once(':').map(|(service, _)| service);
    let known = [
        "events",
        "sqs",
        "bascule",
        "iam",
        "organizations",
        "sts",
        "kms",
        "cloudtrail",
        "schemas",
        "logs",
        "scheduler",
        "pipes",
    ];
    ensure!(service.is_some_and(|service| known.contains(&service)), "{method}: {action}");
    ensure!(resource == "*" || resource.starts_with("arn:aws:"), "{method}: {resource}");
    ensure!(method.ends_with(&format!("/{}", told("operation")?)), "{method}: {status:?}");
    let message = format!("`{principal}` may not {action} on `{resource}`: no user has this certificate's identity");
    ensure!(refusal.message == message, "{method}: {}", refusal.message);
    Ok(())
}

/// Checks that each entry gets the same denial, whether its bus exists, is missing or has an invalid name.
async fn every_entry_is_refused(client: &Client, path: &str) -> Outcome {
    let on = |bus: &str, detail: &str| {
        let event_bus_name = bus.to_owned();
        PutEventsRequestEntry { event_bus_name, ..bascule_tests::client::entry("test", "t", detail) }
    };
    let bad = PutEventsRequestEntry { time: Some(prost_types::Timestamp { seconds: -1, nanos: 0 }), ..on("", "") };
    let aws = PutEventsRequestEntry { source: "aws.ec2".to_owned(), ..on("default", "{}") };
    let foreign = "arn:aws:events:us-east-1:999999999999:event-bus/default";
    let entries = vec![
        on("default", "{}"),
        on("absent", "{}"),
        on("no name", "{}"),
        on(foreign, "{}"),
        on("default", "no JSON"),
        aws,
        bad,
    ];
    let count = entries.len();
    let answer = client.try_put(entries).await?;
    ensure!(answer.entries.len() == count && answer.failed_entry_count as usize == count, "{path}: {answer:?}");
    ensure!(answer.control_index == 0, "{path} is told of the control index");
    for entry in &answer.entries {
        ensure!(entry.error_code == "ACCESS_DENIED" && entry.event_id.is_empty(), "{path}: {entry:?}");
        ensure!(entry.error_message.contains(" may not events:PutEvents on `"), "{path}: {entry:?}");
    }
    // An oversized batch is denied as a whole before its size is validated.
    let many = client.try_put(vec![on("default", "{}"); 11]).await.err().map(|error| error.to_string());
    ensure!(many.as_ref().is_some_and(|told| told.contains("may not events:PutEvents")), "{path}: {many:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn call_without_a_deadline_is_rejected() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let channel = raw::channel(&daemon.context()?, true).await?;
    let mut buses = EventBusesClient::new(channel);
    let Err(status) = buses.list_event_buses(ListEventBusesRequest::default()).await else {
        anyhow::bail!("it was answered")
    };
    assert_eq!(reason(&status), "DEADLINE_MISSING");
    // Streams are exempt from this check, so this one fails for another reason.
    let mut queues = QueuesClient::new(raw::channel(&daemon.context()?, true).await?);
    let mut answers = queues.subscribe(tokio_stream::once(SubscribeRequest::default())).await?.into_inner();
    let Err(status) = answers.message().await else { anyhow::bail!("an empty request was answered") };
    assert_eq!(reason(&status), "VALIDATION_FAILED");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_methods_are_rejected() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let channel = raw::channel(&daemon.context()?, true).await?;
    for method in ["bascule.v1.Events/Absent", "bascule.v2.Events/PutEvents", "x/y", "grpc.health.v1.Health/Absent"] {
        let Err(status) = raw::call(&channel, method, Bytes::new()).await else {
            anyhow::bail!("{method} was answered")
        };
        assert_eq!((status.code(), reason(&status).as_str()), (Code::Unimplemented, "OPERATION_UNKNOWN"), "{method}");
    }
    Ok(())
}
