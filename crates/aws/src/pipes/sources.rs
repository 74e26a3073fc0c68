//! Reads and writes `SourceParameters`.

use serde_json::{Value, json};

use bascule_api::status::Refusal;
use bascule_api::v1::{
    CreatePipeRequest, KafkaSaslMechanism, Pipe, PipeFilter, PipeFilterCriteria, PipeStartingPosition,
    UpdatePipeRequest,
};

use super::responses::present;
use crate::query::{Params, invalid};

const QUEUE: &str = "SqsQueueParameters";
const KAFKA: &str = "SelfManagedKafkaParameters";
const RABBITMQ: &str = "RabbitMQBrokerParameters";

/// The members of `Credentials`. RabbitMQ has only the first. With the last, the connection alone decides the login.
const LOGINS: [(&str, KafkaSaslMechanism); 4] = [
    ("BasicAuth", KafkaSaslMechanism::Plain),
    ("SaslScram256Auth", KafkaSaslMechanism::ScramSha256),
    ("SaslScram512Auth", KafkaSaslMechanism::ScramSha512),
    ("ClientCertificateTlsAuth", KafkaSaslMechanism::Unspecified),
];

/// Returns the block that has the parameters of this source, if AWS's model has one.
fn block_of(source: &str) -> Option<&'static str> {
    match source.split_once("://") {
        Some(("smk" | "kafka", _)) => Some(KAFKA),
        Some(("amqp" | "amqps", _)) => Some(RABBITMQ),
        None if source.split(':').nth(2) == Some("sqs") => Some(QUEUE),
        _ => None,
    }
}

/// Reads all of `params`. `new` is the pipe that is being created, which gets the settings that cannot change later.
pub(super) fn read(
    params: &mut Params,
    settings: &mut UpdatePipeRequest,
    new: Option<&mut CreatePipeRequest>,
) -> Result<(), Refusal> {
    settings.filter_criteria = params.optional_structure("FilterCriteria")?.map(filters).transpose()?;
    let mut given = Vec::new();
    for name in [QUEUE, KAFKA, RABBITMQ] {
        given.extend(params.optional_structure(name)?.map(|block| (name, block)));
    }
    params.finish()?;
    if let [(first, _), (second, _), ..] = given.as_slice() {
        return Err(invalid(second, &format!("cannot be combined with {first}, because a pipe has one source")));
    }
    let given = given.pop();
    if let Some(new) = &new {
        check_block(&new.source, given.as_ref().map(|(name, _)| *name))?;
    }
    let Some((name, mut block)) = given else { return Ok(()) };
    settings.batch_size = Some(block.number_in("BatchSize", 1, 10_000)?.unwrap_or_default());
    settings.batching_window_seconds =
        Some(block.number_in("MaximumBatchingWindowInSeconds", 0, 300)?.unwrap_or_default());
    match name {
        KAFKA => read_kafka(&mut block, settings, new)?,
        RABBITMQ => read_rabbitmq(&mut block, settings, new)?,
        _ => {}
    }
    block.finish()
}

/// The handler refuses a source that no pipe can have, and says what to use instead.
fn check_block(source: &str, given: Option<&str>) -> Result<(), Refusal> {
    match (block_of(source), given) {
        (Some(own), Some(given)) if own != given => Err(invalid(given, &format!("is for another source. Use {own}"))),
        (Some(own @ (KAFKA | RABBITMQ)), None) => Err(invalid(own, "is required for this source")),
        (None, _) if source.starts_with("postgres") || source.starts_with("nats:") => {
            Err(invalid("Source", "has no parameters in AWS's API. Create this pipe with `bascule pipe create`"))
        }
        _ => Ok(()),
    }
}

fn filters(mut criteria: Params) -> Result<PipeFilterCriteria, Refusal> {
    let filter = |mut filter: Params| {
        let pattern = filter.text_or_empty("Pattern")?;
        filter.finish().map(|()| PipeFilter { pattern })
    };
    let filters = criteria.structures("Filters")?.into_iter().map(filter).collect::<Result<_, _>>()?;
    criteria.finish().map(|()| PipeFilterCriteria { filters })
}

fn read_kafka(
    block: &mut Params,
    settings: &mut UpdatePipeRequest,
    new: Option<&mut CreatePipeRequest>,
) -> Result<(), Refusal> {
    if !block.text_or_empty("ServerRootCaCertificate")?.is_empty() {
        return Err(invalid("ServerRootCaCertificate", "is not supported. Put the CA in the connection"));
    }
    // Terraform sends an empty one in each update.
    let mut vpc = block.structure("Vpc")?;
    if vpc.reject_items("Subnets").and(vpc.reject_items("SecurityGroup")).and(vpc.finish()).is_err() {
        return Err(invalid("Vpc", "is not supported: the nodes connect from their own network. Remove it"));
    }
    if let Some((connection, mechanism)) = login(block, &LOGINS, new.is_some())? {
        (settings.connection_arn, settings.sasl_mechanism) = (Some(connection), Some(mechanism.into()));
    }
    let Some(new) = new else { return Ok(()) };
    new.topic = block.required("TopicName")?;
    new.consumer_group = block.text_or_empty("ConsumerGroupID")?;
    new.additional_addresses = block.texts("AdditionalBootstrapServers")?;
    new.set_starting_position(match block.choice("StartingPosition", &["TRIM_HORIZON", "LATEST"])? {
        None => PipeStartingPosition::Unspecified,
        Some("LATEST") => PipeStartingPosition::Latest,
        Some(_) => PipeStartingPosition::TrimHorizon,
    });
    Ok(())
}

fn read_rabbitmq(
    block: &mut Params,
    settings: &mut UpdatePipeRequest,
    new: Option<&mut CreatePipeRequest>,
) -> Result<(), Refusal> {
    settings.connection_arn = login(block, &LOGINS[..1], new.is_some())?.map(|(connection, _)| connection);
    if let Some(new) = new {
        (new.queue, new.virtual_host) = (block.required("QueueName")?, block.text_or_empty("VirtualHost")?);
    }
    Ok(())
}

/// Takes `Credentials`. A broker always needs a connection, so an update without them keeps the stored one.
fn login(
    block: &mut Params,
    members: &[(&str, KafkaSaslMechanism)],
    is_required: bool,
) -> Result<Option<(String, KafkaSaslMechanism)>, Refusal> {
    let (mut credentials, mut given) = (block.structure("Credentials")?, Vec::new());
    for (member, mechanism) in members {
        given.extend(credentials.text(member)?.map(|arn| (arn, *mechanism)));
    }
    credentials.finish()?;
    let wrong = || {
        let problem = "must have one member, with the ARN of a connection in place of a secret. Create that with \
                       `bascule connection create`, even if the broker has no login. In Terraform, write it as \
                       `arn:aws:secretsmanager:REGION:ACCOUNT:secret:events!connection/NAME`";
        invalid("Credentials", problem)
    };
    match given.as_slice() {
        [] if !is_required => Ok(None),
        [(arn, mechanism)] => Ok(Some((as_connection(arn).ok_or_else(wrong)?, *mechanism))),
        _ => Err(wrong()),
    }
}

/// Takes the ARN of a connection, or the form that [`as_secret`] gives it.
fn as_connection(arn: &str) -> Option<String> {
    let ["arn", partition, service @ ("events" | "secretsmanager"), region, account, resource] =
        arn.splitn(6, ':').collect::<Vec<_>>()[..]
    else {
        return None;
    };
    let resource = if service == "events" { resource } else { resource.strip_prefix("secret:events!")? };
    resource.starts_with("connection/").then(|| format!("arn:{partition}:events:{region}:{account}:{resource}"))
}

/// Names a connection as AWS names its secret. The service model allows only secrets here, and Terraform enforces that.
fn as_secret(connection: &str) -> String {
    connection.replacen(":events:", ":secretsmanager:", 1).replacen(":connection/", ":secret:events!connection/", 1)
}

/// Returns the `SourceParameters` of a pipe. Defaults are left out: a tool would send them back in its next update, and
/// a webhook gets arrays once the batch size is set.
pub(super) fn shown(pipe: &Pipe) -> Value {
    let filters = pipe.filter_criteria.iter().flat_map(|it| &it.filters).map(|it| json!({ "Pattern": it.pattern }));
    let mut shown = json!({ "FilterCriteria": present(json!({ "Filters": Vec::from_iter(filters) })) });
    let Some(name) = block_of(&pipe.source) else { return present(shown) };
    let login = match name {
        KAFKA => LOGINS.iter().find(|(_, mechanism)| *mechanism == pipe.sasl_mechanism()),
        RABBITMQ => LOGINS.first(),
        _ => None,
    };
    // The settings of other sources are empty.
    shown[name] = present(json!({
        "BatchSize": Some(pipe.batch_size).filter(|size| *size > 0),
        "MaximumBatchingWindowInSeconds": pipe.batching_window_seconds,
        "Credentials": login.map(|&(member, _)| json!({ member: as_secret(&pipe.connection_arn) })),
        "TopicName": pipe.topic,
        "ConsumerGroupID": pipe.consumer_group,
        "AdditionalBootstrapServers": (name == KAFKA).then_some(&pipe.additional_addresses),
        "StartingPosition": match pipe.starting_position() {
            PipeStartingPosition::Unspecified => "",
            PipeStartingPosition::TrimHorizon => "TRIM_HORIZON",
            PipeStartingPosition::Latest => "LATEST",
        },
        "QueueName": pipe.queue,
        "VirtualHost": pipe.virtual_host,
    }));
    present(shown)
}
