//! Table output for API destinations.

use bascule_api::v1::ApiDestination;

use crate::output::View;
use crate::output::record::Record;

/// A list of destinations.
pub fn list(destinations: &[ApiDestination]) -> View {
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
    View::list("ApiDestinations", Record::all(destinations), &columns, &more, "no destinations")
}
