//! The form of `commands!` for a type whose commands are not the usual five, and what its rows call.

use bascule_api::fields::Fields;
use bascule_api::json::ContractMessage;
use bascule_cli_io::client::operation::Operation;
use bascule_cli_io::clock;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, warning};
use bascule_model::time::Millis;

use crate::verbs::{CliContext, CliOutcome, WriteArgs, change_message};

/// Declares `Verb` and `run` from one row for each command. The first word names the `CliContext` in the rows.
///
/// ```text
/// commands! {
///     ctx;
///     /// Help
///     Close {
///         /// Help of the argument
///         id: String,
///     } writing CloseAccountRequest { account_id: id } => report("account", &id, "closed");
///     Show { ARGUMENTS } reading DescribeAccountRequest { account_id: id }.account => one;
///     List { ARGUMENTS } reading ListAccountsRequest { parent_id: parent } all accounts => VIEW;
///     Delete { ARGUMENTS } writing => RESULT;
///     Unit(verb: unit::Verb) => unit::run(verb, ctx).await;
/// }
/// ```
///
/// `writing` and `reading` add the options of that kind, and name them for RESULT. Fields that a request leaves out
/// are unset. A [`Report`] is made before its request, and a request before the connection. A view turns the field, or
/// the items of all pages, into a `CommandOutput`.
macro_rules! rows {
    ($ctx:ident; $(
        $(#[$meta:meta])*
        $verb:ident $(($whole:ident: $args:ty))?
        $({ $($(#[$flag_meta:meta])* $flag:ident: $type:ty,)* } $($options:ident $($request:ident $values:tt $(.$item:ident)? $(all $items:ident)?)?)?)?
        => $body:expr;
    )+) => {
        /// The subcommands.
        #[derive(Debug, clap::Subcommand)]
        pub enum Verb {
            $($(#[$meta])* $verb $(($args))? $({
                $($(#[$flag_meta])* $flag: $type,)*
                $(#[command(flatten)] $options: $crate::verbs::resource::rows::rows!(@options $options),)?
            })?,)+
        }

        /// Runs the subcommand.
        ///
        /// # Errors
        /// Fails if the input is invalid or an API call fails.
        pub async fn run(
            verb: Verb,
            $ctx: &mut $crate::verbs::CliContext,
        ) -> Result<$crate::verbs::CliOutcome, bascule_cli_io::error::Error> {
            match verb {
                $(Verb::$verb $(($whole))? $({ $($flag,)* $($options)? })? => $crate::verbs::resource::rows::rows!(
                    @run $ctx, $body $($($(, $options, $request $values $(.$item)? $(all $items)?)?)?)?
                ),)+
            }
        }
    };
    (@options writing) => { $crate::verbs::WriteArgs };
    (@options reading) => { $crate::verbs::ReadArgs };
    (@request $request:ident { $($field:ident $(: $value:expr)?),* }) => {{
        #[allow(clippy::needless_update, reason = "some rows set every field")]
        let request = $request { $($field $(: $value)?,)* ..Default::default() };
        request
    }};
    (@run $ctx:ident, $body:expr) => { $body };
    (@run $ctx:ident, $report:expr, $writing:ident, $request:ident $values:tt) => {{
        let report = $report;
        let request = bascule_api::fields::Fields::of(&$crate::verbs::resource::rows::rows!(@request $request $values));
        report.send(bascule_cli_io::client::operation::Operation::writing::<$request>(), request, &$writing, $ctx).await
    }};
    (@run $ctx:ident, $view:expr, $reading:ident, $request:ident $values:tt .$item:ident) => {{
        let mut request = $crate::verbs::resource::rows::rows!(@request $request $values);
        request.allow_stale = $reading.allow_stale;
        let found = $ctx.connector.connect().await?.read(request).await?.$item;
        let operation = <$request as bascule_api::unary::UnaryRequest>::OPERATION;
        Ok($crate::verbs::CliOutcome::done(($view)(&$crate::verbs::required_field(found, operation, stringify!($item))?)))
    }};
    (@run $ctx:ident, $view:expr, $reading:ident, $request:ident $values:tt all $items:ident) => {{
        let mut request = $crate::verbs::resource::rows::rows!(@request $request $values);
        (request.allow_stale, request.page_size) = ($reading.allow_stale, bascule_cli_io::limits::PAGE_MAX_COUNT);
        let client = $ctx.connector.connect().await?;
        let all = bascule_cli_io::client::all_pages(|page_token| {
            let page = client.read($request { page_token, ..request.clone() });
            async move { page.await.map(|page| (page.$items, page.next_page_token)) }
        });
        Ok($crate::verbs::CliOutcome::done(($view)(&all.await?)))
    }};
}

pub(crate) use rows;

/// The view that shows all fields of a message.
pub fn one(message: &impl ContractMessage) -> CommandOutput {
    CommandOutput::one(Record::of(message))
}

/// What to say about a change.
pub struct Report {
    words: [String; 3],
    undo: Option<String>,
    created_at: Option<fn(&Fields) -> Option<Millis>>,
}

/// How far the cluster's clock may be behind this machine's before a new resource is taken for an old one.
const CLOCK_SKEW_MS: u64 = 5_000;

/// Reports a change, as in "account `1` closed".
pub fn report(noun: &str, name: &str, done: &str) -> Report {
    Report { words: [noun, name, done].map(str::to_owned), undo: None, created_at: None }
}

impl Report {
    /// Adds the command that undoes the change.
    #[must_use]
    pub fn undo(self, command: String) -> Self {
        Self { undo: Some(command), ..self }
    }

    /// For a creation that also succeeds if the resource exists. `created_at` reads its creation time from the response.
    #[must_use]
    pub fn may_exist(self, created_at: fn(&Fields) -> Option<Millis>) -> Self {
        Self { created_at: Some(created_at), ..self }
    }

    /// Makes the change. Its JSON has the warnings, and the resource or text with which the response starts.
    ///
    /// # Errors
    /// Fails if the API call fails.
    pub async fn send(
        self,
        operation: Operation,
        request: Fields,
        writing: &WriteArgs,
        ctx: &CliContext,
    ) -> Result<CliOutcome, Error> {
        let client = ctx.connector.connect().await?;
        let started = clock::now();
        let response = operation.write(&client, &request, writing).await?;
        let first = operation.result();
        let json = match response.is_single_message(first.field) {
            true => super::written(&operation, &response, writing)?.as_ref().map(super::record).unwrap_or_default(),
            false => Record::new().text(first.name, &response.text(first.field)),
        };
        let ([noun, name, done], (warnings, of_policy)) = (&self.words, warning::in_response(&response));
        let older = self.created_at.and_then(|read| read(&response)).filter(|created| *created < started);
        let text = match older {
            None => change_message(writing, noun, name, done),
            Some(created) if created.plus(CLOCK_SKEW_MS) < started => format!("{noun} `{name}` already exists"),
            // This is true whether it was this call or an earlier one.
            Some(_) => format!("{noun} `{name}` exists; it was created a moment ago"),
        };
        let outcome = CliOutcome::changed(text, json, response.control_index());
        let outcome = outcome.with_warnings(&warnings).with_policy_warnings(of_policy);
        Ok(CliOutcome { undo: self.undo.filter(|_| !writing.validate_only && older.is_none()), ..outcome })
    }
}
