//! Answers as the services of AWS do.
//!
//! A payload with the word `poison` makes its whole call fail. In a batch, so does one with `unauthorized`, and one
//! with `flaky` fails the first time.

use anyhow::bail;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::Outcome;
use crate::peers::Arrival;
use crate::peers::aws::wire::{Request, Response, decoded};
use crate::peers::aws::{ACCOUNT, Resource, SQS_FIFO, State};

/// An error in the service's protocol.
pub(super) fn error(resource: Resource, status: u16, code: &str) -> Response {
    let body = match resource.service {
        "lambda" | "execute-api" => {
            return Response { status, error_type: Some(code.to_owned()), body: r#"{"message":"staged"}"#.to_owned() };
        }
        "sns" => format!("<ErrorResponse><Error><Code>{code}</Code><Message>staged</Message></Error></ErrorResponse>"),
        service => json!({"__type": format!("com.amazonaws.{service}#{code}"), "message": "staged"}).to_string(),
    };
    Response::new(status, body)
}

pub(super) fn arrival(body: &str, key: Option<&str>, id: Option<&str>) -> Arrival {
    Arrival {
        body: body.as_bytes().to_vec(),
        key: key.map(str::to_owned),
        deduplication_id: id.map(str::to_owned),
        trace: Vec::new(),
    }
}

fn traced(arrival: Arrival, header: &str) -> Arrival {
    Arrival { trace: vec![header.to_owned()], ..arrival }
}

pub(super) fn text<'a>(object: &'a Value, member: &str) -> &'a str {
    object[member].as_str().unwrap_or_default()
}

pub(super) fn items<'a>(object: &'a Value, member: &str) -> &'a [Value] {
    object[member].as_array().map(Vec::as_slice).unwrap_or_default()
}

pub(super) fn bus_entry(entry: &Value) -> Arrival {
    arrival(&format!(r#"{{"detail":{}}}"#, text(entry, "Detail")), None, None)
}

pub(super) fn record(record: &Value) -> Outcome<Arrival> {
    let data = String::from_utf8(STANDARD.decode(text(record, "Data"))?)?;
    Ok(arrival(&data, record["PartitionKey"].as_str(), None))
}

pub(super) fn answer(request: &Request, resource: Resource, state: &mut State) -> Outcome<Response> {
    let (input, arn) = (request.json(), resource.arn());
    let url = match resource == SQS_FIFO {
        true => "https://queues.invalid/4711".to_owned(),
        false => format!("http://{}/{ACCOUNT}/{}", request.header("host"), resource.name),
    };
    let ok = |body: Value| Ok(Response::new(200, body.to_string()));
    let (status, arrival) = match (resource.service, request.header("x-amz-target")) {
        ("lambda", _) if decoded(&request.path) != format!("/2015-03-31/functions/{arn}/invocations") => {
            return Ok(error(resource, 404, "ResourceNotFoundException"));
        }
        ("lambda", _) if request.header("x-amz-invocation-type") == "DryRun" => {
            return Ok(Response::new(204, String::new()));
        }
        ("lambda", _) if request.header("x-amz-invocation-type") == "Event" => {
            (202, arrival(&request.body, None, None))
        }
        ("execute-api", _) => (200, arrival(&request.body, Some(&request.path), Some(request.header("webhook-id")))),
        (_, "AWSStepFunctions.StartExecution") if input["stateMachineArn"] == arn => {
            let new = arrival(text(&input, "input"), None, input["name"].as_str());
            if state.arrivals.iter().any(|old| old.deduplication_id == new.deduplication_id) {
                return Ok(error(resource, 400, "ExecutionAlreadyExists"));
            }
            state.arrivals.push(traced(new, text(&input, "traceHeader")));
            return ok(json!({"executionArn": format!("{arn}:1")}));
        }
        (_, "AmazonSQS.GetQueueUrl") => return ok(json!({"QueueUrl": url})),
        (_, "AmazonSQS.SendMessageBatch") if input["QueueUrl"] != url => {
            return Ok(error(resource, 400, "QueueDoesNotExist"));
        }
        _ => return batch(request, resource, state),
    };
    state.arrivals.push(traced(arrival, request.header("x-amzn-trace-id")));
    Ok(Response::new(status, String::new()))
}

/// The entries of a batch, each with its id.
fn entries(request: &Request, resource: Resource) -> Outcome<Vec<(String, Arrival)>> {
    let (input, form, arn) = (request.json(), request.form(), resource.arn());
    let is_topic = form.get("TopicArn") == Some(&arn) && form.get("Action").is_some_and(|it| it == "PublishBatch");
    let message = |entry: &Value| {
        let [group, id] = ["MessageGroupId", "MessageDeduplicationId"].map(|name| entry[name].as_str());
        let header = text(&entry["MessageSystemAttributes"]["AWSTraceHeader"], "StringValue");
        (text(entry, "Id").to_owned(), traced(arrival(text(entry, "MessageBody"), group, id), header))
    };
    let event = |entry: &Value| (String::new(), traced(bus_entry(entry), text(entry, "TraceHeader")));
    let publication = |nth: usize| {
        let field = |name: &str| form.get(&format!("PublishBatchRequestEntries.member.{nth}.{name}"));
        let trace = crate::peers::w3c_trace(|name| {
            let attribute = |at: usize, part: &str| field(&format!("MessageAttributes.entry.{at}.{part}"));
            let at = (1..=10).find(|at| attribute(*at, "Name").is_some_and(|it| it == name))?;
            attribute(at, "Value.StringValue").cloned()
        });
        Some((field("Id")?.clone(), Arrival { trace, ..arrival(field("Message")?, None, None) }))
    };
    Ok(match request.header("x-amz-target") {
        "AmazonSQS.SendMessageBatch" => items(&input, "Entries").iter().map(message).collect(),
        "AWSEvents.PutEvents" => {
            items(&input, "Entries").iter().filter(|entry| entry["EventBusName"] == arn).map(event).collect()
        }
        "Kinesis_20131202.PutRecords" if input["StreamARN"] == arn => {
            let header = request.header("x-amzn-trace-id");
            items(&input, "Records")
                .iter()
                .map(|it| Ok((String::new(), traced(record(it)?, header))))
                .collect::<Outcome<_>>()?
        }
        "" if is_topic => (1..).map_while(publication).collect(),
        _ => bail!("the fake does not serve {request:?}"),
    })
}

fn batch(request: &Request, resource: Resource, state: &mut State) -> Outcome<Response> {
    let entries = entries(request, resource)?;
    let payload = |arrival: &Arrival| String::from_utf8_lossy(&arrival.body).into_owned();
    let limit = if resource.service == "kinesis" { 500 } else { 10 };
    if entries.len() > limit || entries.iter().any(|(_, arrival)| payload(arrival).contains("poison")) {
        return Ok(error(resource, 400, "ValidationException"));
    }
    if entries.iter().any(|(_, arrival)| payload(arrival).contains("unauthorized")) {
        return Ok(error(resource, 400, "AccessDeniedException"));
    }
    let mut results = Vec::new();
    for (id, arrival) in entries {
        let payload = payload(&arrival);
        if payload.contains("flaky") && !state.failed.contains(&payload) {
            state.failed.push(payload);
            results.push(json!({"Id": id, "Code": "InternalFailure", "ErrorCode": "InternalFailure"}));
        } else {
            state.arrivals.push(arrival);
            results.push(json!({"Id": id, "MessageId": "m", "EventId": "e", "SequenceNumber": "1"}));
        }
    }
    // Results with ids may come in any order.
    let (failed, accepted): (Vec<&Value>, Vec<&Value>) = results.iter().rev().partition(|it| it["Code"].is_string());
    let members = |list: &[&Value], name: &str| {
        let member =
            |it: &&Value| format!("<member><Id>{}</Id><{name}>{}</{name}></member>", text(it, "Id"), text(it, name));
        list.iter().map(member).collect::<String>()
    };
    let body = match resource.service {
        "sns" => format!(
            "<PublishBatchResponse><Failed>{}</Failed><Successful>{}</Successful></PublishBatchResponse>",
            members(&failed, "Code"),
            members(&accepted, "MessageId")
        ),
        "sqs" => json!({"Successful": accepted, "Failed": failed}).to_string(),
        "kinesis" => json!({"Records": results}).to_string(),
        _ => json!({"Entries": results}).to_string(),
    };
    Ok(Response::new(200, body))
}
