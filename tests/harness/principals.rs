//! Creates test principals: users with certificates and policies, roles and accounts.

use anyhow::Context as _;
use bascule_api::client::Context;
use bascule_api::iam::v1::{
    AssumeRoleRequest, CreateAccountRequest, CreateRoleRequest, CreateUserRequest, PutRolePolicyRequest,
    PutUserPolicyRequest,
};

use crate::Outcome;
use crate::certificates::TestCertificates;
use crate::client::Client;
use crate::daemon::Daemon;

/// The daemon's own account.
pub const ACCOUNT: &str = "000000000000";
/// Name of the one inline policy.
const POLICY: &str = "test";

/// Creates principals on one daemon.
#[derive(Debug)]
pub struct TestPrincipals {
    certificates: TestCertificates,
    operator: Client,
}

/// A document with one statement that allows one action on one resource.
#[must_use]
pub fn allow(action: &str, resource: &str) -> String {
    document(&[("Allow", action, resource)])
}

/// Builds a policy from (effect, action, resource) statements, with the ids `Sid0`, `Sid1` and so on.
#[must_use]
pub fn document(statements: &[(&str, &str, &str)]) -> String {
    let each = statements.iter().enumerate().map(|(at, (effect, action, resource))| {
        format!(r#"{{"Sid":"Sid{at}","Effect":"{effect}","Action":"{action}","Resource":"{resource}"}}"#)
    });
    format!(r#"{{"Version":"2012-10-17","Statement":[{}]}}"#, each.collect::<Vec<_>>().join(","))
}

/// A trust policy for this principal, as JSON: `{"AWS":"…"}` or `{"Service":"…"}`.
#[must_use]
pub fn trust(principal: &str) -> String {
    let actions = r#"["sts:AssumeRole","sts:TagSession","sts:SetSourceIdentity"]"#;
    format!(
        r#"{{"Version":"2012-10-17","Statement":[{{"Sid":"Trust","Effect":"Allow","Principal":{principal},"Action":{actions}}}]}}"#
    )
}

impl TestPrincipals {
    /// Connects to the daemon as its operator.
    ///
    /// # Errors
    /// Fails if the certificates cannot be read or the connection is rejected.
    pub async fn of(daemon: &Daemon) -> Outcome<Self> {
        Ok(Self { certificates: TestCertificates::of(daemon)?, operator: Client::operator(daemon).await? })
    }

    /// The operator's client, which has all permissions.
    #[must_use]
    pub const fn operator(&self) -> &Client {
        &self.operator
    }

    /// The issuer of test certificates.
    #[must_use]
    pub const fn certificates(&self) -> &TestCertificates {
        &self.certificates
    }

    /// Creates a user in the daemon's account, with `policy` unless it is empty, and connects as that user.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn user(&self, name: &str, policy: &str) -> Outcome<Client> {
        let context = self.user_by(&self.operator, name, policy).await?;
        Client::connect(&context).await
    }

    /// Creates a user in the account of the client `by`.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn user_by(&self, by: &Client, name: &str, policy: &str) -> Outcome<Context> {
        let (context, identity) = self.certificates.named(name)?;
        let request = CreateUserRequest {
            user_name: name.to_owned(),
            identities: vec![identity],
            ..CreateUserRequest::default()
        };
        by.session().users().create_user(request).await?;
        if !policy.is_empty() {
            by.allow(name, policy).await?;
        }
        Ok(context)
    }

    /// Creates an account and returns a session of its administrator role.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn account(&self, number: &str, parent: &str) -> Outcome<Client> {
        let request = CreateAccountRequest {
            account_id: number.to_owned(),
            account_name: format!("account {number}"),
            parent_id: parent.to_owned(),
            ..CreateAccountRequest::default()
        };
        self.operator.session().organizations().create_account(request).await?;
        let role = format!("arn:aws:iam::{number}:role/OrganizationAccountAccessRole");
        self.operator.assume(&role, "administrator").await
    }
}

impl Client {
    /// Replaces the policy of a user of this caller's account.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn allow(&self, user: &str, policy: &str) -> Outcome {
        let request = PutUserPolicyRequest {
            user_name: user.to_owned(),
            policy_name: POLICY.to_owned(),
            policy_document: policy.to_owned(),
            ..PutUserPolicyRequest::default()
        };
        self.session().users().put_user_policy(request).await?;
        Ok(())
    }

    /// Creates a role in this caller's account and returns its ARN.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn role(&self, name: &str, trust: &str, policy: &str) -> Outcome<String> {
        let request = CreateRoleRequest {
            role_name: name.to_owned(),
            assume_role_policy_document: trust.to_owned(),
            ..CreateRoleRequest::default()
        };
        let answer = self.session().roles().create_role(request).await?.into_inner();
        if !policy.is_empty() {
            let request = PutRolePolicyRequest {
                role_name: name.to_owned(),
                policy_name: POLICY.to_owned(),
                policy_document: policy.to_owned(),
                ..PutRolePolicyRequest::default()
            };
            self.session().roles().put_role_policy(request).await?;
        }
        Ok(answer.role.context("an answer without the role")?.arn)
    }

    /// Assumes the role and returns a client for that session on the same connection.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn assume(&self, role: &str, session: &str) -> Outcome<Self> {
        let request = AssumeRoleRequest {
            role_arn: role.to_owned(),
            role_session_name: session.to_owned(),
            ..AssumeRoleRequest::default()
        };
        let answer = self.session().sessions().assume_role(request).await?.into_inner();
        self.with_token(&answer.session_token)
    }

    /// Returns a client that sends this session token on the same connection.
    ///
    /// # Errors
    /// Fails if the token is malformed.
    pub fn with_token(&self, token: &str) -> Outcome<Self> {
        Ok(Self::over(self.session().clone().with_session_token(token)?))
    }
}
