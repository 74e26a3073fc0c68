//! Reads the optional sections of a setup: archives, quotas, the organization, policies, roles and users.

use bascule_api::admin::v1::DescribeQuotasRequest;
use bascule_api::iam::v1::GetCallerIdentityRequest;
use bascule_api::reasons::Reason;
use bascule_api::v1::{DescribeEventBusRequest, DescribeQueueRequest};
use bascule_cli_io::error::Error;

use crate::caller::{self, ApplyIdentity};
use crate::catalog::{RESOURCE_TYPES, VALIDATOR};
use crate::current::{CurrentSetup, generic, iam, organization};
use crate::values::PatternText;
use crate::{Setup, ids, pins};

/// Why access keys are never exported.
const KEYS_LEFT_OUT: &str = "their secrets cannot be read; create new keys with `bascule key create`";

/// Prefixes of the omission messages that can list several names.
const KEYS_OF: &str = "access keys of ";
const OF_BUS: &str = "the policy of bus ";
const OF_QUEUE: &str = "the policy of queue ";

/// An item omitted from an export.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Omission {
    /// A description of the item.
    pub what: String,
    /// The reason for omitting it.
    pub why: String,
}

/// Adds the optional sections to `live`. `folder` is the setup to compare with, or `None` for an export.
///
/// # Errors
/// Fails if a call fails, or with [`Error::SectionDenied`] if the caller may not read a section that the folder defines.
pub(super) async fn read(live: CurrentSetup, folder: Option<&Setup>) -> Result<CurrentSetup, Error> {
    let mut reader = SectionReader { live, folder };
    reader.generic_resources().await?;
    if folder.is_none() {
        reader.pinned_versions().await?;
    }
    if reader.needs(Setup::has_optional_sections) {
        reader.ids().await?;
        reader.organization().await?;
        reader.principals().await?;
        reader.policies_of_resources().await?;
    }
    Ok(reader.live)
}

/// Whether the cluster runs an older build or feature level, which has no resources of the type that was listed.
pub fn is_unknown_operation(error: &Error) -> bool {
    let Error::Call(call) = error else { return false };
    matches!(error.reason(), Some(Reason::OperationUnknown | Reason::FeatureNotReady))
        || matches!(call.source, bascule_api::error::Error::Foreign { code: tonic::Code::Unimplemented, .. })
}

struct SectionReader<'a> {
    live: CurrentSetup,
    folder: Option<&'a Setup>,
}

impl SectionReader<'_> {
    /// Whether to read a section: always for an export, otherwise only if the folder defines it.
    fn needs(&self, is_there: impl Fn(&Setup) -> bool) -> bool {
        self.folder.is_none_or(is_there)
    }

    /// Handles the result of a read. During an export, a section that is denied or that an older cluster lacks is
    /// recorded as omitted and yields `None`.
    fn omit_if_denied<T>(&mut self, what: &str, read: Result<T, Error>) -> Result<Option<T>, Error> {
        let error = match read {
            Ok(found) => return Ok(Some(found)),
            Err(error) => error,
        };
        match (error.reason(), self.folder) {
            (Some(Reason::AccessDenied | Reason::ResourceNotFound), None) => {
                self.live
                    .left_out
                    .push(Omission { what: what.to_owned(), why: bascule_cli_io::explain::explain(&error).why });
                Ok(None)
            }
            (Some(Reason::AccessDenied), Some(_)) => {
                Err(Error::SectionDenied { what: what.to_owned(), source: Box::new(error) })
            }
            _ => Err(error),
        }
    }

    async fn generic_resources(&mut self) -> Result<(), Error> {
        for kind in RESOURCE_TYPES.iter().filter(|kind| kind.is_optional) {
            if !self.needs(|folder| folder.generic.of(kind).next().is_some()) {
                continue;
            }
            let defined = self.folder.map(|folder| &folder.generic);
            let read = match generic::list(kind, &self.live.cluster.client, defined).await {
                Err(error) if self.folder.is_none() && is_unknown_operation(&error) => continue,
                read => read,
            };
            match self.omit_if_denied(kind.plural, read)? {
                Some(all) => all.into_iter().for_each(|definition| self.live.setup.generic.insert(definition)),
                None => self.live.setup.generic.omitted.push(kind),
            }
        }
        Ok(())
    }

    /// Replaces the numbers of pinned versions with their content, which means the same in every cluster.
    async fn pinned_versions(&mut self) -> Result<(), Error> {
        let CurrentSetup { setup, cluster, left_out, .. } = &mut self.live;
        let mut versions = pins::Versions::new(&cluster.client);
        for validator in setup.generic.of(&VALIDATOR).filter(|it| pins::number(it) > 0).cloned().collect::<Vec<_>>() {
            let Some(schema) = pins::own_schema(&validator, cluster.home.as_ref()) else { continue };
            match versions.content(&schema, pins::number(&validator)).await {
                Err(error) if error.reason() == Some(Reason::AccessDenied) => left_out.push(Omission {
                    what: format!("the version that validator `{}` pins, except for its number", validator.name),
                    why: bascule_cli_io::explain::explain(&error).why,
                }),
                content => {
                    let mut validator = validator.with_version(0)?;
                    validator.pin = Some(content?);
                    setup.generic.insert(validator);
                }
            }
        }
        Ok(())
    }

    /// Reads the caller's identity and the cluster id.
    async fn ids(&mut self) -> Result<(), Error> {
        let cluster = &mut self.live.cluster;
        let response = cluster.client.read(GetCallerIdentityRequest {}).await?;
        if let Some(id) = caller::cluster_id(&response.identity, &cluster.client).await {
            cluster.ids.insert(ids::CLUSTER.to_owned(), id);
        }
        self.live.caller =
            Some(ApplyIdentity { arn: response.arn, identity: cluster.ids.to_placeholders(&response.identity) });
        Ok(())
    }

    async fn organization(&mut self) -> Result<(), Error> {
        let cluster = &mut self.live.cluster;
        // If the caller may not read the organization, its ids are not replaced with placeholders.
        let tree = organization::tree(&cluster.client, &mut cluster.ids).await;
        if self.needs(Setup::has_organization) {
            let all = match tree {
                Ok(tree) => organization::all(tree, &self.live.cluster).await,
                Err(error) => Err(error),
            };
            if let Some(all) =
                self.omit_if_denied("the organization with its units, accounts and control policies", all)?
            {
                let setup = &mut self.live.setup;
                (setup.organization, setup.units) = (Some(all.organization), Some(all.units));
                (setup.accounts, setup.control_policies) = (Some(all.accounts), Some(all.control_policies));
            } else {
                // Quotas are cluster-wide, and only the management account can change them.
                self.live
                    .left_out
                    .push(Omission { what: "quotas".to_owned(), why: "they belong to the organization".to_owned() });
                return Ok(());
            }
        }
        if self.needs(|folder| folder.quotas.is_some()) {
            let request = DescribeQuotasRequest { allow_stale: false };
            let response = self.live.cluster.client.read(request).await;
            self.live.setup.quotas = self.omit_if_denied("quotas", response)?.and_then(|response| response.quotas);
        }
        Ok(())
    }

    async fn principals(&mut self) -> Result<(), Error> {
        if self.needs(|folder| folder.policies.is_some()) {
            let read = iam::policies(&self.live.cluster).await;
            self.live.setup.policies = self.omit_if_denied("managed policies", read)?;
        }
        if self.needs(|folder| folder.roles.is_some()) {
            let read = iam::roles(&self.live.cluster).await;
            self.live.setup.roles = self.omit_if_denied("roles", read)?;
        }
        if self.needs(|folder| folder.users.is_some()) {
            let read = iam::users(&self.live.cluster).await;
            self.live.setup.users = self.omit_if_denied("users", read)?;
        }
        if self.folder.is_none() {
            self.access_keys().await?;
        }
        Ok(())
    }

    /// Reports access keys as omitted, because they cannot be recreated with the same id and secret.
    async fn access_keys(&mut self) -> Result<(), Error> {
        let users: Vec<String> = self.live.setup.users.iter().flatten().map(|(name, _)| name.clone()).collect();
        let from = self.live.left_out.len();
        for name in users {
            let what = format!("{KEYS_OF}`{name}`");
            let count = iam::access_key_count(&self.live.cluster.client, &name).await;
            if self.omit_if_denied(&what, count)?.is_some_and(|count| count > 0) {
                self.live.left_out.push(Omission { what, why: KEYS_LEFT_OUT.to_owned() });
            }
        }
        self.merge_omissions(from, KEYS_OF);
        Ok(())
    }

    /// Merges the omissions from index `from` onwards into one. They all start with `begin`. Only the first reason is
    /// kept, because the denials differ only in the resource name.
    fn merge_omissions(&mut self, from: usize, begin: &str) {
        let mut gathered: Vec<Omission> = Vec::new();
        let is_refused = |it: &Omission| it.why != KEYS_LEFT_OUT;
        for it in self.live.left_out.split_off(from) {
            match gathered.iter_mut().find(|other| is_refused(other) == is_refused(&it)) {
                Some(other) => other.what.extend([", ", it.what.strip_prefix(begin).unwrap_or(&it.what)]),
                None => gathered.push(it),
            }
        }
        self.live.left_out.extend(gathered);
    }

    /// Reads the policies of buses and queues, which list calls do not return.
    async fn policies_of_resources(&mut self) -> Result<(), Error> {
        let from = self.live.left_out.len();
        for name in self.live.setup.buses.keys().cloned().collect::<Vec<_>>() {
            if self.needs(|folder| folder.buses.get(&name).is_some_and(|bus| bus.policy.is_some())) {
                let request = DescribeEventBusRequest { name: name.clone(), allow_stale: false };
                let response = self.live.cluster.client.read(request).await;
                let found = self
                    .omit_if_denied(&format!("{OF_BUS}`{name}`"), response)?
                    .and_then(|response| response.event_bus);
                let policy = found.map(|bus| PatternText(self.live.cluster.ids.to_placeholders(&bus.policy)));
                self.live.setup.buses.entry(name).and_modify(|bus| bus.policy = policy);
            }
        }
        self.merge_omissions(from, OF_BUS);
        let from = self.live.left_out.len();
        for name in self.live.setup.queues.keys().cloned().collect::<Vec<_>>() {
            if self.needs(|folder| folder.queues.get(&name).is_some_and(|queue| queue.policy.is_some())) {
                let request = DescribeQueueRequest { queue_name: name.clone(), allow_stale: false };
                let response = self.live.cluster.client.read(request).await;
                let found =
                    self.omit_if_denied(&format!("{OF_QUEUE}`{name}`"), response)?.and_then(|response| response.queue);
                let policy = found.map(|queue| PatternText(self.live.cluster.ids.to_placeholders(&queue.policy)));
                self.live.setup.queues.entry(name).and_modify(|queue| queue.policy = policy);
            }
        }
        self.merge_omissions(from, OF_QUEUE);
        Ok(())
    }
}
