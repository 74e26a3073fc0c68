//! Table output for connections.

use bascule_api::v1::Connection;

use crate::output::View;
use crate::output::record::Record;

/// A list of connections.
pub fn list(connections: &[Connection]) -> View {
    let columns = [
        ("NAME", "Name"),
        ("STATE", "ConnectionState"),
        ("AUTHORIZATION", "AuthorizationType"),
        ("AUTHORIZED", "LastAuthorizedTime"),
        ("ARN", "ConnectionArn"),
    ];
    let more = [
        ("REASON", "StateReason"),
        ("DESCRIPTION", "Description"),
        ("CREATED", "CreationTime"),
        ("CHANGED", "LastModifiedTime"),
    ];
    View::list("Connections", Record::all(connections), &columns, &more, "no connections")
}
