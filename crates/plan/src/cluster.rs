//! The cluster that a folder is compared with: its client, the account and the generated ids.

use std::collections::BTreeSet;

use bascule_api::iam::v1::{DescribeControlPolicyRequest, GetPolicyRequest};
use bascule_api::reasons::Reason;
use bascule_cli_io::client::{ApiClient, required_field};
use bascule_cli_io::error::Error;
use bascule_model::arn::Scope;

use crate::ids::{IdPlaceholders, ORGANIZATION};
use crate::plan::{ApplyStep, StepAction, StepResource};
use crate::resource::FileResource;

/// The state shared by all steps of a plan.
pub struct ApplyContext {
    /// The client for the cluster.
    pub client: ApiClient,
    /// Partition, region and account.
    pub home: Option<Scope>,
    /// The cluster's generated ids, extended as units are created.
    pub ids: IdPlaceholders,
    /// ARNs of the policies that earlier steps create.
    pub planned: BTreeSet<String>,
}

impl ApplyContext {
    fn home(&self) -> Result<&Scope, Error> {
        required_field(self.home.as_ref(), "ListEventBuses", "arn")
    }

    /// Records the policies that a plan creates, because later steps may attach them.
    ///
    /// # Errors
    /// Fails like [`ApplyContext::policy_arn`].
    pub fn record_planned_policies(&mut self, steps: &[ApplyStep]) -> Result<(), Error> {
        for step in steps.iter().filter(|step| step.action == StepAction::Create) {
            let arn = match &step.thing {
                StepResource::Policy(it) => self.policy_arn(&it.wanted.path, &it.wanted.policy_name)?,
                StepResource::ControlPolicy(it) => self.control_policy_arn(&it.wanted)?,
                _ => continue,
            };
            self.planned.insert(arn);
        }
        Ok(())
    }

    /// The ARN of a managed policy of the account.
    ///
    /// # Errors
    /// Fails with [`Error::MissingResponseField`] if the account is unknown.
    pub fn policy_arn(&self, path: &str, name: &str) -> Result<String, Error> {
        let home = self.home()?;
        let path = if path.is_empty() { "/" } else { path };
        Ok(format!("arn:{}:iam::{}:policy{path}{name}", home.partition(), home.account()))
    }

    /// The ARN of a control policy of the organization.
    ///
    /// # Errors
    /// Fails like [`ApplyContext::policy_arn`], or with [`Error::IdUnknown`].
    pub fn control_policy_arn(&self, policy: &impl FileResource) -> Result<String, Error> {
        let home = self.home()?;
        let arn = format!(
            "arn:{}:organizations::{}:policy/{ORGANIZATION}/{}",
            home.partition(),
            home.account(),
            policy.name()
        );
        self.ids.resolved(&arn)
    }

    /// Builds the ARN of a built-in control policy from its suffix.
    ///
    /// # Errors
    /// Fails like [`ApplyContext::policy_arn`].
    pub fn builtin_policy_arn(&self, end: &str) -> Result<String, Error> {
        Ok(format!("arn:{}:organizations{end}", self.home()?.partition()))
    }

    /// Checks that a policy exists or will be created by the plan. If the caller cannot read the policy, the check
    /// passes and attaching may fail later.
    ///
    /// # Errors
    /// Fails with [`Error::EntryFailed`] if the policy is missing, or with the error of the lookup.
    pub async fn require_policy(&self, arn: &str) -> Result<(), Error> {
        if self.planned.contains(arn) {
            return Ok(());
        }
        let policy_arn = arn.to_owned();
        let found = match arn.contains(":organizations:") {
            true => {
                let request = DescribeControlPolicyRequest { policy_arn, allow_stale: false };
                self.client.read(request).await.map(drop)
            }
            false => {
                let request = GetPolicyRequest { policy_arn, allow_stale: false };
                self.client.read(request).await.map(drop)
            }
        };
        match found.as_ref().err().and_then(Error::reason) {
            Some(Reason::ResourceNotFound) => Err(Error::EntryFailed {
                cause: None,
                code: "POLICY_NOT_FOUND".to_owned(),
                message: format!("policy `{arn}` is neither in the folder nor in the cluster"),
            }),
            Some(Reason::AccessDenied) => Ok(()),
            _ => found,
        }
    }
}
