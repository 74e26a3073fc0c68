//! Runs moto's server, creates resources in it, and reads what they received.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::Outcome;
use crate::peers::Arrival;
use crate::peers::aws::fake::{arrival, bus_entry, items, record, text};
use crate::peers::aws::wire::{Request, Response};
use crate::peers::aws::{ACCOUNT, Resource, SQS_FIFO};
use crate::process::Server;
use crate::wait::LONG_PAUSE;

/// The queue that receives from a topic.
const INBOX: &str = "inbox";

pub(super) struct Moto {
    pub(super) address: SocketAddr,
    _process: Server,
    home: tempfile::TempDir,
}

thread_local! {
    /// Each test has its own thread, and the peers of a test share one server.
    static RUNNING: RefCell<Weak<Moto>> = const { RefCell::new(Weak::new()) };
}

impl Moto {
    pub(super) fn running(program: &Path) -> Outcome<Arc<Self>> {
        if let Some(moto) = RUNNING.with_borrow(Weak::upgrade) {
            return Ok(moto);
        }
        let (home, address) = (tempfile::tempdir()?, TcpListener::bind("127.0.0.1:0")?.local_addr()?);
        let mut command = Command::new(program);
        command.env_clear().env("HOME", home.path()).env("AWS_EC2_METADATA_DISABLED", "true").current_dir(&home);
        command.args(["-H", "127.0.0.1", "-p", &address.port().to_string()]);
        let process = Server::start(&mut command, address, &home.path().join("log"))?;
        let moto = Arc::new(Self { address, _process: process, home });
        // Otherwise moto would try to run a function in Docker.
        moto.post("/moto-api/config", &[], json!({"lambda": {"use_docker": false}}).to_string())?;
        moto.post("/moto-api/recorder/start-recording", &[], String::new())?;
        RUNNING.set(Arc::downgrade(&moto));
        Ok(moto)
    }

    fn post(&self, path: &str, headers: &[(&str, &str)], body: String) -> Outcome<String> {
        let host = self.address.to_string();
        let usual = [("host", host.as_str()), ("content-type", "application/json")];
        let headers = usual.iter().chain(headers).map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
        let request = Request { method: "POST".to_owned(), path: path.to_owned(), headers, body };
        let response = {
            let _only = queue_lock(&request);
            request.send(self.address)?
        };
        ensure!(response.status < 300, "moto answered {}: {}", response.status, response.body);
        Ok(response.body)
    }

    pub(super) fn call(&self, resource: Resource, service: &str, operation: &str, input: &Value) -> Outcome<Value> {
        let prefix = match service {
            "sqs" => "AmazonSQS",
            "states" => "AWSStepFunctions",
            "kinesis" => "Kinesis_20131202",
            _ => "AWSEvents",
        };
        let (scope, target) = (scope(resource, service), format!("{prefix}.{operation}"));
        let content_type = ("content-type", "application/x-amz-json-1.0");
        let headers = [("authorization", scope.as_str()), ("x-amz-target", target.as_str()), content_type];
        let body = self.post("/", &headers, input.to_string()).with_context(|| target.clone())?;
        Ok(serde_json::from_str(&body).unwrap_or_default())
    }

    fn sns(&self, resource: Resource, form: &str) -> Outcome {
        let scope = scope(resource, "sns");
        let headers = [("authorization", scope.as_str()), ("content-type", "application/x-www-form-urlencoded")];
        self.post("/", &headers, format!("Version=2010-03-31&{form}")).map(drop)
    }

    pub(super) fn queue_url(&self, resource: Resource) -> String {
        format!("http://{}/{ACCOUNT}/{}", self.address, if resource.service == "sqs" { resource.name } else { INBOX })
    }

    pub(super) fn create(&self, resource: Resource) -> Outcome {
        let call = |operation: &str, input: Value| self.call(resource, resource.service, operation, &input).map(drop);
        match resource.service {
            "states" => {
                let definition = json!({"StartAt": "a", "States": {"a": {"Type": "Succeed"}}}).to_string();
                let role = format!("arn:aws:iam::{ACCOUNT}:role/r");
                call("CreateStateMachine", json!({"name": "m", "definition": definition, "roleArn": role}))
            }
            "sns" => {
                self.sns(resource, "Action=CreateTopic&Name=t")?;
                self.call(resource, "sqs", "CreateQueue", &json!({"QueueName": INBOX}))?;
                let (topic, queue) = (resource.arn(), format!("arn:aws:sqs:{}:{ACCOUNT}:{INBOX}", resource.region));
                self.sns(resource, &format!("Action=Subscribe&TopicArn={topic}&Protocol=sqs&Endpoint={queue}"))
            }
            "sqs" if resource == SQS_FIFO => {
                call("CreateQueue", json!({"QueueName": resource.name, "Attributes": {"FifoQueue": "true"}}))
            }
            "sqs" => call("CreateQueue", json!({"QueueName": resource.name})),
            "kinesis" => call("CreateStream", json!({"StreamName": "s", "ShardCount": 1})),
            "events" => call("CreateEventBus", json!({"Name": "b"})),
            // The first call loads the service, which can take longer than a delivery waits.
            _ => {
                let (scope, path) = (scope(resource, "lambda"), "/2015-03-31/functions/first/invocations");
                let headers = [("authorization", scope.as_str()), ("x-amz-invocation-type", "DryRun")];
                self.post(path, &headers, "{}".to_owned()).map(drop)
            }
        }
    }

    pub(super) fn delete(&self, resource: Resource) -> Outcome {
        let call = |operation: &str, input: Value| self.call(resource, resource.service, operation, &input).map(drop);
        match resource.service {
            "states" => call("DeleteStateMachine", json!({"stateMachineArn": resource.arn()})),
            "sns" => self.sns(resource, &format!("Action=DeleteTopic&TopicArn={}", resource.arn())),
            "sqs" => call("DeleteQueue", json!({"QueueUrl": self.queue_url(resource)})),
            "kinesis" => call("DeleteStream", json!({"StreamName": "s"})),
            _ => call("DeleteEventBus", json!({"Name": "b"})),
        }
    }

    /// Reading empties a queue, so `known` has the result of the last call.
    pub(super) fn arrivals(&self, resource: Resource, known: Vec<Arrival>) -> Outcome<Vec<Arrival>> {
        let call = |operation: &str, input: Value| self.call(resource, resource.service, operation, &input);
        match resource.service {
            "lambda" => {
                let payloads = self.recorded("X-Amz-Invocation-Type", "Event")?;
                Ok(payloads.iter().map(|payload| arrival(payload, None, None)).collect())
            }
            "events" => {
                let mut all = Vec::new();
                for body in self.recorded("X-Amz-Target", "AWSEvents.PutEvents")? {
                    all.extend(items(&serde_json::from_str::<Value>(&body)?, "Entries").iter().map(bus_entry));
                }
                Ok(all)
            }
            "states" => {
                let list = call("ListExecutions", json!({"stateMachineArn": resource.arn(), "maxResults": 1_000}))?;
                let describe = |listed: &Value| {
                    let execution = call("DescribeExecution", json!({"executionArn": listed["executionArn"]}))?;
                    Ok(arrival(text(&execution, "input"), None, execution["name"].as_str()))
                };
                items(&list, "executions").iter().map(describe).collect()
            }
            "kinesis" => {
                let (shard, from) = ("shardId-000000000000", "TRIM_HORIZON");
                let start =
                    call("GetShardIterator", json!({"StreamName": "s", "ShardId": shard, "ShardIteratorType": from}))?;
                items(&call("GetRecords", start)?, "Records").iter().map(record).collect()
            }
            _ => self.drain(resource, known),
        }
    }

    /// The bodies of the requests with this header. Moto lists neither invocations nor events, but records requests.
    fn recorded(&self, header: &str, value: &str) -> Outcome<Vec<String>> {
        let recording = fs::read_to_string(self.home.path().join("moto_recording"))?;
        let requests = recording.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let selected = requests.filter(|request| request["headers"][header] == value);
        selected.map(|request| Ok(String::from_utf8(STANDARD.decode(text(&request, "body"))?)?)).collect()
    }

    fn drain(&self, resource: Resource, mut all: Vec<Arrival>) -> Outcome<Vec<Arrival>> {
        let url = self.queue_url(resource);
        loop {
            let input = json!({"QueueUrl": url, "MaxNumberOfMessages": 10, "MessageSystemAttributeNames": ["All"]});
            let received = self.call(resource, "sqs", "ReceiveMessage", &input)?;
            if items(&received, "Messages").is_empty() {
                return Ok(all);
            }
            for message in items(&received, "Messages") {
                let notification: Value = serde_json::from_str(text(message, "Body"))?;
                let body =
                    if resource.service == "sns" { text(&notification, "Message") } else { text(message, "Body") };
                let [group, id] =
                    ["MessageGroupId", "MessageDeduplicationId"].map(|it| message["Attributes"][it].as_str());
                all.push(arrival(body, group, id));
                let handle = json!({"QueueUrl": url, "ReceiptHandle": message["ReceiptHandle"]});
                self.call(resource, "sqs", "DeleteMessage", &handle)?;
            }
        }
    }
}

/// Lets only one call to SQS run at a time. Moto can lose the messages that are sent during a deletion.
fn queue_lock(request: &Request) -> Option<MutexGuard<'static, ()>> {
    static LOCK: Mutex<()> = Mutex::new(());
    let is_sqs = request.header("x-amz-target").starts_with("AmazonSQS.");
    is_sqs.then(|| LOCK.lock().unwrap_or_else(PoisonError::into_inner))
}

/// Passes a request to moto. A long poll waits here, so that it does not hold the lock.
pub(super) fn forward(request: &Request, resource: Resource, moto: SocketAddr) -> Outcome<Response> {
    if request.header("x-amz-target") != "AmazonSQS.ReceiveMessage" {
        let _only = queue_lock(request);
        return request.send(moto);
    }
    let mut input: Value = serde_json::from_str(&request.body)?;
    let deadline = Instant::now() + Duration::from_secs(input["WaitTimeSeconds"].as_u64().unwrap_or(0));
    input["WaitTimeSeconds"] = 0.into();
    let request = Request { body: input.to_string(), ..request.clone() };
    loop {
        let response = receive(&request, resource, moto)?;
        if response.status != 200 || response.body.contains("ReceiptHandle") || Instant::now() >= deadline {
            return Ok(response);
        }
        thread::sleep(LONG_PAUSE);
    }
}

/// From a FIFO queue, keeps only one message of each group. When the visibility timeout of several has ended, moto
/// returns the last of them first, which SQS never does.
fn receive(request: &Request, resource: Resource, moto: SocketAddr) -> Outcome<Response> {
    let _only = queue_lock(request);
    let mut response = request.send(moto)?;
    if resource != SQS_FIFO || response.status != 200 {
        return Ok(response);
    }
    let (input, output): (Value, Value) = (serde_json::from_str(&request.body)?, serde_json::from_str(&response.body)?);
    let mut groups = BTreeSet::new();
    let (first, later): (Vec<_>, Vec<_>) =
        items(&output, "Messages").iter().partition(|it| groups.insert(text(&it["Attributes"], "MessageGroupId")));
    for message in later {
        let mut give_back = request.clone();
        give_back.headers.insert("x-amz-target".to_owned(), "AmazonSQS.ChangeMessageVisibility".to_owned());
        let (queue, receipt) = (&input["QueueUrl"], &message["ReceiptHandle"]);
        give_back.body = json!({"QueueUrl": queue, "ReceiptHandle": receipt, "VisibilityTimeout": 0}).to_string();
        give_back.send(moto)?;
    }
    response.body = json!({"Messages": first}).to_string();
    Ok(response)
}

/// Moto takes the service and the region from this header, and does not check its signature.
fn scope(resource: Resource, service: &str) -> String {
    let region = resource.region;
    format!("AWS4-HMAC-SHA256 Credential=x/20260101/{region}/{service}/aws4_request, SignedHeaders=host, Signature=0")
}
