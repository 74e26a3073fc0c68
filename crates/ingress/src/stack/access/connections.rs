//! Permissions required by connection requests.

use bascule_api::v1::{
    CreateConnectionRequest, DeauthorizeConnectionRequest, DeleteConnectionRequest, DescribeConnectionRequest,
    ListConnectionsRequest, UpdateConnectionRequest,
};

use crate::stack::access::requires_permission;

requires_permission! {
    CreateConnectionRequest CreateConnection |request, asking| asking.connection(&request.name);
    DescribeConnectionRequest DescribeConnection |request, asking| asking.connection(&request.name);
    UpdateConnectionRequest UpdateConnection |request, asking| asking.connection(&request.name);
    DeleteConnectionRequest DeleteConnection |request, asking| asking.connection(&request.name);
    DeauthorizeConnectionRequest DeauthorizeConnection |request, asking| asking.connection(&request.name);
    ListConnectionsRequest ListConnections |_request, asking| asking.everything();
}
