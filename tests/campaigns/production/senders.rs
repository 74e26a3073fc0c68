//! Creates the events of all workloads, and records the outcome of each put.

use std::sync::Arc;
use std::time::Duration;

use bascule_api::client::Session;
use bascule_api::client::retry::Repeat;
use bascule_api::v1::{CreateScheduleRequest, PutEventsRequest, ScheduleTarget};
use bascule_tests::chance::now_ms;
use bascule_tests::ledger::PutStatus;
use bascule_tests::producers::outcome;
use bascule_tests::producers::{self, outcome::of_entry};
use bascule_tests::producers::{ProducerPlan, Producers, SentEvent};
use bascule_tests::{Outcome, command, schedules};
use serde_json::{Value, json};
use tokio::task::block_in_place;

use super::keys;
use super::programs::JsonProgram;
use super::workloads::{BAD, BAD_ONE_IN, GOOD, Package, Sender};
use super::world::{Lane, World};

/// A schedule is due at the first whole second that is this far away.
const SCHEDULE_LEAD_MS: u64 = 2_000;

/// The running senders, in the order of the lanes.
pub struct Senders(Vec<Producers>);

impl Senders {
    /// Starts a sender for each workload.
    pub fn start(world: &Arc<World>) -> Self {
        let start = |lane: &Arc<Lane>| {
            let (name, pause) = (lane.workload.name, Duration::from_millis(lane.workload.pause_ms));
            if matches!(lane.workload.sender, Sender::Traffic) {
                let producers = lane.login.contexts.len();
                let detail_types =
                    (0..BAD_ONE_IN).map(|at| if at == BAD_ONE_IN / 2 { BAD } else { GOOD }.to_owned()).collect();
                let plan =
                    ProducerPlan { detail_types, ..ProducerPlan::retrying(producers, pause * producers as u32, name) };
                return Producers::start(lane.login.contexts.clone(), plan);
            }
            if lane.workload.is_ordered() {
                return keys::start(world, lane);
            }
            // Retries are the job of the client under test.
            let plan = ProducerPlan {
                retries: false,
                detail_types: vec![GOOD.to_owned()],
                ..ProducerPlan::retrying(1, pause, name)
            };
            Producers::through(plan, |_| ClientSender {
                world: Arc::clone(world),
                lane: Arc::clone(lane),
                driver: None,
                has_given_up: false,
            })
        };
        Self(world.lanes.iter().map(start).collect())
    }

    /// How often a put was refused and sent again. Its final outcome does not show that.
    pub fn retries(&self) -> u64 {
        self.0.iter().map(Producers::retries).sum()
    }

    /// Waits for the puts in flight, and returns the puts of each lane.
    pub async fn stop(self) -> Outcome<Vec<Vec<SentEvent>>> {
        self.0.iter().for_each(|producers| producers.hold(true));
        let mut sent = Vec::new();
        for producers in self.0 {
            sent.push(producers.stop_with_details().await?);
        }
        Ok(sent)
    }
}

/// Sends one event at a time with the workload's client.
struct ClientSender {
    world: Arc<World>,
    lane: Arc<Lane>,
    driver: Option<JsonProgram>,
    has_given_up: bool,
}

impl ClientSender {
    async fn send_one(&mut self, request: PutEventsRequest, event: &mut SentEvent) -> Outcome {
        let (lane, detail) = (&*self.lane, request.entries[0].detail.clone());
        event.put.fate = match lane.workload.sender {
            Sender::Client(Package::Driver(language)) => {
                let driver = match &mut self.driver {
                    Some(driver) => driver,
                    none => none.insert(JsonProgram::driver(&lane.login.file, language).await?),
                };
                event.began_ms = now_ms();
                put_with_driver(driver, lane, &detail).await?
            }
            Sender::Client(Package::Cli) => block_in_place(|| put_with_cli(lane, &detail))?,
            Sender::Schedules => {
                event.began_ms = (event.began_ms + SCHEDULE_LEAD_MS).next_multiple_of(1_000);
                Box::pin(schedule(lane, &event.put.mark, event.began_ms)).await
            }
            _ => Box::pin(put(lane, &request)).await,
        };
        Ok(())
    }
}

impl producers::Sender for ClientSender {
    async fn send(&mut self, request: PutEventsRequest, events: &mut [SentEvent]) {
        if self.has_given_up {
            return outcome::set_all(events, &PutStatus::Refused(outcome::NO_CONNECTION.to_owned()));
        }
        let ended = self.send_one(request, &mut events[0]).await;
        self.has_given_up = ended.is_err();
        self.world.note(&format!("the sender of `{}` gave up", self.lane.workload.name), ended);
    }
}

async fn put(lane: &Lane, request: &PutEventsRequest) -> PutStatus {
    match Box::pin(lane.login.endpoints.put_events(request)).await {
        Ok(mut answer) => {
            let result = answer.entries.pop().unwrap_or_default();
            of_entry(&result.event_id, &result.error_code)
        }
        Err(error) => PutStatus::Unknown(error.to_string()),
    }
}

fn put_with_cli(lane: &Lane, detail: &str) -> Outcome<PutStatus> {
    let words = ["event", "put", "--source", lane.workload.name, "--detail-type", GOOD, "--detail", detail];
    let said = command::run_with_context(&lane.login.file, &words)?;
    let answer: Value = serde_json::from_str(&said.output).unwrap_or_default();
    Ok(match answer["Entries"][0]["EventId"].as_str() {
        Some(id) if said.code == Some(0) => PutStatus::Acknowledged(id.to_owned()),
        _ => PutStatus::Unknown(said.output + &said.errors),
    })
}

async fn put_with_driver(driver: &mut JsonProgram, lane: &Lane, detail: &str) -> Outcome<PutStatus> {
    let entry = json!({"source": lane.workload.name, "detail_type": GOOD, "detail": detail, "event_bus_name": ""});
    let answer = driver.ask(json!({"op": "put", "entries": [entry]})).await?;
    let text = |field: &str| answer["entries"][0][field].as_str().unwrap_or_default();
    Ok(match answer["error"]["outcome_unknown"].as_bool() {
        None => of_entry(text("event_id"), text("error_code")),
        Some(true) => PutStatus::Unknown(answer.to_string()),
        Some(false) => PutStatus::Refused(answer.to_string()),
    })
}

/// Creates a schedule whose input looks like an event, so that the ledger can follow it.
async fn schedule(lane: &Lane, mark: &str, due_ms: u64) -> PutStatus {
    let name = format!("{}-{mark}", lane.workload.name);
    let input = json!({"id": name, "detail": {"mark": mark}}).to_string();
    let (arn, role_arn) = (lane.target.arn.clone(), lane.target.role_arn.clone());
    let request = schedules::once(&name, due_ms, ScheduleTarget { arn, role_arn, input, ..Default::default() });
    let request = CreateScheduleRequest { request_id: name.clone(), ..request };
    let send = |session: Session, request| async move { session.schedules().create_schedule(request).await };
    match Box::pin(lane.login.endpoints.call(Repeat::Freely, request, send)).await {
        Ok(_) => PutStatus::Acknowledged(name),
        Err(error) => PutStatus::Unknown(error.to_string()),
    }
}
