//! The command line of a campaign.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use bascule_model::ambient::Entropy;
use bascule_tests::Outcome;
use bascule_tests::chance::SystemAmbient;

use crate::failover::plan::FaultCounts;
use crate::production::{Part, TURNS};

/// Default number of messages in the `queue` campaign.
const QUEUE_MESSAGES: u32 = 100_000;
/// Minimum number of messages. Fewer would leave no work between two kills.
const QUEUE_MESSAGES_LEAST: u32 = 1_000;

/// Default certificate lifetime in the `rotation` campaign.
const LIFE_SECONDS: u32 = 60;
/// Minimum certificate lifetime. A node drains a connection in the last quarter of that time, and checks once a second.
/// Less would leave a busy machine no time to end the streams before the certificate expires.
const LIFE_LEAST_SECONDS: u32 = 12;

/// Default fault counts in the `failover` campaign.
const FAULTS: FaultCounts = FaultCounts { kills: 200, cuts: 60, power: 30 };
/// Maximum faults of each kind.
const FAULTS_LIMIT: u32 = 100_000;

/// Which campaign.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CampaignName {
    /// SIGKILL under load.
    Crash,
    /// Simulated power loss under load: the file system shuts down without a flush.
    PowerCut,
    /// SIGKILL while clients subscribe to a queue.
    Queue,
    /// Certificates that are replaced, revoked and removed under load.
    Rotation,
    /// Kills, pauses, partitions and powers off cluster nodes under load.
    Failover,
    /// Partial faults while many workloads run on three nodes.
    Production,
    /// Leader kills, pauses and partitions while clients put events that must be stored once and arrive in order.
    Order,
}

impl CampaignName {
    /// Returns the name used on the command line and for the report.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Crash => "crash",
            Self::PowerCut => "power-cut",
            Self::Queue => "queue",
            Self::Rotation => "rotation",
            Self::Failover => "failover",
            Self::Order => "order",
            Self::Production => "production",
        }
    }

    /// Returns the default number of rounds.
    const fn rounds(self) -> u32 {
        match self {
            Self::Crash => 100,
            Self::PowerCut => 20,
            // One round per fault, so the fault counts set the limit.
            Self::Failover => u32::MAX,
            Self::Queue | Self::Production => 1,
            Self::Rotation => 20,
            Self::Order => 120,
        }
    }
}

/// The parsed command line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Arguments {
    /// Which campaign.
    pub name: CampaignName,
    /// The seed for all random timing.
    pub seed: u64,
    /// Maximum number of rounds.
    pub rounds: u32,
    /// The number of messages in the `queue` campaign.
    pub messages: u32,
    /// The certificate lifetime in the `rotation` campaign.
    pub life_seconds: u32,
    /// The fault counts in the `failover` campaign.
    pub faults: FaultCounts,
    /// No new round starts after this time.
    pub limit: Option<Duration>,
    /// Negative control: uses a daemon that acknowledges without syncing, or keeps deleted messages.
    pub planted: bool,
    /// Negative control for `queue`: uses a subscriber that deletes messages without recording them.
    pub forgetful: bool,
    /// The short form of `production`, which checks nothing that depends on the machine's speed.
    pub is_short: bool,
    /// Another `basculed` for `production`, such as that of a release.
    pub daemon: Option<PathBuf>,
    /// Makes `production` run only this part.
    pub part: Option<Part>,
    /// Makes `production` play only these turns of its greedy account, and inject no fault.
    pub turns: Option<Vec<String>>,
    /// The folder for the report, if one is to be written.
    pub evidence: Option<PathBuf>,
    /// The original command line.
    pub typed: String,
}

impl Arguments {
    /// Reads `NAME [--seed N] [--minutes M] [--rounds N] [--messages N] [--life SECONDS] [--kills N] [--cuts N]
    /// [--power N] [--short] [--daemon PATH] [--part NAME] [--turns LIST] [--planted | --forgetful]
    /// [--evidence DIR | --no-evidence]`.
    ///
    /// # Errors
    /// Fails if an argument is invalid.
    pub fn read(words: impl Iterator<Item = String>) -> Outcome<Self> {
        let words: Vec<String> = words.collect();
        let typed = words.join(" ");
        let mut words = words.into_iter();
        let name = match words.next().as_deref() {
            Some("crash") => CampaignName::Crash,
            Some("power-cut") => CampaignName::PowerCut,
            Some("queue") => CampaignName::Queue,
            Some("rotation") => CampaignName::Rotation,
            Some("failover") => CampaignName::Failover,
            Some("order") => CampaignName::Order,
            Some("production") => CampaignName::Production,
            other => bail!(
                "there is `crash`, `power-cut`, `queue`, `rotation`, `failover`, `order` and `production`, not `{}`",
                other.unwrap_or_default()
            ),
        };
        let evidence = Some(bascule_tests::binaries::reports_folder());
        let mut read = Self {
            name,
            seed: drawn()?,
            rounds: name.rounds(),
            messages: QUEUE_MESSAGES,
            life_seconds: LIFE_SECONDS,
            faults: FAULTS,
            limit: None,
            planted: false,
            forgetful: false,
            is_short: false,
            daemon: None,
            part: None,
            turns: None,
            evidence,
            typed,
        };
        let (mut rounds, mut messages, mut life) = (None, None, None);
        let (mut kills, mut cuts, mut power) = (None, None, None);
        while let Some(word) = words.next() {
            let mut value = || words.next().with_context(|| format!("`{word}` needs a value"));
            match word.as_str() {
                "--seed" => read.seed = value()?.parse().context("`--seed` takes a number")?,
                "--minutes" => {
                    let minutes: u64 = value()?.parse().context("`--minutes` takes a number")?;
                    read.limit = Some(Duration::from_secs(60 * minutes));
                }
                "--rounds" => rounds = Some(value()?.parse().context("`--rounds` takes a number")?),
                "--messages" => messages = Some(value()?.parse().context("`--messages` takes a number")?),
                "--life" => life = Some(value()?.parse().context("`--life` takes a number")?),
                "--kills" => kills = Some(value()?.parse().context("`--kills` takes a number")?),
                "--cuts" => cuts = Some(value()?.parse().context("`--cuts` takes a number")?),
                "--power" => power = Some(value()?.parse().context("`--power` takes a number")?),
                "--short" => read.is_short = true,
                "--daemon" => read.daemon = Some(value()?.into()),
                "--part" => read.part = Some(Part::named(&value()?)?),
                "--turns" => {
                    read.turns = Some(value()?.split(',').filter(|it| *it != "none").map(str::to_owned).collect())
                }
                "--planted" => read.planted = true,
                "--forgetful" => read.forgetful = true,
                "--evidence" => read.evidence = Some(value()?.into()),
                "--no-evidence" => read.evidence = None,
                other => bail!("`{other}` is no argument"),
            }
        }
        read.count_faults([kills, cuts, power], rounds)?;
        read.validate(rounds, messages, life)
    }

    /// Rejects options that do not apply to the chosen campaign.
    fn validate(mut self, rounds: Option<u32>, messages: Option<u32>, life: Option<u32>) -> Outcome<Self> {
        let of_rounds = self.name != CampaignName::Queue;
        ensure!(
            of_rounds || (rounds.is_none() && self.limit.is_none()),
            "`queue` takes `--messages`, and has no rounds"
        );
        ensure!(!of_rounds || messages.is_none(), "`--messages` belongs to `queue`");
        ensure!(self.name == CampaignName::Rotation || life.is_none(), "`--life` belongs to `rotation`");
        self.life_seconds = life.unwrap_or(self.life_seconds);
        ensure!(self.life_seconds >= LIFE_LEAST_SECONDS, "`--life` takes at least {LIFE_LEAST_SECONDS}");
        self.messages = messages.unwrap_or(self.messages);
        ensure!(self.messages >= QUEUE_MESSAGES_LEAST, "`--messages` takes at least {QUEUE_MESSAGES_LEAST}");
        let is_production = self.name == CampaignName::Production;
        // Only a development build has planted bugs, and it is too slow for the time limits.
        self.is_short |= is_production && self.planted;
        ensure!(
            is_production || (!self.is_short && self.daemon.is_none() && self.part.is_none() && self.turns.is_none()),
            "`--short`, `--daemon`, `--part` and `--turns` belong to `production`"
        );
        self.validate_parts()?;
        // With a time limit but no round count, run until the time is up.
        self.rounds = rounds.unwrap_or(if self.limit.is_some() { u32::MAX } else { self.rounds });
        ensure!(self.rounds > 0, "`--rounds` takes at least 1");
        ensure!(
            !self.planted
                || is_production
                || matches!(self.name, CampaignName::PowerCut | CampaignName::Queue | CampaignName::Failover),
            "`--planted` belongs to `power-cut`, `queue`, `failover` and `production`: a kill loses no unsynced bytes"
        );
        ensure!(
            !self.forgetful || (!of_rounds && !self.planted),
            "`--forgetful` belongs to `queue`, and is a control of its own"
        );
        Ok(self)
    }

    /// Rejects a selection of which something would not run, because the campaign would pass without it.
    fn validate_parts(&self) -> Outcome {
        for turn in self.turns.iter().flatten() {
            ensure!(!self.is_short, "`--turns` belongs to `production` without `--short`");
            let Some((_, part)) = TURNS.into_iter().find(|(name, _)| *name == turn.as_str()) else {
                bail!("`--turns` takes some of {}, not `{turn}`", TURNS.map(|(name, _)| name).join(","));
            };
            ensure!(self.part.is_none_or(|it| it == part), "the turn `{turn}` belongs to the part `{}`", part.name());
        }
        ensure!(
            !Part::selected(self).is_empty(),
            "`--short`, `--planted` and `--turns none` run only the part `faults`"
        );
        Ok(())
    }

    /// Applies the default fault counts. Only power cuts can expose the injected bug.
    fn count_faults(&mut self, said: [Option<u32>; 3], rounds: Option<u32>) -> Outcome {
        let is_failover = self.name == CampaignName::Failover;
        ensure!(is_failover || said == [None; 3], "`--kills`, `--cuts` and `--power` belong to `failover`");
        ensure!(
            !is_failover || rounds.is_none(),
            "`failover` takes `--kills`, `--cuts` and `--power`, and has no rounds"
        );
        let usual = if self.planted { FaultCounts { kills: 0, cuts: 0, power: 6 } } else { FAULTS };
        let [kills, cuts, power] = said;
        self.faults = FaultCounts {
            kills: kills.unwrap_or(usual.kills),
            cuts: cuts.unwrap_or(usual.cuts),
            power: power.unwrap_or(usual.power),
        };
        let all = [self.faults.kills, self.faults.cuts, self.faults.power];
        ensure!(all.iter().all(|count| *count <= FAULTS_LIMIT), "at most {FAULTS_LIMIT} faults of a kind");
        ensure!(all.iter().any(|count| *count > 0), "`failover` takes at least one fault");
        ensure!(!self.planted || !is_failover || self.faults.power > 0, "`--planted` takes at least one power cut");
        Ok(())
    }
}

fn drawn() -> Outcome<u64> {
    let mut bytes = [0; 4];
    SystemAmbient.fill(&mut bytes)?;
    Ok(u64::from(u32::from_le_bytes(bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn campaign_arguments_are_parsed_or_rejected() {
        let read = |text: &str| Arguments::read(text.split_ascii_whitespace().map(str::to_owned));
        let plain = read("crash").unwrap();
        assert_eq!((plain.name, plain.rounds, plain.limit, plain.planted), (CampaignName::Crash, 100, None, false));
        let timed = read("power-cut --seed 7 --minutes 3 --no-evidence").unwrap();
        assert_eq!((timed.seed, timed.rounds, timed.limit), (7, u32::MAX, Some(Duration::from_secs(180))));
        assert_eq!((timed.evidence, timed.typed.as_str()), (None, "power-cut --seed 7 --minutes 3 --no-evidence"));
        assert_eq!(read("crash --rounds 3").unwrap().rounds, 3);
        let queue = read("queue --messages 2000 --planted").unwrap();
        assert_eq!((queue.name, queue.messages, queue.planted), (CampaignName::Queue, 2_000, true));
        assert!(queue.planted && !queue.forgetful && read("queue --forgetful").unwrap().forgetful);
        assert_eq!(read("queue").unwrap().messages, 100_000);
        let rotation = read("rotation --minutes 10").unwrap();
        assert_eq!((rotation.rounds, rotation.life_seconds, rotation.planted), (u32::MAX, 60, false));
        assert_eq!(read("rotation --rounds 4 --life 12").unwrap().life_seconds, 12);
        let failover = read("failover --cuts 3 --minutes 5").unwrap();
        assert_eq!(failover.faults, FaultCounts { kills: 200, cuts: 3, power: 30 });
        let planted = read("failover --planted").unwrap();
        assert_eq!(planted.faults, FaultCounts { kills: 0, cuts: 0, power: 6 });
        for (text, rounds, limit) in [
            ("production --daemon old", 1, None),
            ("production --minutes 15", u32::MAX, Some(Duration::from_secs(900))),
            ("production --rounds 2", 2, None),
            ("production --short", 1, None),
        ] {
            assert_eq!(read(text).map(|it| (it.rounds, it.limit)).unwrap(), (rounds, limit), "{text}");
        }
        for wrong in [
            "crash --short",
            "crash --daemon old",
            "crash --part faults",
            "order --planted",
            "failover --rounds 3",
            "failover --kills 0 --cuts 0 --power 0",
            "failover --kills 100001",
            "failover --planted --power 0",
            "crash --kills 3",
            "",
            "cras",
            "crash --seed",
            "crash --seed x",
            "crash --rounds 0",
            "crash --planted",
            "crash extra",
            "crash --messages 2000",
            "queue --messages 9",
            "queue --rounds 3",
            "queue --minutes 3",
            "queue --planted --forgetful",
            "crash --forgetful",
            "crash --life 6",
            "rotation --life 11",
            "rotation --planted",
            "rotation --messages 2000",
        ] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
