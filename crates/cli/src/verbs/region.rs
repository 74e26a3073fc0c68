//! `bascule region link`: the subcommands, and what they share.
//!
//! In: the name of another region, settings, and link tokens.
//! Out: changes to the link to that region and to the acceptance of it, and what to do next.
//! Never: changes a setting for a token that is refused, or repeats a token that it was given.

use clap::{Args, Subcommand};

use bascule_api::reasons::Reason;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::OutputBlock;

use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs};

mod accept;
mod controls;
mod create;
mod show;
mod update;

/// The subcommands for other regions.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Manage the links that carry events to and from other regions
    #[command(subcommand)]
    Link(LinkVerb),
}

/// The subcommands for links and acceptances.
#[derive(Debug, Subcommand)]
pub enum LinkVerb {
    /// Create a link to another region, and print the token with which that region accepts it
    ///
    /// In settings files, an entry of `RegionLinks` has `Name`, `Endpoints`, `Accounts`, `Buses`, `MaxEventsPerSecond`
    /// and `MaxEventAgeSeconds`. `Name` is the other region.
    Create(create::Create),
    /// Accept events from the region that issued a link token, or pair with it again
    ///
    /// If the acceptance exists, only the settings that you give change. A refused token changes nothing.
    ///
    /// In settings files, an entry of `RegionAcceptances` has `Name`, `Accounts`, `Buses`, `EventPattern` and
    /// `MaxEventsPerSecond`. `Name` is the other region.
    Accept(accept::Accept),
    /// List the links in both directions, with their health and backlog
    ///
    /// An error is marked `earlier:` once the link is up and no event from the time of the error still waits.
    List(ReadArgs),
    /// Show the settings and status of both directions with a region
    Describe(show::Describe),
    /// Update one direction; omitted settings stay unchanged
    Update(update::Update),
    /// Stop events to and from a region; they wait at the sender
    ///
    /// If one direction fails, the other direction is still changed. The same holds for `resume` and `revoke`.
    Pause(controls::Control),
    /// End a pause
    Resume(controls::Control),
    /// Delete the link to a region and the acceptance of it, and stop trusting it
    Revoke(controls::Control),
    /// Print a new token for a link, to pair it for the first time or again
    Token(create::Token),
}

/// A direction, as seen from this region.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Direction {
    Outgoing,
    Incoming,
}

impl Direction {
    const BOTH: [Self; 2] = [Self::Outgoing, Self::Incoming];

    /// Its name in output and in flags.
    const fn word(self) -> &'static str {
        match self {
            Self::Outgoing => "outgoing",
            Self::Incoming => "incoming",
        }
    }

    /// Its resource, to be followed by the other region's name.
    const fn noun(self) -> &'static str {
        match self {
            Self::Outgoing => "link to",
            Self::Incoming => "acceptance of",
        }
    }
}

/// Limits a command to one direction.
#[derive(Debug, Args)]
struct DirectionArgs {
    /// Only the link from this region to the other
    #[arg(long, conflicts_with = "incoming")]
    outgoing: bool,
    /// Only the acceptance of the other region's events
    #[arg(long)]
    incoming: bool,
}

impl DirectionArgs {
    fn given(&self) -> Option<Direction> {
        self.outgoing.then_some(Direction::Outgoing).or(self.incoming.then_some(Direction::Incoming))
    }
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(Verb::Link(verb): Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    match verb {
        LinkVerb::Create(it) => create::create(it, ctx).await,
        LinkVerb::Accept(it) => accept::run(it, ctx).await,
        LinkVerb::List(reading) => show::list(reading, ctx).await,
        LinkVerb::Describe(it) => show::describe(it, ctx).await,
        LinkVerb::Update(it) => update::run(it, ctx).await,
        LinkVerb::Pause(it) => controls::run(controls::Action::Pause, it, ctx).await,
        LinkVerb::Resume(it) => controls::run(controls::Action::Resume, it, ctx).await,
        LinkVerb::Revoke(it) => controls::run(controls::Action::Revoke, it, ctx).await,
        LinkVerb::Token(it) => create::token(it, ctx).await,
    }
}

/// Turns "not found" into `None`.
fn if_found<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.reason() == Some(Reason::ResourceNotFound) => Ok(None),
        result => result.map(Some),
    }
}

/// Adds what to do next, unless the change was only validated.
fn with_next_steps(mut outcome: CliOutcome, writing: &WriteArgs, steps: &[String]) -> CliOutcome {
    if !writing.validate_only && !steps.is_empty() {
        outcome.view.add(OutputBlock::Block(steps.iter().map(|step| format!("next: {step}")).collect()));
        outcome.view.json = std::mem::take(&mut outcome.view.json).texts("NextSteps", steps);
    }
    outcome
}

/// The usual last step.
fn check_step(region: &str) -> String {
    format!("check its health with `bascule region link describe {region}`")
}

/// Parses a number of seconds, or a number with the unit `s`, `m`, `h` or `d`.
fn seconds(text: &str) -> Result<u32, &'static str> {
    let units = [('s', 1), ('m', 60), ('h', 3_600), ('d', 86_400)];
    let with_unit = units.into_iter().find_map(|(unit, factor)| Some((text.strip_suffix(unit)?, factor)));
    let (number, factor) = with_unit.unwrap_or((text, 1));
    // The API takes zero for the default, which is the longest age.
    let seconds = number.parse::<u32>().ok().and_then(|it| it.checked_mul(factor)).filter(|it| *it > 0);
    seconds.ok_or("expected a time from 60s to 14d, such as 90m or 36h")
}

/// Lists are often written with a space after each comma.
fn trimmed(text: &str) -> Result<String, &'static str> {
    Some(text.trim().to_owned()).filter(|it| !it.is_empty()).ok_or("a value is empty")
}

#[cfg(test)]
mod tests;
