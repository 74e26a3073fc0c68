//! Benchmarks an archive of one million events on one node.

use anyhow::Context as _;
use bascule_tests::Outcome;

mod archive_figures;

fn main() -> Outcome {
    // Use the build folder, because the temporary folder may be in memory.
    let program = std::env::current_exe()?;
    let folder = tempfile::Builder::new().prefix("bench-").tempdir_in(program.parent().context("no build folder")?)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(archive_figures::measure(folder.path(), archive_figures::FULL_SIZE))
}
