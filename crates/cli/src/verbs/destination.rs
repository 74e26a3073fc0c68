//! `bascule destination`: create, list, describe, update, delete.

use bascule_api::v1::{
    CloudEventsMode, CreateApiDestinationRequest, HttpMethod, ListApiDestinationsRequest, UpdateApiDestinationRequest,
};
use bascule_plan::catalog;

use crate::verbs::resource::commands;
use crate::verbs::resource::flags::one_of;

const METHODS: [(&str, HttpMethod); 7] = [
    ("POST", HttpMethod::Post),
    ("GET", HttpMethod::Get),
    ("HEAD", HttpMethod::Head),
    ("OPTIONS", HttpMethod::Options),
    ("PUT", HttpMethod::Put),
    ("PATCH", HttpMethod::Patch),
    ("DELETE", HttpMethod::Delete),
];
const MODES: [(&str, CloudEventsMode); 3] = [
    ("structured", CloudEventsMode::Structured),
    ("binary", CloudEventsMode::Binary),
    ("off", CloudEventsMode::Unspecified),
];

commands! {
    kind: catalog::DESTINATION,
    command: "destination",
    name: "Name, 1 to 64 characters from `.-_A-Za-z0-9`",
    required: {
        /// Connection that provides the credentials for requests
        #[arg(long, value_name = "CONNECTION|ARN")]
        connection_arn: String => connection_arn,
        /// URL; each `*` in the path is replaced by one of the target's path parameters
        #[arg(long, value_name = "URL")]
        endpoint: String => invocation_endpoint,
        /// HTTP method: POST, GET, HEAD, OPTIONS, PUT, PATCH or DELETE
        #[arg(long, ignore_case = true, hide_possible_values = true, value_parser = one_of(METHODS))]
        method: i32 => http_method,
    },
    optional: {
        /// Maximum requests per second from each node; defaults to 300 for a new destination
        #[arg(long, value_name = "COUNT")]
        rate_limit_per_second: u32 => invocation_rate_limit_per_second,
        /// Send events as CloudEvents 1.0: structured, binary or off
        #[arg(long, value_name = "MODE", ignore_case = true, hide_possible_values = true, value_parser = one_of(MODES))]
        cloud_events: i32 => cloud_events,
    },
    create: CreateApiDestinationRequest {},
    list: ListApiDestinationsRequest {
        /// List only destinations that use this connection
        #[arg(long, value_name = "CONNECTION|ARN")]
        connection_arn: String => connection_arn,
    },
    describe,
    update: UpdateApiDestinationRequest {},
    delete,
    columns: [
        ("NAME", "Name"),
        ("STATE", "ApiDestinationState"),
        ("METHOD", "HttpMethod"),
        ("ENDPOINT", "InvocationEndpoint"),
        ("RATE/S", "InvocationRateLimitPerSecond"),
    ],
    wide: [
        ("CONNECTION", "ConnectionArn"),
        ("DESCRIPTION", "Description"),
        ("CREATED", "CreationTime"),
        ("ARN", "ApiDestinationArn"),
    ],
}
