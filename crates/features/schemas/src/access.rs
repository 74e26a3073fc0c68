//! The permissions that this feature's requests need.

use bascule_permissions::requires_permission;

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    GetDiscoveredSchema: scope.everything();
}
