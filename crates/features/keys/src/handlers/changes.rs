//! Creates keys and changes their settings and state.

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::{fields, v1};
use bascule_handlers::key_lookup::{check_name, find_key};
use bascule_handlers::request_fields;
use bascule_ingress::errors::{self, ENCRYPTION_KEY};
use bascule_ingress::limits::{KEY_DELETION_DEFAULT_DAYS, KEY_ROTATION_DEFAULT_DAYS};
use bascule_ingress::routes::RequestHandler;
use bascule_ingress::services::{ChangeResult, Services, WriteOptions};
use bascule_ingress::stack::{Answer, Authorized, Incoming, Validated};
use bascule_keyring::key_store::LOCAL_PROVIDER;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::id;
use bascule_model::limits::{DESCRIPTION_LIMIT_CHARS, NAME_LIMIT_CHARS};
use bascule_policy::{DocumentKind, Policy};
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::keys::{ChangeKey, Destroy, KIND, KeyChange, KeySettings, KeySpec, KeyState};
use bascule_statemachine::codec::control::{Kind, Pair, PutResource};
use bascule_statemachine::level::Feature;
use bascule_view::keys::KeyError;

use crate::Handlers;
use crate::handlers::to_api::details;

/// Maximum keys per account, including destroyed ones.
const ACCOUNT_KEYS_LIMIT_COUNT: u32 = 10_000;
const CACHE_DEFAULT_SECONDS: u32 = 300;
const CACHE_LIMIT_SECONDS: u32 = 86_400;
const WAIT_MIN_DAYS: u32 = 7;
const WAIT_LIMIT_DAYS: u32 = 30;
const ROTATION_MIN_DAYS: u32 = 90;
const ROTATION_LIMIT_DAYS: u32 = 2_560;
const DAY_MS: u64 = 86_400_000;

/// A validated request that changes a key.
struct KeyWrite<T> {
    name: String,
    change: T,
    write_options: WriteOptions,
    /// Hash of the request, used to recognize retries.
    content: [u8; 16],
}

struct NewKey {
    spec: KeySpec,
    policy: String,
    tags: Vec<Pair>,
}

/// What a response is built from.
struct Written {
    key: Option<v1::EncryptionKey>,
    control_index: u64,
    warnings: Vec<v1::PolicyWarning>,
}

fn in_range(field: &str, value: u32, min: u32, max: u32) -> Result<u32, Refusal> {
    let refused = || errors::field(field, format!("it must be {min} to {max}"), &value.to_string());
    (min..=max).contains(&value).then_some(value).ok_or_else(refused)
}

fn check_settings(permit: &Authorized, settings: &KeySettings) -> Result<(), Refusal> {
    let description = settings.description.as_deref().unwrap_or_default();
    Fault::check_max_chars("Description", description, DESCRIPTION_LIMIT_CHARS).map_err(errors::fault)?;
    in_range("CacheSeconds", settings.cache_s.unwrap_or(CACHE_DEFAULT_SECONDS), 1, CACHE_LIMIT_SECONDS)?;
    let Some(text) = settings.policy.as_deref().filter(|text| !text.is_empty()) else { return Ok(()) };
    let policy = Policy::parse(DocumentKind::Resource, "Policy", text).map_err(|why| errors::policy("Policy", &why))?;
    if permit.would_allow("kms:PutKeyPolicy", policy)? {
        return Ok(());
    }
    let message = "with this key policy you could never change the policy again; keep `kms:PutKeyPolicy` for yourself";
    Err(Refusal::new(Reason::PolicyInvalid, message).with_field("Policy", message))
}

fn check_create(permit: &Authorized, request: &v1::CreateEncryptionKeyRequest) -> Result<NewKey, Refusal> {
    let v1::CreateEncryptionKeyRequest { name, description, provider, policy, cache_seconds, tags, .. } =
        request.clone();
    check_name("Name", &name)?;
    Fault::check_max_chars("Provider", &provider, NAME_LIMIT_CHARS).map_err(errors::fault)?;
    let provider = if provider.is_empty() { LOCAL_PROVIDER.to_owned() } else { provider };
    let cache_s = if cache_seconds == 0 { CACHE_DEFAULT_SECONDS } else { cache_seconds };
    let settings =
        KeySettings { description: Some(description.clone()), policy: Some(policy.clone()), cache_s: Some(cache_s) };
    check_settings(permit, &settings)?;
    let spec = KeySpec { description, provider, cache_s, state: KeyState::Enabled.into(), ..KeySpec::default() };
    Ok(NewKey { spec, policy, tags: bascule_handlers::tags::pairs(tags)? })
}

fn check_update(permit: &Authorized, request: &v1::UpdateEncryptionKeyRequest) -> Result<KeyChange, Refusal> {
    let (description, policy) = (request.description.clone(), request.policy.clone());
    let settings = KeySettings { description, policy, cache_s: request.cache_seconds };
    check_settings(permit, &settings)?;
    Ok(KeyChange::Update(settings))
}

fn check_schedule(_: &Authorized, request: &v1::ScheduleKeyDeletionRequest) -> Result<KeyChange, Refusal> {
    let days = request.pending_window_in_days.unwrap_or(KEY_DELETION_DEFAULT_DAYS);
    let days = in_range("PendingWindowInDays", days, WAIT_MIN_DAYS, WAIT_LIMIT_DAYS)?;
    Ok(KeyChange::ScheduleDeletion(u64::from(days) * DAY_MS))
}

fn check_rotation(_: &Authorized, request: &v1::EnableKeyRotationRequest) -> Result<KeyChange, Refusal> {
    let days = request.rotation_period_in_days.unwrap_or(KEY_ROTATION_DEFAULT_DAYS);
    in_range("RotationPeriodInDays", days, ROTATION_MIN_DAYS, ROTATION_LIMIT_DAYS).map(KeyChange::SetRotation)
}

/// Rewords a state machine error about the generic resource that stores the key.
pub(super) fn about_key(refusal: Refusal, name: &str) -> Refusal {
    if refusal.resource.as_ref().is_none_or(|about| about.kind != Noun::Resource.word()) {
        return refusal;
    }
    let reason = if refusal.reason == Reason::ResourceInUse { Reason::InvalidState } else { refusal.reason };
    let message = refusal.message.replace(&format!("resource `{KIND}/"), &format!("{ENCRYPTION_KEY} `"));
    Refusal::new(reason, message).because(refusal.cause).with_metadata("name", name).with_resource(ENCRYPTION_KEY, name)
}

fn written(permit: &Authorized, name: &str, changed: &ChangeResult) -> Result<Written, Refusal> {
    let view = &changed.view;
    let mut key = find_key(view, permit.account(), "Name", name).ok().map(|key| details(view, key)).transpose()?;
    if let Some(key) = key.as_mut().filter(|_| permit.is_denied("kms:GetKeyPolicy")) {
        key.policy.clear();
    }
    let warnings = changed.warnings.clone();
    Ok(Written { key, control_index: changed.index.0, warnings })
}

impl Handlers {
    async fn add_encryption_key(&self, validated: Validated<KeyWrite<NewKey>>) -> Result<Written, Refusal> {
        let (permit, KeyWrite { name, change: new, write_options, content }) = validated.into_parts();
        Services::require_feature(&self.services.view_store.current(), Feature::EncryptionKeys)?;
        let provider = &new.spec.provider;
        if let Err(error) = self.services.crypto.customer_keys().store(provider, permit.account()) {
            return Err(errors::field("Provider", error.to_string(), provider));
        }
        // From now on the default bus can get a customer-managed key, so nothing else may depend on its data key.
        self.ensure_cluster_key(&permit, &write_options).await?;
        let command = |reference: String| {
            Kind::PutResource(PutResource {
                kind: KIND.to_owned(),
                name: name.clone(),
                spec: codec::encode(&KeySpec { versions: vec![reference], ..new.spec.clone() }),
                tags: new.tags.clone(),
                policy: new.policy.clone(),
                create: true,
                limit: ACCOUNT_KEYS_LIMIT_COUNT,
                ..PutResource::default()
            })
        };
        let changed = self.add_key_version(&permit, (&name, provider), (write_options, content), command).await;
        written(&permit, &name, &changed.map_err(|refusal| about_key(refusal, &name))?)
    }

    async fn change_encryption_key(&self, validated: Validated<KeyWrite<KeyChange>>) -> Result<Written, Refusal> {
        let (permit, KeyWrite { name, change, write_options, content }) = validated.into_parts();
        let view = self.services.view(false).await?;
        let key = find_key(&view, permit.account(), "Name", &name)?;
        let command = |change| Kind::ChangeKey(ChangeKey { name: key.name.clone(), change: Some(change) });
        let changed = if matches!(change, KeyChange::Rotate(_)) {
            let rotate = |reference| command(KeyChange::Rotate(reference));
            self.add_key_version(&permit, (&key.name, &key.spec.provider), (write_options, content), rotate).await
        } else {
            self.services.change(&permit, write_options, content, command(change)).await
        };
        let changed = changed.map_err(|refusal| about_key(refusal, &key.name))?;
        written(&permit, &key.name, &changed)
    }

    /// Creates a key at the provider, and proposes the command that stores its reference.
    async fn add_key_version(
        &self,
        permit: &Authorized,
        (name, provider): (&str, &str),
        (write_options, content): (WriteOptions, [u8; 16]),
        command: impl Fn(String) -> Kind,
    ) -> Result<ChangeResult, Refusal> {
        // A dry run comes first, so that a refused request leaves nothing at the provider.
        let dry_run = WriteOptions { validate_only: true, ..write_options.clone() };
        let checked = self.services.change(permit, dry_run, content, command(String::new())).await?;
        if write_options.validate_only {
            return Ok(checked);
        }
        let (keys, account) = (self.services.crypto.customer_keys(), permit.account());
        let created = keys.create_version(provider, account).await;
        let reference = created.map_err(|error| errors::key_error(&KeyError::unavailable(name, &error)))?;
        let changed = self.services.change(permit, write_options, content, command(reference.clone())).await;
        // If in doubt, keep it: an unused key costs little, and destroying a stored one loses data.
        let unused = match &changed {
            Ok(ChangeResult { view, index, done, .. }) => {
                view.index >= *index && view.keys.get(done.uid).is_some_and(|it| !it.spec.versions.contains(&reference))
            }
            Err(refusal) => {
                matches!(refusal.reason, Reason::ResourceAlreadyExists | Reason::LimitExceeded | Reason::ResourceInUse)
            }
        };
        if unused {
            if let Err(error) = keys.destroy_version(provider, account, &reference).await {
                tracing::warn!(%provider, %reference, %error, "cannot remove an unused key from its provider");
            } else {
                keys.remove_marker(provider, account, &reference).await;
            }
        }
        changed
    }
}

/// Implements each request's handler from its validation, its work, and any further fields of its response.
macro_rules! write_handlers {
    ($($request:ident $response:ident $($more:ident)?: $check:expr => $work:ident;)+) => {$(
        impl RequestHandler<v1::$request> for Handlers {
            fn handle(&self, request: Incoming<v1::$request>) -> Answer<'_, v1::$request> {
                let check = |permit: &Authorized, request: v1::$request| {
                    let check_change: fn(&Authorized, &v1::$request) -> Result<_, Refusal> = $check;
                    let change = check_change(permit, &request)?;
                    let content = id::hash("content", &[stringify!($request).as_bytes(), &fields::encode(&request)]);
                    let write_options = request_fields::write_options(request.request_id, request.validate_only)?;
                    Ok(KeyWrite { name: request.name, change, write_options, content })
                };
                self.stack.run(request, check, async |validated| {
                    let it = Box::pin(self.$work(validated)).await?;
                    Ok(v1::$response { encryption_key: it.key, control_index: it.control_index, $($more: it.$more)? })
                })
            }
        }
    )+};
}

write_handlers! {
    CreateEncryptionKeyRequest CreateEncryptionKeyResponse warnings: check_create => add_encryption_key;
    UpdateEncryptionKeyRequest UpdateEncryptionKeyResponse warnings: check_update => change_encryption_key;
    ScheduleKeyDeletionRequest ScheduleKeyDeletionResponse: check_schedule => change_encryption_key;
    RotateEncryptionKeyRequest RotateEncryptionKeyResponse:
        |_, _| Ok(KeyChange::Rotate(String::new())) => change_encryption_key;
    EnableKeyRotationRequest EnableKeyRotationResponse: check_rotation => change_encryption_key;
    DisableKeyRotationRequest DisableKeyRotationResponse: |_, _| Ok(KeyChange::SetRotation(0)) => change_encryption_key;
    DisableEncryptionKeyRequest DisableEncryptionKeyResponse:
        |_, _| Ok(KeyChange::SetEnabled(false)) => change_encryption_key;
    EnableEncryptionKeyRequest EnableEncryptionKeyResponse:
        |_, _| Ok(KeyChange::SetEnabled(true)) => change_encryption_key;
    CancelKeyDeletionRequest CancelKeyDeletionResponse:
        |_, _| Ok(KeyChange::CancelDeletion(())) => change_encryption_key;
    DestroyEncryptionKeyRequest DestroyEncryptionKeyResponse:
        |_, it| Ok(KeyChange::Destroy(Destroy { only_if_due: false, accept_missing: it.accept_missing }))
        => change_encryption_key;
}
