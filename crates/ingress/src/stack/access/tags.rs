//! Permissions required by tagging requests.

use bascule_api::v1::{ListTagsForResourceRequest, TagResourceRequest, UntagResourceRequest};
use bascule_model::limits::TAGS_LIMIT_COUNT;

use crate::operation::OperationRequest;
use crate::stack::access::encryption_keys::tag_access;
use crate::stack::access::{Accesses, NamedResource, RequestScope, RequiresPermissions};

impl RequiresPermissions for ListTagsForResourceRequest {
    fn resource(&self, request_scope: &RequestScope) -> NamedResource {
        request_scope.by_arn(&self.resource_arn)
    }

    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        Accesses::one(tag_access(Self::OPERATION, self.resource(request_scope)))
    }
}

impl RequiresPermissions for TagResourceRequest {
    fn resource(&self, request_scope: &RequestScope) -> NamedResource {
        request_scope.by_arn(&self.resource_arn)
    }

    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        Accesses::one(tag_access(Self::OPERATION, self.resource(request_scope)).with_tags(&self.tags))
    }
}

impl RequiresPermissions for UntagResourceRequest {
    fn resource(&self, request_scope: &RequestScope) -> NamedResource {
        request_scope.by_arn(&self.resource_arn)
    }

    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        let mut access = tag_access(Self::OPERATION, self.resource(request_scope));
        // Tags with empty values supply `aws:TagKeys`.
        let keys = self.tag_keys.iter().take(TAGS_LIMIT_COUNT + 1);
        access.tags = keys.map(|key| (key.clone(), String::new())).collect();
        Accesses::one(access)
    }
}
