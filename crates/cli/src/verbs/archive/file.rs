//! Archives in the files of `plan`, `apply` and `export`.

use bascule_api::json;
use bascule_api::v1::{
    ArchiveState, CreateArchiveRequest, DeleteArchiveRequest, DescribeArchiveRequest, ListArchivesRequest,
    TagResourceRequest, UntagResourceRequest, UpdateArchiveRequest, Warning,
};

use crate::client::{ApiClient, list_all, send_change};
use crate::error::Error;
use crate::folder::current;
use crate::folder::generic::{Definition, Presence, ResourceType, with_json_texts};
use crate::folder::plan::StepAction;
use crate::inputs::Problem;
use crate::inputs::yaml::Node;
use crate::verbs::{WriteArgs, required_field};

/// The description of archives for `plan`, `apply` and `export`.
pub static TYPE: ResourceType = ResourceType {
    noun: "archive",
    plural: "archives",
    title: "archive",
    section: "Archives",
    arn_type: "archive",
    is_optional: true,
    fields: &[
        ("name", Presence::Required),
        ("description", Presence::Optional),
        ("event_bus_arn", Presence::Immutable),
        ("event_pattern", Presence::Optional),
        ("retention_days", Presence::Optional),
        ("kms_key_identifier", Presence::Optional),
        ("policy", Presence::Optional),
        ("tags", Presence::Optional),
    ],
    key: json::member_name::<CreateArchiveRequest>,
    parse,
    list: |client| Box::pin(list(client)),
    write: |client, action, archive, writing| Box::pin(write(client, action, archive, writing)),
};

/// Reads one archive. Its pattern and policy may be JSON text or YAML mappings.
fn parse(node: &Node) -> Result<Definition, Problem> {
    let archive: CreateArchiveRequest = json::decode(&with_json_texts(node)?).map_err(|error| error.source)?;
    match node.get("EventSourceArn") {
        Some(bus) if !archive.event_bus_arn.starts_with("arn:") => {
            Err(Problem::new(bus.line, "`EventSourceArn` must be an ARN".to_owned())
                .with_hint("`bascule bus describe NAME` shows it"))
        }
        _ => Ok(TYPE.definition(&archive.name, &archive)),
    }
}

async fn list(client: &ApiClient) -> Result<Vec<Definition>, Error> {
    let listed = list_all!(
        *client,
        ListArchivesRequest {
            name_prefix: String::new(),
            event_bus_arn: String::new(),
            state: ArchiveState::Unspecified.into(),
            allow_stale: false,
        },
        archives
    );
    let mut all = Vec::new();
    for archive in listed {
        all.push(TYPE.definition(&archive.name, &describe(client, &archive.name).await?.1));
    }
    Ok(all)
}

/// Returns an archive's ARN and the request that would create it.
async fn describe(client: &ApiClient, name: &str) -> Result<(String, CreateArchiveRequest), Error> {
    let request = DescribeArchiveRequest { name: name.to_owned(), allow_stale: false };
    let response = client.read(request).await?;
    let archive = required_field(response.archive, "DescribeArchive", "archive")?;
    let settings = CreateArchiveRequest {
        tags: current::tags(client, archive.arn.clone()).await?,
        name: archive.name,
        description: archive.description,
        event_bus_arn: archive.event_bus_arn,
        event_pattern: archive.event_pattern,
        retention_days: archive.retention_days,
        kms_key_identifier: archive.kms_key_identifier,
        policy: archive.policy,
        ..CreateArchiveRequest::default()
    };
    Ok((archive.arn, settings))
}

async fn write(
    client: &ApiClient,
    action: StepAction,
    archive: &Definition,
    writing: &WriteArgs,
) -> Result<Vec<Warning>, Error> {
    let wanted: CreateArchiveRequest = archive.request()?;
    match action {
        StepAction::Create => {
            let (request_id, validate_only) = (client.request_id(None)?, writing.validate_only);
            let request = CreateArchiveRequest { request_id, validate_only, ..wanted };
            client.write(request).await?;
        }
        StepAction::Update => return update(client, wanted, writing).await,
        StepAction::Delete => {
            send_change!(*client, *writing, DeleteArchiveRequest { name: wanted.name });
            return Ok(vec![loses_events(&archive.name, "all its events")]);
        }
    }
    Ok(Vec::new())
}

/// Sends the key, policy and tags only if they differ, because each needs a permission of its own.
async fn update(client: &ApiClient, wanted: CreateArchiveRequest, writing: &WriteArgs) -> Result<Vec<Warning>, Error> {
    let (arn, old) = describe(client, &wanted.name).await?;
    let days = wanted.retention_days;
    send_change!(
        *client,
        *writing,
        UpdateArchiveRequest {
            name: wanted.name,
            description: Some(wanted.description),
            event_pattern: Some(wanted.event_pattern),
            retention_days: Some(days),
            kms_key_identifier: Some(wanted.kms_key_identifier).filter(|key| *key != old.kms_key_identifier),
            policy: Some(wanted.policy).filter(|policy| *policy != old.policy),
        }
    );
    let tag_keys: Vec<String> = old.tags.keys().filter(|key| !wanted.tags.contains_key(*key)).cloned().collect();
    if !tag_keys.is_empty() {
        send_change!(*client, *writing, UntagResourceRequest { resource_arn: arn.clone(), tag_keys });
    }
    if wanted.tags.iter().any(|(key, value)| old.tags.get(key) != Some(value)) {
        send_change!(*client, *writing, TagResourceRequest { resource_arn: arn, tags: wanted.tags });
    }
    let is_shorter = days != 0 && (old.retention_days == 0 || days < old.retention_days);
    Ok(Vec::from_iter(is_shorter.then(|| loses_events(&old.name, "the events older than its new retention period"))))
}

fn loses_events(name: &str, which: &str) -> Warning {
    Warning {
        warning_code: "ARCHIVED_EVENTS_DELETED".to_owned(),
        warning_message: format!("archive `{name}` loses {which}"),
        ..Warning::default()
    }
}
