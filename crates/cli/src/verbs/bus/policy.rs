//! `bascule bus policy`: put, show, delete.

use std::path::PathBuf;

use bascule_api::v1::{DescribeEventBusRequest, PutPermissionRequest, RemovePermissionRequest};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::output::policy;

use crate::verbs::resource::{commands, report};
use crate::verbs::{CliContext, CliOutcome, required_field};

commands! {
    ctx;
    /// Replace the policy of a bus
    Put {
        /// Name or ARN of the bus
        name: String,
        /// The policy, at most 10,240 characters: JSON, a file, or `-` for stdin
        #[arg(long, value_name = "FILE")]
        document: PathBuf,
    } writing PutPermissionRequest { event_bus_name: name, policy: read(&document, ctx)? }
    => report("policy of bus", &name, "written");
    /// Show the policy of a bus; exits with 1 if it has none
    Show {
        /// Name or ARN of the bus
        name: String,
    } reading => {
        let request = DescribeEventBusRequest { name, allow_stale: reading.allow_stale };
        let response = ctx.connector.connect().await?.read(request).await?;
        let found = required_field(response.event_bus, "DescribeEventBus", "event_bus")?;
        Ok(shown(&format!("bus `{}`", found.name), &found.policy))
    };
    /// Delete the policy of a bus; succeeds even if there is none
    Delete {
        /// Name or ARN of the bus
        name: String,
    } writing RemovePermissionRequest { event_bus_name: name, remove_all_permissions: true }
    => report("policy of bus", &name, "deleted");
}

fn read(document: &std::path::Path, ctx: &mut CliContext) -> Result<String, Error> {
    let document = ctx.inputs.policy("--document", document)?;
    if document.is_empty() {
        // The cluster would treat an empty document as the single-statement form and return a confusing error.
        let problem = "the document is empty; `bascule bus policy delete` deletes a policy".to_owned();
        return Err(Error::Argument { flag: "--document", problem });
    }
    Ok(document)
}

/// Shows the policy of a resource, with exit code 1 if it has none.
pub fn shown(resource: &str, document: &str) -> CliOutcome {
    let exit = if document.is_empty() { Exit::Negative } else { Exit::Done };
    CliOutcome { exit, ..CliOutcome::done(policy::of_resource(resource, document)) }
}
