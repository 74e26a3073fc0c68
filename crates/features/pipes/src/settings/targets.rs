//! Checks what a pipe reads and calls as `PutTargets` checks the target of a rule, and gives each part its route.

use bascule_api::status::Refusal;
use bascule_api::v1::{self, CreatePipeRequest as Request};
use bascule_ingress::errors;
use bascule_ingress::services::Services;
use bascule_model::arn::Arn;
use bascule_model::connection::AuthKind;
use bascule_model::name::TargetId;
use bascule_model::target::{KindSettings, Route, Target};
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_routing::credentials;
use bascule_rules::handlers::targets::TargetRule;
use bascule_rules::handlers::targets::forms::{self, GivenTarget};
use bascule_targets::kind::RuleLocation;
use bascule_targets::kinds::{self, ResponseAction};
use bascule_targets::route;
use bascule_targets::source::SourceKind;
use bascule_view::View;
use bascule_view::pipes::Part;

use crate::settings::Settings;

/// The member that holds the message group or partition key, in the event that the target's settings read.
pub(crate) const KEY_MEMBER: &str = "pipe-key";
const DEFAULT_TIMEOUT_SECONDS: u32 = 30;

/// A pipe that is about to be stored.
pub(crate) struct NewPipe<'a> {
    pub(crate) view: &'a View,
    pub(crate) arn: &'a Arn,
    /// Its uid, if it exists already.
    pub(crate) stored: Option<Uid>,
    pub(crate) request: &'a Request,
    pub(crate) settings: &'a Settings,
    pub(crate) now: Millis,
}

impl NewPipe<'_> {
    /// Returns its parts as targets, the source first.
    pub(crate) fn targets(&self) -> Result<Vec<Target>, Refusal> {
        let request = self.request;
        if request.role_arn.is_empty() {
            return Err(errors::field("RoleArn", "a pipe needs a role to read its source and call its target", ""));
        }
        let mut all = vec![self.source()?];
        if !request.enrichment.is_empty() {
            all.push(self.admit(
                (Part::Enrichment, "Enrichment"),
                &request.enrichment,
                &request.enrichment_http_parameters,
            )?);
        }
        all.push(self.admit((Part::Target, "Target"), &request.target, &request.http_parameters)?);
        if !request.dead_letter_queue_arn.is_empty() {
            let (field, arn) = ("DeadLetterQueueArn", &request.dead_letter_queue_arn);
            let queue = self.admit((Part::DeadLetters, field), arn, &None)?;
            if queue.arn.service() != "sqs" || queue.route != Route::Local || queue.is_fifo() {
                return Err(errors::field(field, "it must be a built-in standard queue", arn));
            }
            all.push(queue);
        }
        if all[1..].iter().any(|it| it.arn == all[0].arn && it.route == all[0].route) {
            return Err(errors::field("Target", "a pipe cannot send to its own source", &request.target));
        }
        Ok(all)
    }

    fn source(&self) -> Result<Target, Refusal> {
        let (kind, request) = (&self.settings.source.kind, self.request);
        if *kind == SourceKind::Queue {
            return self.admit((Part::Source, "Source"), &request.source, &None);
        }
        let arn = Arn::parse("ConnectionArn", &request.connection_arn).map_err(errors::fault)?.canonical();
        let account = self.arn.account().filter(|account| self.view.account_here(&arn) == Some(*account));
        let stored =
            account.and_then(|account| self.view.connection(account, arn.resource_of("events", "connection")?));
        // A missing connection is refused with the other references.
        let login = stored.filter(|it| it.authorized).and_then(|it| credentials::kind(it));
        if let Some(login) = login.filter(|login| !takes_login(kind, *login)) {
            let reason = format!("this source has no login of type {}; choose another connection", login.word());
            return Err(errors::field("ConnectionArn", reason, &request.connection_arn));
        }
        let role = Some(Arn::parse("RoleArn", &request.role_arn).map_err(errors::fault)?);
        let id = TargetId::parse(Part::Source.id()).map_err(errors::fault)?;
        Ok(Target { role, ..Target::new(id, arn).map_err(errors::fault)? })
    }

    fn admit(
        &self,
        (part, field): (Part, &str),
        arn: &str,
        http: &Option<v1::HttpParameters>,
    ) -> Result<Target, Refusal> {
        let (view, account) = (self.view, self.arn.account().unwrap_or_default());
        Arn::parse(field, arn).map_err(errors::fault)?;
        let given = v1::Target {
            id: part.id().to_owned(),
            arn: arn.to_owned(),
            role_arn: self.request.role_arn.clone(),
            http_parameters: http.clone(),
            ..v1::Target::default()
        };
        let mut target = forms::from_api(given)?.target;
        let stored = self.stored.and_then(|pipe| view.pipe_lane(pipe, part)).map(|lane| &lane.target);
        let route = route::resolve(view, account, &target.arn, stored);
        let kind = route.and_then(|route| kinds::of_arn(&target.arn, route));
        if route == Some(Route::Region) || ResponseAction::of(&target.arn).is_some() {
            let reason = "only a rule can have a response or a bus in a linked region as its target; send the records \
                          to a bus of this region, and add a rule there";
            return Err(errors::field(field, reason, arn));
        }
        if part == Part::Source && route == Some(Route::Recorded) {
            return Err(errors::field(field, "the emulator has no such queue; create it first", arn));
        }
        if part != Part::Source && kind.is_some_and(|kind| !kind.is_built_in()) {
            let seconds = Some(self.request.timeout_seconds).filter(|it| *it > 0).unwrap_or(DEFAULT_TIMEOUT_SECONDS);
            target.calls.timeout_ms = Some(seconds * 1_000);
        }
        let path = format!("$.{KEY_MEMBER}");
        target.settings = match target.arn.service() {
            _ if part != Part::Target => KindSettings::None,
            "kinesis" => KindSettings::Kinesis { partition_key_path: path },
            _ if target.arn.resource().ends_with(".fifo") && matches!(target.arn.service(), "sqs" | "sns") => {
                KindSettings::Sqs { message_group_id: path }
            }
            _ if self.settings.key.is_some() => KindSettings::Sqs { message_group_id: path },
            _ => KindSettings::None,
        };
        let location = RuleLocation { cluster: &Services::cluster(view)?.scope, account: Some(account), bus: "" };
        let rule = TargetRule { view, arn: self.arn, location, stored: None, caller: None, now: self.now };
        rule.admit(GivenTarget { target, has_retry_policy: false, ordered: Some(false) }, stored)
    }
}

const fn takes_login(source: &SourceKind, login: AuthKind) -> bool {
    match login {
        AuthKind::Basic | AuthKind::None => true,
        AuthKind::Aws => matches!(source, SourceKind::Kafka { .. }),
        AuthKind::Nkey => matches!(source, SourceKind::Nats { .. }),
        AuthKind::Oauth | AuthKind::RoleToken | AuthKind::Token => !matches!(source, SourceKind::Postgres { .. }),
        AuthKind::ApiKey | AuthKind::Signing => false,
    }
}
