//! Loads event-ruler's benchmark rule sets from the folder in `BASCULE_VECTORS`. Each file has the form
//! `{"r0": pattern, …}`.

use std::path::Path;

use anyhow::{Context as _, Result};

/// Returns the sets by name, such as `ruler: exact`. Empty if the variable is unset.
///
/// # Errors
/// Fails if a file cannot be read.
pub fn sets() -> Result<Vec<(String, Vec<String>)>> {
    let Some(vectors) = std::env::var_os("BASCULE_VECTORS") else {
        eprintln!("SKIPPED event-ruler's own sets: BASCULE_VECTORS is not set");
        return Ok(Vec::new());
    };
    let folder = Path::new(&vectors).join("ruler-benchmarks");
    let files = std::fs::read_dir(&folder).with_context(|| folder.display().to_string())?;
    let mut sets = Vec::new();
    for file in files {
        let path = file?.path();
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let name = format!("ruler: {}", stem.trim_start_matches("bench_").replace('_', " "));
        let text = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        let rules = sonic_rs::to_object_iter(text.as_str()).map(|rule| Ok(rule?.1.as_raw_str().to_owned()));
        sets.push((name, rules.collect::<Result<_>>()?));
    }
    sets.sort();
    Ok(sets)
}
