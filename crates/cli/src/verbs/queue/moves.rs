//! `bascule queue sources` and `bascule queue move`: what fills a dead-letter queue, and the tasks that empty it.

use bascule_api::v1::{CancelMessageMoveTaskRequest, ListMessageMoveTasksRequest, StartMessageMoveTaskRequest};
use bascule_cli_io::client::send_change;
use bascule_cli_io::output::queue;
use bascule_cli_io::output::record::Record;

use crate::verbs::resource::commands;
use crate::verbs::{CliOutcome, change_message, required_field};

commands! {
    ctx;
    /// Start moving the messages that are visible in a dead-letter queue
    Start {
        /// Name or ARN of the dead-letter queue
        name: String,
        /// Name or ARN of the queue that gets the messages [default: the queue that each came from]
        #[arg(long, value_name = "QUEUE")]
        to: Option<String>,
        /// Maximum messages per second, 1 to 500 [default: 500]
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=500))]
        rate: Option<u32>,
    } writing => {
        let (client, queue_name) = (ctx.connector.connect().await?, name.clone());
        let (destination_queue_name, max_messages_per_second) = (to.unwrap_or_default(), rate.unwrap_or_default());
        let response = send_change!(
            client, writing, StartMessageMoveTaskRequest { queue_name, destination_queue_name, max_messages_per_second }
        );
        let task = required_field(response.task, "StartMessageMoveTask", "task")?;
        let done =
            format!("started for {}; follow it with `bascule queue move list {name}`", super::messages::counted(task.total_count));
        let text = change_message(&writing, "move task", &task.task_id, &done);
        Ok(CliOutcome::changed(text, Record::of(&task), response.control_index))
    };
    /// List the last 10 move tasks of a dead-letter queue, newest first
    List {
        /// Name or ARN
        name: String,
    } reading ListMessageMoveTasksRequest { queue_name: name } all tasks => queue::move_tasks;
    /// Stop a move task; moved messages stay where they are
    Cancel {
        /// Name or ARN of the dead-letter queue
        name: String,
        /// The task's id [default: the queue's newest task]
        #[arg(long, value_name = "ID")]
        task_id: Option<String>,
    } writing => {
        let (client, task_id) = (ctx.connector.connect().await?, task_id.unwrap_or_default());
        let response = send_change!(client, writing, CancelMessageMoveTaskRequest { queue_name: name, task_id });
        let task = required_field(response.task, "CancelMessageMoveTask", "task")?;
        let done =
            if writing.validate_only { "cancelled" } else { "is being cancelled, and may still move some messages" };
        let text = change_message(&writing, "move task", &task.task_id, done);
        Ok(CliOutcome::changed(text, Record::of(&task), response.control_index))
    };
}
