//! Compares this build of the daemon with another. Both clusters run all the time and get the load in turn, so that a
//! machine whose speed drifts affects both alike.

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use bascule_bench_cluster::run::{Folders, say};
use bascule_tests::Outcome;

use crate::WARM_UP;
use crate::arguments::Arguments;
use crate::ours::Ours;
use crate::rows::{ROWS, Sides};

/// Prints this build's rate as a share of the other's, for each selected workload.
///
/// # Errors
/// Fails if a cluster does not form or a call is rejected.
pub async fn compare(arguments: &Arguments, folders: &Folders, other: &Path) -> Outcome {
    let mut clusters = Vec::new();
    for (name, program) in [("this", None), ("other", Some(other.to_owned()))] {
        say(&format!("forming the cluster of {name} build"))?;
        let ours = Ours::form(&folders.disk.path().join(name), &folders.discarded(name)?, program).await?;
        let mut sides = Sides::new(Arc::new(ours), None).await?;
        sides.measure(ROWS[0], WARM_UP).await?;
        clusters.push(sides);
    }
    writeln!(
        io::stdout(),
        "| workload | this, events/s | other, events/s | ratio | its quartiles |\n|---|---|---|---|---|"
    )?;
    for row in ROWS.into_iter().filter(|row| !row.is_of_peer() && arguments.wants(row.goals)) {
        let mut rates = [Vec::new(), Vec::new()];
        for round in 0..arguments.rounds {
            for side in [round % 2, 1 - round % 2] {
                rates[side].push(clusters[side].measure(row, arguments.span).await?.calls.rate());
            }
        }
        let [low, ratio, high] = quartiles(rates[0].iter().zip(&rates[1]).map(|(this, other)| this / other).collect());
        let [this, other] = rates.map(|rates| quartiles(rates)[1]);
        writeln!(io::stdout(), "| {} | {this:.0} | {other:.0} | {ratio:.2} | {low:.2}–{high:.2} |", row.name)?;
    }
    for sides in clusters {
        let Some(ours) = Arc::into_inner(sides.ours) else { anyhow::bail!("a caller is still running") };
        ours.cluster.nodes.end()?;
    }
    Ok(())
}

fn quartiles(mut figures: Vec<f64>) -> [f64; 3] {
    figures.sort_by(f64::total_cmp);
    let last = figures.len().saturating_sub(1);
    let at = |place: usize| figures.get(place).copied().unwrap_or(f64::NAN);
    [1, 2, 3].map(|quarter| f64::midpoint(at(last * quarter / 4), at((last * quarter).div_ceil(4))))
}
