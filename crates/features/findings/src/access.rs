//! The permissions that this feature's requests need.

use bascule_model::name::BusName;
use bascule_permissions::requires_permission;

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    ImportFindings: scope.bus(BusName::DEFAULT);
}
