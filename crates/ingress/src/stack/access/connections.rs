//! Permissions required by connection requests.

use bascule_api::v1::{
    CreateConnectionRequest, DeauthorizeConnectionRequest, DeleteConnectionRequest, DescribeConnectionRequest,
    ListConnectionsRequest, UpdateConnectionRequest,
};

use crate::stack::access::requires_permission;

requires_permission! {
    CreateConnectionRequest |request, asking| asking.connection(&request.name);
    DescribeConnectionRequest |request, asking| asking.connection(&request.name);
    UpdateConnectionRequest |request, asking| asking.connection(&request.name);
    DeleteConnectionRequest |request, asking| asking.connection(&request.name);
    DeauthorizeConnectionRequest |request, asking| asking.connection(&request.name);
    ListConnectionsRequest |_request, asking| asking.everything();
}
