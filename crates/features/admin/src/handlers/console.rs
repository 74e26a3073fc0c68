//! Creates one-time links to the console.

use bascule_api::admin::v1::{CreateConsoleLinkRequest, CreateConsoleLinkResponse};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::Secret;
use bascule_ingress::handlers;
use bascule_ingress::stack::Validated;

use crate::Handlers;
use crate::limits::CONSOLE_LINK_LIMIT_MS;

impl Handlers {
    async fn create_console_link(&self, validated: Validated<()>) -> Result<CreateConsoleLinkResponse, Refusal> {
        let (permit, ()) = validated.into_parts();
        let message = "this node has no console: set `listen.console`, and restart it";
        let links = self.services.console_links.as_ref().ok_or_else(|| Refusal::new(Reason::InvalidState, message))?;
        let owner = (permit.caller_account(), self.services.view_store.current().sharing_accounts());
        let url = links.create(&permit.login(), owner, CONSOLE_LINK_LIMIT_MS)?;
        Ok(CreateConsoleLinkResponse {
            url: Some(Secret { value: url.reveal().to_owned() }),
            expiration_time: Some(timestamp(self.services.clock.wall().plus(CONSOLE_LINK_LIMIT_MS))),
        })
    }
}

handlers! {
    CreateConsoleLinkRequest: |_, _| Ok(()) => create_console_link;
}
