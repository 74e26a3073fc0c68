//! The greedy account runs more replays and move tasks than run at a time, destroys keys, and gives its detector many
//! public roles. Meanwhile another account does each of these once.

use std::time::{Duration, SystemTime};

use bascule_api::v1::{
    CreateDetectorRequest, CreateEncryptionKeyRequest, CreateQueueRequest, DeleteDetectorRequest,
    DescribeEncryptionKeyRequest, DestroyEncryptionKeyRequest, KeyState, RedrivePolicy, ReplayDestination,
    ScheduleKeyDeletionRequest, StartMessageMoveTaskRequest, StartReplayRequest,
};
use bascule_tests::client::{Client, entry};
use bascule_tests::principals::{allow, trust};
use bascule_tests::{Outcome, wait};

use super::resources::fill_queue;
use super::{GREEDY, Greedy, OTHER, PAUSE, Turn, hold, turn};

/// The archive, the detector, and the queue that gets the results of all tasks.
const NAME: &str = "tasks";
/// The most replays that an account can run.
const TASKS: usize = 10;
/// At one a second, each task of the greedy account lasts much longer than the other account may wait.
const EVENTS: usize = 50;
const RESULT_TIME: Duration = Duration::from_secs(15);
/// How far back a replay begins, which is before its archive was created.
const REPLAY_AGE: Duration = Duration::from_secs(600);

fn names(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| format!("{NAME}-{number}"))
}

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    let [own, other] = greedy.both();
    Box::pin(prepare(own, TASKS, EVENTS)).await?;
    Box::pin(prepare(other, 1, 1)).await?;
    let run = async {
        Box::pin(start(own, GREEDY, TASKS)).await?;
        Box::pin(start(other, OTHER, 1)).await?;
        let mut results = 0;
        wait::until_every(20 * PAUSE, "another account's tasks end", RESULT_TIME, async || {
            results += other.drain(NAME).await?.len();
            let request = DescribeEncryptionKeyRequest { name: format!("{NAME}-0"), ..Default::default() };
            let key = other.session().encryption_keys().describe_encryption_key(request).await?.into_inner();
            // A replayed event, a moved message and a finding.
            Ok(key.encryption_key.filter(|key| key.state() == KeyState::Destroyed && results == 3).map(drop))
        })
        .await
    };
    let work = async { tokio::join!(run, hold()).0 };
    let played = turn("replays, move tasks, keys and detectors", Box::pin(work)).await?;
    for client in greedy.both() {
        let request = DeleteDetectorRequest { name: NAME.to_owned(), ..Default::default() };
        client.session().findings().delete_detector(request).await?;
    }
    Ok(played)
}

async fn prepare(client: &Client, tasks: usize, events: usize) -> Outcome {
    let session = client.session();
    client.archive(NAME, "default", r#"{"source":["tasks"]}"#).await?;
    for name in names(events) {
        client.put_one(entry(NAME, "small", "{}")).await?;
        client.role(&name, &trust(r#"{"AWS":"*"}"#), &allow("events:ListRules", "*")).await?;
    }
    client.queued(NAME, r#"{"$or":[{"source":["tasks"]},{"detail":{"type":["PublicAccess"]}}]}"#).await?;
    for name in names(tasks) {
        let dead_letter_target_arn = fill_queue(client, &name, events, "x").await?;
        let redrive_policy = Some(RedrivePolicy { dead_letter_target_arn, max_receive_count: 1 });
        let source = CreateQueueRequest { name: format!("{name}-source"), redrive_policy, ..Default::default() };
        session.queues().create_queue(source).await?;
        let mut keys = session.encryption_keys();
        keys.create_encryption_key(CreateEncryptionKeyRequest { name: name.clone(), ..Default::default() }).await?;
        keys.schedule_key_deletion(ScheduleKeyDeletionRequest { name, ..Default::default() }).await?;
    }
    Ok(())
}

async fn start(client: &Client, account: &str, tasks: usize) -> Outcome {
    let (session, prefix) = (client.session(), format!("arn:aws:events:us-east-1:{account}"));
    for name in names(tasks) {
        let replay = StartReplayRequest {
            name: name.clone(),
            event_source_arn: format!("{prefix}:archive/{NAME}"),
            destination: Some(ReplayDestination { arn: format!("{prefix}:event-bus/default"), ..Default::default() }),
            event_start_time: Some((SystemTime::now() - REPLAY_AGE).into()),
            event_end_time: Some(SystemTime::now().into()),
            rate_limit_per_second: 1,
            ..Default::default()
        };
        session.replays().start_replay(replay).await?;
        let move_task = StartMessageMoveTaskRequest {
            queue_name: name.clone(),
            destination_queue_name: NAME.to_owned(),
            max_messages_per_second: 1,
            ..Default::default()
        };
        session.queues().start_message_move_task(move_task).await?;
        session
            .encryption_keys()
            .destroy_encryption_key(DestroyEncryptionKeyRequest { name, ..Default::default() })
            .await?;
    }
    session.findings().create_detector(CreateDetectorRequest { name: NAME.to_owned(), ..Default::default() }).await?;
    Ok(())
}
