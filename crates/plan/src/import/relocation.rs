//! Rewrites ARNs, policies and patterns from the AWS account and region to those of the cluster.

use std::collections::BTreeSet;

use serde_json::Value;

use bascule_cli_io::error::Error;
use bascule_model::arn::{Arn, Scope};

use crate::import::ImportOptions;
use crate::import::resource::AwsResource;

/// Where the resources come from, and where they go.
#[derive(Clone)]
pub struct Relocation {
    pub source_account: String,
    pub source_region: String,
    pub destination: Scope,
    /// The names of the queues that are imported.
    queues: BTreeSet<String>,
}

impl Relocation {
    /// Takes the source from the options, or else from the ARNs in the AWS CLI's output.
    pub fn new(options: &ImportOptions, resources: &[AwsResource]) -> Result<Self, Error> {
        let (mut account, mut region) = (options.source_account.clone(), options.source_region.clone());
        for resource in resources {
            let Some(Ok(arn)) = resource.properties["Arn"].as_str().map(|arn| Arn::parse("Arn", arn)) else { continue };
            let owner = arn.account().map(|account| account.to_string()).unwrap_or_default();
            for (what, known, found) in
                [("account", &mut account, owner.as_str()), ("region", &mut region, arn.region())]
            {
                match known {
                    _ if found.is_empty() => {}
                    Some(known) if known != found => {
                        let problem =
                            format!("`{}` is in {what} {found}, not {known}; import one {what} at a time", resource.id);
                        return Err(resource.origin.error(problem));
                    }
                    _ => *known = Some(found.to_owned()),
                }
            }
        }
        let destination = options.destination.clone();
        Ok(Self {
            queues: BTreeSet::new(),
            source_account: account.unwrap_or_else(|| destination.account().to_string()),
            source_region: region.unwrap_or_else(|| destination.region().to_owned()),
            destination,
        })
    }

    /// Returns a copy that knows which queues are imported, so that their ARNs do not stay in AWS.
    pub fn with_queues(&self, resources: &[AwsResource]) -> Self {
        let queues = resources.iter().filter(|it| it.kind == super::resource::QUEUE);
        let queues = queues.filter_map(|it| Some(it.properties["QueueName"].as_str()?.to_owned())).collect();
        Self { queues, ..self.clone() }
    }

    fn account(&self, text: &str) -> String {
        if text == self.source_account { self.destination.account().to_string() } else { text.to_owned() }
    }

    fn region(&self, text: &str) -> String {
        if text == self.source_region { self.destination.region() } else { text }.to_owned()
    }

    fn is_in_source(&self, arn: &Arn) -> bool {
        arn.region() == self.source_region && arn.account().is_some_and(|it| it.to_string() == self.source_account)
    }

    /// Whether this is a bus of the source's account in the AWS region that has the cluster's name. Rewritten, its ARN
    /// would be that of a bus of the source's own region.
    pub fn is_ambiguous_bus(&self, text: &str) -> bool {
        Arn::parse("Arn", text).is_ok_and(|arn| {
            arn.resource_of("events", "event-bus").is_some()
                && arn.account().is_some_and(|it| it.to_string() == self.source_account)
                && arn.region() == self.destination.region()
                && arn.region() != self.source_region
        })
    }

    /// Whether an ARN names a kind of target that the cluster reaches in AWS: all but its own queues and buses.
    pub fn stays_in_aws(&self, text: &str) -> bool {
        let Some(arn) = Arn::parse("Arn", text).ok().filter(|arn| arn.scope().is_some()) else { return false };
        match arn.service() {
            "execute-api" | "kinesis" | "lambda" | "sns" | "states" => true,
            "sqs" => {
                let is_own = self.is_in_source(&arn) || arn.scope().as_ref() == Some(&self.destination);
                arn.resource().ends_with(".fifo") && !(is_own && self.queues.contains(arn.resource()))
            }
            _ => {
                let is_here = arn.region() == self.source_region || arn.region() == self.destination.region();
                arn.resource_of("events", "event-bus").is_some() && !is_here
            }
        }
    }

    /// Rewrites an ARN of a service that Bascule has. It may contain wildcards. Any other text stays as it is.
    pub fn arn(&self, text: &str) -> String {
        if self.stays_in_aws(text) {
            return text.to_owned();
        }
        let parts: Vec<&str> = text.splitn(6, ':').collect();
        let [
            "arn",
            _,
            service @ ("events" | "sqs" | "logs" | "pipes" | "scheduler" | "schemas" | "iam" | "sts" | "*"),
            region,
            account,
            resource,
        ] = parts[..]
        else {
            return text.to_owned();
        };
        // Policies are evaluated against ARNs without AWS's generated suffixes.
        let resource = match resource.split('/').collect::<Vec<_>>()[..] {
            [kind @ ("connection" | "api-destination"), name, _] => format!("{kind}/{name}"),
            _ if service == "logs" => resource.splitn(3, ':').take(2).collect::<Vec<_>>().join(":"),
            _ => resource.to_owned(),
        };
        format!(
            "arn:{}:{service}:{}:{}:{resource}",
            self.destination.partition(),
            self.region(region),
            self.account(account)
        )
    }

    /// Rewrites the ARNs, account IDs and regions in a policy.
    pub fn policy(&self, statement: &mut Value) {
        rewrite(statement, &|text| self.arn(&self.account(&self.region(text))));
        // A wildcard for FIFO queues covers the imported ones, and those that stay in AWS.
        let in_cluster = |text: &str| {
            let arn = Arn::parse("Arn", text).ok().filter(|arn| self.is_in_source(arn) && arn.service() == "sqs")?;
            let (home, name) = (&self.destination, arn.resource());
            name.contains(['*', '?'])
                .then(|| format!("arn:{}:sqs:{}:{}:{name}", home.partition(), home.region(), home.account()))
        };
        for key in ["Resource", "NotResource"] {
            if let Some(resources) = statement.get_mut(key) {
                if resources.as_str().and_then(in_cluster).is_some() {
                    *resources = Value::Array(vec![resources.take()]);
                }
                widen(resources, &in_cluster);
            }
        }
    }

    /// Lets a pipe's filter also match the cluster's account and region. The old values stay, because a payload may come
    /// from a rule or from a producer, and a pipe deletes what does not match.
    pub fn filter(&self, pattern: &mut Value) {
        for (field, value) in pattern.as_object_mut().into_iter().flatten() {
            match field.as_str() {
                "account" => widen(value, &|text| Some(self.account(text))),
                "region" | "awsRegion" => widen(value, &|text| Some(self.region(text))),
                "eventSourceARN" => widen(value, &|text| Some(self.arn(text))),
                "body" => self.filter(value),
                "$or" => value.as_array_mut().into_iter().flatten().for_each(|branch| self.filter(branch)),
                _ => {}
            }
        }
    }

    /// Rewrites the fields that the cluster sets in an event. All others come from the producer, and stay.
    pub fn pattern(&self, pattern: &mut Value) {
        for (field, value) in pattern.as_object_mut().into_iter().flatten() {
            match field.as_str() {
                "account" => rewrite(value, &|text| self.account(text)),
                "region" => rewrite(value, &|text| self.region(text)),
                "$or" => value.as_array_mut().into_iter().flatten().for_each(|branch| self.pattern(branch)),
                _ => {}
            }
        }
    }
}

/// Adds to a list what `change` makes of its texts.
fn widen(list: &mut Value, change: &dyn Fn(&str) -> Option<String>) {
    let Some(items) = list.as_array_mut() else { return };
    let changed: Vec<Value> = items.iter().filter_map(|it| change(it.as_str()?)).map(Value::from).collect();
    for item in changed {
        if !items.contains(&item) {
            items.push(item);
        }
    }
}

fn rewrite(value: &mut Value, change: &dyn Fn(&str) -> String) {
    match value {
        Value::String(text) => *text = change(text),
        // YAML reads an unquoted account ID as a number.
        Value::Number(number) if number.is_u64() && number.to_string().len() == 12 => {
            *value = change(&number.to_string()).into()
        }
        Value::Array(items) => items.iter_mut().for_each(|item| rewrite(item, change)),
        Value::Object(entries) => entries.values_mut().for_each(|entry| rewrite(entry, change)),
        _ => {}
    }
}
