//! Runs the required cases of the official JSON Schema test suite. `./x test` downloads it.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs};

use referencing::{Retrieve, Uri};
use serde_json::Value;

use crate::{Format, Schema};

/// Serves the documents that the suite expects at `localhost:1234` from its folder.
struct Remotes(PathBuf);

impl Retrieve for Remotes {
    fn retrieve(&self, uri: &Uri<String>) -> Result<Value, Box<dyn Error + Send + Sync>> {
        let name = uri.as_str().strip_prefix("http://localhost:1234/").ok_or("not in the suite")?;
        Ok(serde_json::from_slice(&fs::read(self.0.join(name))?)?)
    }
}

/// `dialect` is the `$schema` that each schema needs to be read in the draft of its folder.
fn check(format: Format, folder: &str, dialect: Option<&str>, expected_cases: usize) {
    let Some(suite) = env::var_os("BASCULE_SCHEMA_SUITE").map(PathBuf::from) else {
        let name = format!("schema::tests::suite::{folder}");
        return bascule_skip::skip(&name, "BASCULE_SCHEMA_SUITE is not set; `./x test` sets it").unwrap();
    };
    let (mut cases, mut failures) = (0, Vec::new());
    let files = fs::read_dir(suite.join("tests").join(folder)).unwrap().map(|entry| entry.unwrap().path());
    // The optional cases are in a folder.
    for file in files.filter(|path| path.is_file()) {
        for mut group in serde_json::from_slice::<Vec<Value>>(&fs::read(&file).unwrap()).unwrap() {
            if let (Some(dialect), Some(schema)) = (dialect, group["schema"].as_object_mut()) {
                schema.insert("$schema".to_owned(), dialect.into());
            }
            cases += group["tests"].as_array().unwrap().len();
            let name = format!("{}: {}", file.file_name().unwrap().display(), group["description"]);
            failures.extend(run(format, &group, &suite).into_iter().map(|failure| format!("{name}: {failure}")));
        }
    }
    assert!(failures.is_empty(), "{} failures:\n{}", failures.len(), failures.join("\n"));
    assert_eq!(cases, expected_cases);
}

/// Runs the cases of one schema, and again with its `document`, which must mean the same without the remotes.
fn run(format: Format, group: &Value, suite: &Path) -> Vec<String> {
    let both = crate::schema::read(format, &group["schema"].to_string(), Remotes(suite.join("remotes")))
        .and_then(Schema::of)
        .and_then(|schema| Ok([Schema::compile(format, &schema.document().to_string())?, schema]));
    let both = match both {
        Ok(both) => both,
        Err(error) => return vec![error.to_string()],
    };
    let mut failures = Vec::new();
    for (case, schema) in
        group["tests"].as_array().unwrap().iter().flat_map(|case| both.iter().map(move |it| (case, it)))
    {
        let result = schema.validate(&case["data"].to_string());
        // A case must fail for a rule of its schema, not for a limit.
        let is_vague =
            |message: &str| ["needs more", "cannot be", "does not fit the"].iter().any(|it| message.starts_with(it));
        if result.is_ok() != case["valid"] || result.as_ref().is_err_and(|violation| is_vague(&violation.message)) {
            failures.push(format!("{}: {result:?}", case["description"]));
        }
    }
    failures
}

#[test]
fn draft_4_passes() {
    check(Format::Draft4, "draft4", None, 610);
}

#[test]
fn drafts_6_and_7_pass() {
    check(Format::Draft2020, "draft6", Some("http://json-schema.org/draft-06/schema#"), 829);
    check(Format::Draft2020, "draft7", Some("http://json-schema.org/draft-07/schema#"), 913);
}

#[test]
fn draft_2020_12_passes() {
    check(Format::Draft2020, "draft2020-12", None, 1_257);
}
