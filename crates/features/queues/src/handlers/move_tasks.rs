//! Lists the sources of a dead-letter queue, and starts, cancels and lists the tasks that move its messages.

use std::sync::Arc;
use std::time::Duration;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::{
    CancelMessageMoveTaskRequest, CancelMessageMoveTaskResponse, ListDeadLetterSourceQueuesRequest,
    ListDeadLetterSourceQueuesResponse, ListMessageMoveTasksRequest, ListMessageMoveTasksResponse, MessageMoveTask,
    MoveTaskStatus, StartMessageMoveTaskRequest, StartMessageMoveTaskResponse,
};
use bascule_handlers::page::Page;
use bascule_handlers::request_fields::{self, NameOrArn};
use bascule_handlers::{ApiService, queues};
use bascule_ingress::limits::{CONFLICTS_LIMIT_COUNT, PAGE_TOKEN_LIMIT_CHARS};
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::fault::Fault;
use bascule_model::id::{self, EventId};
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_routing::move_tasks::{QueueTasks, RATE_LIMIT_PER_SECOND, sources};
use bascule_statemachine::codec::control::move_tasks::{GroupCount, MoveState, MoveTask};
use bascule_statemachine::level::Feature;
use bascule_view::{Queue, View};

use crate::{Handlers, handlers};

/// The tasks of one request id share this many characters at the start of their ids.
const REQUEST_CHARS: usize = 18;

/// These three are as in SQS.
const KEPT_LIMIT_TASKS: usize = 10;
const UNFINISHED_LIMIT_TASKS: u32 = 100;
const SOURCES_PAGE_LIMIT_QUEUES: usize = 1_000;
/// A task stores the queues to which its messages may return.
const DESTINATIONS_LIMIT_QUEUES: usize = 10_000;

struct StartInput {
    queue: NameOrArn,
    destination: Option<NameOrArn>,
    rate_per_second: u32,
    write_options: WriteOptions,
}

struct CancelInput {
    queue: NameOrArn,
    task_id: String,
    validate_only: bool,
}

struct ListInput {
    queue: NameOrArn,
    page: Page,
    allow_stale: bool,
}

fn check_start(permit: &Authorized, request: StartMessageMoveTaskRequest) -> Result<StartInput, Refusal> {
    handlers::require_owner(permit)?;
    let to = &request.destination_queue_name;
    Ok(StartInput {
        queue: request_fields::queue("QueueName", &request.queue_name)?,
        destination: (!to.is_empty()).then(|| request_fields::queue("DestinationQueueName", to)).transpose()?,
        rate_per_second: handlers::at_most(
            "MaxMessagesPerSecond",
            request.max_messages_per_second,
            RATE_LIMIT_PER_SECOND,
        )?,
        write_options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

fn check_cancel(permit: &Authorized, request: CancelMessageMoveTaskRequest) -> Result<CancelInput, Refusal> {
    let CancelMessageMoveTaskRequest { queue_name, task_id, request_id, validate_only } = request;
    handlers::require_owner(permit)?;
    request_fields::request_id(request_id)?;
    if !task_id.is_empty() && EventId::parse(&task_id).is_none() {
        return Err(errors::field("TaskId", "it must be a UUID", &task_id));
    }
    Ok(CancelInput { queue: request_fields::queue("QueueName", &queue_name)?, task_id, validate_only })
}

fn check_list(permit: &Authorized, request: ListMessageMoveTasksRequest) -> Result<ListInput, Refusal> {
    handlers::require_owner(permit)?;
    let queue = request_fields::queue("QueueName", &request.queue_name)?;
    let page = Page::check(permit, request.page_size, request.page_token, &[&queue.name])?;
    Ok(ListInput { queue, page, allow_stale: request.allow_stale })
}

fn check_sources(permit: &Authorized, request: ListDeadLetterSourceQueuesRequest) -> Result<ListInput, Refusal> {
    let queue = request_fields::queue("QueueName", &request.queue_name)?;
    let limits = (SOURCES_PAGE_LIMIT_QUEUES, PAGE_TOKEN_LIMIT_CHARS);
    let page = Page::check_within(permit, request.page_size, request.page_token, &[&queue.name], limits)?;
    Ok(ListInput { queue, page, allow_stale: request.allow_stale })
}

fn tasks_of(view: &View, queue: &Queue) -> Result<QueueTasks, Refusal> {
    QueueTasks::of(view, queue.account, queue.uid).map_err(|error| errors::internal(&error.to_string()))
}

fn to_api(view: &View, source: &Queue, task: &MoveTask) -> Result<MessageMoveTask, Refusal> {
    let status = match task.state() {
        MoveState::Running => MoveTaskStatus::Running,
        MoveState::Cancelling => MoveTaskStatus::Cancelling,
        MoveState::Cancelled => MoveTaskStatus::Cancelled,
        MoveState::Completed => MoveTaskStatus::Completed,
        MoveState::Failed => MoveTaskStatus::Failed,
    };
    Ok(MessageMoveTask {
        task_id: task.id.clone(),
        status: status.into(),
        source_arn: handlers::arn_of(view, source)?,
        destination_arn: task.destination_arn.clone(),
        max_messages_per_second: task.rate_per_second,
        moved_count: task.moved,
        total_count: task.total,
        reason: task.reason.clone(),
        start_time: Some(timestamp(Millis(task.started_ms))),
    })
}

/// Returns the ARN of the destination, if the request has one, and the uids of all queues that may get messages.
fn destinations(
    view: &View,
    permit: &Authorized,
    source: &Queue,
    input: &StartInput,
) -> Result<(String, Vec<u64>), Refusal> {
    let (name, uids): (_, Vec<u64>) =
        (source.settings.name.as_str(), sources(view, source).map(|it| it.uid.0).collect());
    let given = input.destination.as_ref().map(|to| ApiService::find_queue(view, permit, to)).transpose()?;
    if uids.is_empty() {
        let mut reason = "Source queue must be configured as a Dead Letter Queue.".to_owned();
        let mut of_targets =
            view.lanes_from(Uid(0)).filter_map(|lane| view.queue_of(lane.target.dead_letter.as_ref()?));
        if of_targets.any(|queue| queue.uid == source.uid) {
            reason += &format!(" Only targets use this one: run `bascule dead-letter redrive --queue {name} --all`");
        }
        return Err(errors::field("QueueName", reason, name));
    }
    match given {
        Some(to) if to.uid == source.uid => {
            Err(errors::field("DestinationQueueName", "it must be another queue", name))
        }
        Some(to) if to.is_fifo() != source.is_fifo() => Err(errors::field(
            "DestinationQueueName",
            "both queues must be FIFO queues, or neither",
            to.settings.name.as_str(),
        )),
        Some(to) => Ok((handlers::arn_of(view, &to)?, vec![to.uid.0])),
        None if uids.len() > DESTINATIONS_LIMIT_QUEUES => {
            let reason = format!("it is required for a queue with more than {DESTINATIONS_LIMIT_QUEUES} sources");
            Err(errors::field("DestinationQueueName", reason, ""))
        }
        None => Ok((String::new(), uids)),
    }
}

fn check_room(view: &View, tasks: &QueueTasks) -> Result<(), Refusal> {
    if tasks.unfinished().is_some() {
        let message = "There is already a task running. A queue can have one at a time; wait for it, or cancel it.";
        return Err(Refusal::new(Reason::IllegalStatus, message));
    }
    let unfinished = QueueTasks::of_account(view, tasks.account).filter(|it| it.unfinished().is_some()).count();
    if unfinished < UNFINISHED_LIMIT_TASKS as usize {
        return Ok(());
    }
    Err(errors::fault(Fault::limit("unfinished move tasks per account", unfinished as u64 + 1, UNFINISHED_LIMIT_TASKS)))
}

/// Whether another call or the control leader wrote the queue's tasks first, so that the call should read them again.
const fn is_conflict(refusal: &Refusal) -> bool {
    matches!(refusal.reason, Reason::ConcurrentModification | Reason::ResourceAlreadyExists)
}

impl Handlers {
    async fn store_tasks(&self, permit: &Authorized, tasks: &QueueTasks, validate_only: bool) -> Result<u64, Refusal> {
        // With a request id, a conflict would be the reply to every further try.
        let options = WriteOptions { request_id: String::new(), validate_only, if_changed_at: tasks.changed_at };
        Ok(self.services.change(permit, options, [0; 16], tasks.put_command()).await?.index.0)
    }

    async fn visible_by_group(&self, queue: Uid) -> Result<Vec<GroupCount>, Refusal> {
        let mut groups = Vec::new();
        for group in self.services.leaders.groups() {
            let depth = self.services.leaders.depth(group, queue).await.map_err(|error| errors::query_error(&error))?;
            if depth.more {
                let refusal =
                    Refusal::new(Reason::Overloaded, "the queue's messages are still being counted; try again");
                return Err(refusal.with_retry_after(Duration::from_secs(1)));
            }
            groups.extend((depth.visible > 0).then_some(GroupCount { group: group.0, messages: depth.visible }));
        }
        Ok(groups)
    }

    async fn handle_start_move(
        &self,
        validated: Validated<StartInput>,
    ) -> Result<StartMessageMoveTaskResponse, Refusal> {
        let (permit, input) = validated.into_parts();
        let id = match input.write_options.request_id.as_str() {
            "" => self.services.put.new_event_id().map_err(|error| errors::write_error(&error))?,
            request_id => EventId::from_random(id::hash("move task", &[request_id.as_bytes()])),
        };
        let mut tries = 0;
        loop {
            tries += 1;
            match self.start_move(&permit, &input, id.to_string()).await {
                Err(refusal) if is_conflict(&refusal) && tries < CONFLICTS_LIMIT_COUNT => {}
                started => return started,
            }
        }
    }

    async fn start_move(
        &self,
        permit: &Authorized,
        input: &StartInput,
        mut id: String,
    ) -> Result<StartMessageMoveTaskResponse, Refusal> {
        let view = self.services.view(false).await?;
        Services::require_feature(&view, Feature::MoveTasks)?;
        // The task may send only to the queues that this check has seen.
        permit.recheck_against(Arc::clone(&view))?;
        let source = ApiService::find_queue(&view, permit, &input.queue)?;
        let (destination_arn, destinations) = destinations(&view, permit, &source, input)?;
        let mut tasks = tasks_of(&view, &source)?;
        let mut earlier =
            tasks.record.tasks.iter().find(|task| task.id.get(..REQUEST_CHARS) == id.get(..REQUEST_CHARS));
        // A task that has ended is no answer for the messages that wait now.
        if earlier.is_some_and(|task| task.is_finished())
            && !input.write_options.request_id.starts_with(id::SINGLE_USE_REQUEST_PREFIX)
            && Services::cluster(&view)?.has(Feature::ReusableRequestIds)
            && !self.visible_by_group(source.uid).await?.is_empty()
        {
            let random = self.services.put.new_event_id().map_err(|error| errors::write_error(&error))?.to_string();
            id = id.chars().take(REQUEST_CHARS).chain(random.chars().skip(REQUEST_CHARS)).collect();
            earlier = None;
        }
        if let Some(task) = earlier {
            if task.destination_arn != destination_arn || task.rate_per_second != input.rate_per_second {
                return Err(errors::fault(Fault::RequestReused { request_id: input.write_options.request_id.clone() }));
            }
            let task = Some(to_api(&view, &source, task)?);
            return Ok(StartMessageMoveTaskResponse { task, control_index: view.index.0 });
        }
        check_room(&view, &tasks)?;
        queues::check_key(&view, source.uid)?;
        let groups = self.visible_by_group(source.uid).await?;
        let task = MoveTask {
            id,
            started_ms: self.services.clock.wall().0,
            destination_arn,
            destinations,
            rate_per_second: input.rate_per_second,
            total: groups.iter().map(|group| group.messages).sum(),
            groups,
            starter: permit.sender()?.to_starter(&view),
            ..MoveTask::default()
        };
        let shown = to_api(&view, &source, &task)?;
        tasks.record.tasks.insert(0, task);
        tasks.record.tasks.truncate(KEPT_LIMIT_TASKS);
        let control_index = self.store_tasks(permit, &tasks, input.write_options.validate_only).await?;
        Ok(StartMessageMoveTaskResponse { task: Some(shown), control_index })
    }

    async fn handle_cancel_move(
        &self,
        validated: Validated<CancelInput>,
    ) -> Result<CancelMessageMoveTaskResponse, Refusal> {
        let (permit, CancelInput { queue, task_id, validate_only }) = validated.into_parts();
        let mut tries = 0;
        loop {
            tries += 1;
            let view = self.services.view(false).await?;
            let source = ApiService::find_queue(&view, &permit, &queue)?;
            let mut tasks = tasks_of(&view, &source)?;
            let Some(task) = tasks.record.tasks.iter_mut().find(|task| task_id.is_empty() || task.id == task_id) else {
                let refusal = Refusal::new(Reason::ResourceNotFound, "Task does not exist.");
                return Err(refusal.with_resource("move task", task_id));
            };
            if task.is_finished() {
                return Err(Refusal::new(
                    Reason::IllegalStatus,
                    "Only active tasks can be cancelled. This one has ended.",
                ));
            }
            task.set_state(MoveState::Cancelling);
            let task = Some(to_api(&view, &source, task)?);
            match self.store_tasks(&permit, &tasks, validate_only).await {
                Err(refusal) if is_conflict(&refusal) && tries < CONFLICTS_LIMIT_COUNT => {}
                stored => return Ok(CancelMessageMoveTaskResponse { task, control_index: stored? }),
            }
        }
    }

    async fn handle_list_moves(
        &self,
        validated: Validated<ListInput>,
    ) -> Result<ListMessageMoveTasksResponse, Refusal> {
        let (permit, ListInput { queue, page, allow_stale }) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let source = ApiService::find_queue(&view, &permit, &queue)?;
        let (all, after) = (tasks_of(&view, &source)?.record.tasks, page.after(&self.services.handles)?);
        let first = if after.is_empty() { 0 } else { all.iter().take_while(|task| task.id != after).count() + 1 };
        let shown = all.iter().skip(first).take(page.size()).map(|task| to_api(&view, &source, task));
        let tasks = shown.collect::<Result<Vec<_>, _>>()?;
        let last = tasks.last().filter(|_| first + tasks.len() < all.len());
        let next_page_token = last.map(|task| page.token(&self.services.handles, &task.task_id)).unwrap_or_default();
        Ok(ListMessageMoveTasksResponse { tasks, next_page_token })
    }

    async fn handle_list_sources(
        &self,
        validated: Validated<ListInput>,
    ) -> Result<ListDeadLetterSourceQueuesResponse, Refusal> {
        let (permit, ListInput { queue, page, allow_stale }) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let dead_letters = ApiService::find_queue(&view, &permit, &queue)?;
        let rows = sources(&view, &dead_letters).map(|queue| (queue.settings.name.as_str(), queue));
        let (rows, next_page_token) = page.take(&self.services.handles, rows)?;
        let queue_arns = rows.into_iter().map(|queue| handlers::arn_of(&view, queue)).collect::<Result<_, _>>()?;
        Ok(ListDeadLetterSourceQueuesResponse { queue_arns, next_page_token })
    }
}

handlers! {
    StartMessageMoveTaskRequest: check_start => handle_start_move;
    CancelMessageMoveTaskRequest: check_cancel => handle_cancel_move;
    ListMessageMoveTasksRequest: check_list => handle_list_moves;
    ListDeadLetterSourceQueuesRequest: check_sources => handle_list_sources;
}
