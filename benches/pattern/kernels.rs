//! Compares the kernels that this processor can run with each other and with `quamina`.

use std::io::{self, Write};

use bascule_pattern::matcher::Scratch;

use crate::cases::{Case, Side};
use crate::goals::Spread;

/// The processor's name, as Linux gives it.
pub fn processor() -> String {
    let info = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let name = info.lines().find_map(|line| line.strip_prefix("model name")?.split_once(':'));
    name.map_or("not known", |(_, name)| name.trim()).to_owned()
}

/// The median of the ratios of two timings, round by round.
pub fn ratio(above: &[f64], below: &[f64]) -> Option<Spread> {
    Spread::of(above.iter().zip(below).map(|(above, below)| above / below))
}

/// Writes one row per case, and one column per kernel.
pub fn write_table(out: &mut impl Write, cases: &[Case], kernels: &[Scratch]) -> io::Result<()> {
    let names: Vec<&str> = kernels.iter().map(Scratch::kernel).collect();
    writeln!(out, "\n| ns an event (quamina's time by ours) | {} |", names.join(" | "))?;
    writeln!(out, "|---|{}", "---|".repeat(names.len()))?;
    for case in cases {
        write!(out, "| {} |", case.name)?;
        for times in &case.kernel_times {
            if let Some(time) = Spread::of(times.iter().copied()) {
                write!(out, " {:.0}", time.median)?;
            }
            if let Some(ratio) = ratio(&case.times[Side::Quamina as usize], times) {
                write!(out, " ({:.2})", ratio.median)?;
            }
            write!(out, " |")?;
        }
        writeln!(out)?;
    }
    Ok(())
}
