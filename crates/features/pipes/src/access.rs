//! The permissions that this feature's requests need. Those on the source, the role and the targets are in
//! `permissions::flow`.

use bascule_permissions::requires_permission;
use bascule_statemachine::level::resources::PIPE;

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    GetPipeStatus: scope.generic(&PIPE, &request.name);
}
