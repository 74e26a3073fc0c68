//! Shows an ARN as a kind and a name, with a link if the resource has a page.

use maud::{Html, html};

use crate::html::links;
use crate::params::url;

/// The kinds that have a page or an address.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Queue,
    Bus,
    ApiDestination,
    Service,
    Schema,
    Other,
}

/// Each row has the service, the start of the resource, the kind and its label. The first that fits counts.
const KINDS: [(&str, &str, Kind, &str); 16] = [
    ("sqs", "", Kind::Queue, "Queue"),
    ("events", "event-bus/", Kind::Bus, "Bus"),
    ("events", "api-destination/", Kind::ApiDestination, "API destination"),
    ("events", "connection/", Kind::Other, "Connection"),
    ("schemas", "schema/", Kind::Schema, "Schema"),
    ("bascule", "target/response/", Kind::Other, "Response"),
    ("bascule", "target/", Kind::Service, "Service destination"),
    ("logs", "log-group:", Kind::Other, "Log group"),
    ("lambda", "function:", Kind::Other, "Lambda function"),
    ("states", "stateMachine:", Kind::Other, "State machine"),
    ("sns", "", Kind::Other, "SNS topic"),
    ("kinesis", "stream/", Kind::Other, "Kinesis stream"),
    ("firehose", "deliverystream/", Kind::Other, "Firehose stream"),
    ("execute-api", "", Kind::Other, "API Gateway"),
    ("scheduler", "aws-sdk:", Kind::Other, "API call"),
    ("iam", "role/", Kind::Other, "Role"),
];

pub(crate) struct Resource<'a> {
    arn: &'a str,
    pub(crate) kind: Kind,
    pub(crate) label: &'static str,
    pub(crate) name: String,
    /// Its region and account, as far as they are not the user's.
    pub(crate) place: String,
}

impl<'a> Resource<'a> {
    /// `home` is any ARN in the user's region and account.
    pub(crate) fn parse(home: &str, arn: &'a str) -> Option<Self> {
        let ["arn", _, service, region, account, resource] = arn.splitn(6, ':').collect::<Vec<_>>()[..] else {
            return None;
        };
        let (_, start, kind, label) = KINDS.into_iter().find(|it| it.0 == service && resource.starts_with(it.1))?;
        let name = resource.strip_prefix(start)?;
        // These ARNs can end in an id.
        let has_id = matches!(start, "api-destination/" | "connection/");
        let name = if has_id { name.split('/').next()? } else { name }.to_owned();
        let places = [("", region), ("account ", account)].into_iter().zip(home.split(':').skip(3));
        let foreign = places.filter(|((_, it), own)| !it.is_empty() && it != own);
        let place = foreign.map(|((noun, it), _)| format!("{noun}{it}")).collect::<Vec<_>>().join(", ");
        Some(Self { arn, kind, label, name, place })
    }

    fn url(&self) -> Option<String> {
        match self.kind {
            _ if !self.place.is_empty() => None,
            Kind::Queue => Some(links::named("/queue", &self.name)),
            Kind::Bus => Some(links::bus(&self.name)),
            Kind::ApiDestination => Some(links::named("/destination", &self.name)),
            Kind::Service => Some(url("/destinations", &[("show", "services"), ("prefix", &self.name)])),
            Kind::Schema => {
                let (registry, schema) = self.name.split_once('/')?;
                Some(url("/schema", &[("registry", registry), ("schema", schema)]))
            }
            Kind::Other => None,
        }
    }

    pub(crate) fn without_kind(&self) -> Html {
        html! {
            @if let Some(url) = self.url() { a href=(url) title=(self.arn) { (self.name) } }
            @else { span title=(self.arn) { (self.name) } }
            @if !self.place.is_empty() { span.muted { " in " (self.place) } }
        }
    }

    pub(crate) fn with_kind(&self) -> Html {
        html! { span.muted { (self.label) " " } (self.without_kind()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_resources_of_the_users_region_and_account_get_a_link() {
        for (arn, expected) in [
            ("arn:aws:sqs:eu:1:jobs", Some(("Queue", "jobs", "", true))),
            ("arn:aws:sqs:us:2:jobs", Some(("Queue", "jobs", "us, account 2", false))),
            ("arn:aws:events:eu:1:api-destination/hook/7f", Some(("API destination", "hook", "", true))),
            ("arn:aws:events:us:1:event-bus/aws.partner/a", Some(("Bus", "aws.partner/a", "us", false))),
            ("arn:aws:bascule:eu:1:target/kafka/a", Some(("Service destination", "kafka/a", "", true))),
            ("arn:aws:lambda:eu:1:function:resize:live", Some(("Lambda function", "resize:live", "", false))),
            ("arn:aws:iam::1:role/runs", Some(("Role", "runs", "", false))),
            ("arn:aws:unknown:eu:1:a", None),
            ("smk://broker:9092", None),
        ] {
            let found = Resource::parse("arn:aws:events:eu:1:rule/a", arn);
            let found = found.as_ref().map(|it| (it.label, it.name.as_str(), it.place.as_str(), it.url().is_some()));
            assert_eq!(found, expected, "{arn}");
        }
    }
}
