//! Converts SQS queues and their policies.

use serde_json::json;

use crate::import::convert::{Converter, policies};
use crate::import::resource::{Converted, Obstacle, Properties, invalid, last_segment};

pub(super) const NO_FIFO: &str = "a FIFO queue that is not imported stays in AWS, where it can only be a target";

pub(super) fn queue(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<()> {
    let name = properties.required("QueueName")?;
    if properties.flag("FifoQueue")?.unwrap_or_default() != name.ends_with(".fifo") {
        return invalid("a queue has `FifoQueue: true` exactly if its name ends in `.fifo`");
    }
    // Queues are always encrypted, and the cache time belongs to the key.
    properties.take("SqsManagedSseEnabled");
    properties.take("KmsDataKeyReusePeriodSeconds");
    let mut queue = properties.extract(&[
        "VisibilityTimeout",
        "MessageRetentionPeriod",
        "DelaySeconds",
        "ReceiveMessageWaitTimeSeconds",
        "MaximumMessageSize",
        "DeduplicationScope",
        "FifoThroughputLimit",
    ]);
    queue["Name"] = json!(name);
    queue["ContentBasedDeduplication"] = json!(properties.flag("ContentBasedDeduplication")?.unwrap_or_default());
    queue["Policy"] = json!(policies::resource_policy(converter, None, properties.take("Policy"))?);
    if let Some(mut redrive) = properties.nested("RedrivePolicy")? {
        let arn = redrive.required("deadLetterTargetArn").and_then(|arn| converter.dependency(&arn));
        if let Some(arn) = converter.part("`RedrivePolicy`", arn)? {
            // SQS's default.
            let count = redrive.optional("maxReceiveCount")?.unwrap_or_else(|| "10".to_owned());
            queue["RedrivePolicy"] = json!({"DeadLetterTargetArn": arn, "MaxReceiveCount": count});
            converter.skip_rest("`RedrivePolicy`: ", redrive);
        }
    }
    if let Some(mut allowed) = properties.nested("RedriveAllowPolicy")? {
        let sources = allowed.texts("sourceQueueArns")?;
        let sources: Vec<String> = sources.iter().map(|arn| converter.relocation.arn(arn)).collect();
        let permission = allowed.required("redrivePermission")?;
        queue["RedriveAllowPolicy"] = json!({"RedrivePermission": permission, "SourceQueueArns": sources});
        converter.skip_rest("`RedriveAllowPolicy`: ", allowed);
    }
    converter.add(&json!({"Queues": [queue]}))
}

pub(super) fn queue_policy(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<()> {
    let document = json!(properties.nested("PolicyDocument").map_err(Obstacle::fatal)?.unwrap_or_default().0);
    for url in policies::holders(converter, properties, ["Queues", "Queue"])? {
        let name = last_segment(&url);
        let Some(before) = converter.setup.queues.get(name).map(|queue| queue.policy.clone()) else {
            converter.skip(format!("its queue `{name}` is not imported"));
            continue;
        };
        if before.is_some() {
            converter.note(format!(
                "the queue `{name}` has several policies; they are combined, whereas SQS keeps only one"
            ));
        }
        let policy = policies::resource_policy(converter, before, document.clone())?;
        converter.setup.queues.entry(name.to_owned()).and_modify(|queue| queue.policy = policy);
    }
    Ok(())
}
