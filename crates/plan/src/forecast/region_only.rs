//! Judges a target by the `RegionOnly` that the folder gives its buses. All buses are written before any target.

use bascule_model::arn::Arn;
use bascule_model::cause::Cause;

use crate::forecast::Forecast;
use crate::references::BUS;

impl Forecast<'_> {
    /// `None` if the bus is neither in the folder nor in the cluster.
    fn is_region_only(&self, bus: &str) -> Option<bool> {
        self.wanted.buses.get(bus).or_else(|| self.live.buses.get(bus)).map(|it| it.region_only)
    }

    fn is_region_only_target(&self, arn: &str) -> Option<bool> {
        let (_, name) = self.named(arn).filter(|(kind, _)| *kind == BUS)?;
        self.is_region_only(&name)
    }

    /// Whether the cluster refuses the target only for a setting that the folder changes.
    pub(super) fn excuses_region(&self, bus: &str, arn: &str, cause: Option<Cause>) -> bool {
        cause == Some(Cause::RegionOnly)
            && (self.is_region_only(bus) == Some(false) || self.is_region_only_target(arn) == Some(true))
    }

    /// Says why the bus cannot have the target once it is region-only.
    pub(super) fn leaves_region(&self, bus: &str, arn: &str) -> Option<String> {
        let home = self.home.as_ref().filter(|_| self.is_region_only(bus) == Some(true))?;
        let is_elsewhere = Arn::parse("Arn", arn).is_ok_and(|arn| arn.region() != home.region());
        let why = match self.is_region_only_target(arn) {
            Some(false) => "is not",
            _ if is_elsewhere => "is in another region",
            _ => return None,
        };
        Some(format!("the bus `{bus}` is region-only, but `{arn}` {why}"))
    }
}
