//! `bascule bus permission`: add, remove.

use bascule_api::v1::{PermissionCondition, PutPermissionRequest, RemovePermissionRequest};

use crate::verbs::resource::{commands, report};

commands! {
    ctx;
    /// Add a statement that lets one or all accounts publish events; replaces any statement with the same id
    Add {
        /// Name or ARN of the bus
        name: String,
        /// Id of the statement, 1 to 64 characters from `A-Za-z0-9_-`
        #[arg(long, value_name = "ID")]
        statement_id: String,
        /// An account, `REGION:ACCOUNT` for one in a linked region, or `*` for all accounts of this region (consider restricting this with `--organization`)
        #[arg(long, value_name = "ACCOUNT|ID")]
        principal: String,
        /// Action that is allowed
        #[arg(long, default_value = "events:PutEvents")]
        action: String,
        /// Allow only callers in this organization; the id is `o-` followed by 10 characters from `a-z0-9`, after `REGION:` for a linked region
        #[arg(long, value_name = "ID")]
        organization: Option<String>,
    } writing PutPermissionRequest {
        event_bus_name: name, action, principal, statement_id, condition: organization.map(of_organization)
    } => report("statement", &statement_id, &format!("written to the policy of bus `{name}`"));
    /// Remove one statement
    Remove {
        /// Name or ARN of the bus
        name: String,
        /// Id of the statement
        #[arg(long, value_name = "ID")]
        statement_id: String,
    } writing RemovePermissionRequest { event_bus_name: name, statement_id }
    => report("statement", &statement_id, &format!("removed from the policy of bus `{name}`"));
}

fn of_organization(value: String) -> PermissionCondition {
    PermissionCondition { r#type: "StringEquals".to_owned(), key: "aws:PrincipalOrgID".to_owned(), value }
}
