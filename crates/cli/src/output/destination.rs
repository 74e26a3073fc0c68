//! Table output for API destinations.

use bascule_api::v1::ApiDestination;

use crate::output::CommandOutput;
use crate::output::record::Record;

/// A list of destinations.
pub fn list(destinations: &[ApiDestination]) -> CommandOutput {
    let columns = [
        ("NAME", "Name"),
        ("STATE", "ApiDestinationState"),
        ("METHOD", "HttpMethod"),
        ("ENDPOINT", "InvocationEndpoint"),
        ("RATE/S", "InvocationRateLimitPerSecond"),
    ];
    let more = [
        ("CONNECTION", "ConnectionArn"),
        ("DESCRIPTION", "Description"),
        ("CREATED", "CreationTime"),
        ("ARN", "ApiDestinationArn"),
    ];
    CommandOutput::list("ApiDestinations", Record::all(destinations), &columns, &more, "no destinations")
}
