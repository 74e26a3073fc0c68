//! Finds and parses the input files of an import.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use serde::de::IgnoredAny;

use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::yaml::{self, Node, Value};
use bascule_cli_io::inputs::{self, Inputs, Problem, STDIN, argument, json};
use bascule_cli_io::limits::{FOLDER_FILE_MAX_BYTES, FOLDER_FILES_MAX_COUNT, IMPORT_MAX_BYTES};

use crate::import::report::{DifferenceKind, ImportReport};
use crate::import::resource::SourceLine;

const FORM: &str = "give a CloudFormation template, or the output of the AWS CLI with `--output json`";

/// One JSON or YAML document of a file.
#[derive(Debug)]
pub struct SourceDocument {
    /// The file.
    pub path: PathBuf,
    /// The content.
    pub node: Node,
}

impl SourceDocument {
    /// The position of one of its nodes.
    pub fn origin(&self, node: &Node) -> SourceLine {
        SourceLine { path: self.path.clone(), line: node.line }
    }
}

/// Reads files and folders. `out` is left out, since it may hold the result of an earlier import.
///
/// # Errors
/// A file is unreadable, too large, or neither JSON nor YAML.
pub fn read(
    sources: &[PathBuf],
    out: Option<&Path>,
    inputs: &mut Inputs,
    report: &mut ImportReport,
) -> Result<Vec<SourceDocument>, Error> {
    let mut pending: Vec<PathBuf> = sources.iter().rev().map(|path| inputs::resolve(path)).collect();
    let mut seen: BTreeSet<PathBuf> = out.and_then(|out| out.canonicalize().ok()).into_iter().collect();
    let (mut documents, mut used_bytes) = (Vec::new(), 0);
    while let Some(path) = pending.pop() {
        if !seen.insert(path.canonicalize().unwrap_or_else(|_| path.clone())) {
            continue;
        }
        if path.is_dir() {
            pending.extend(list(&path, report)?.into_iter().rev());
        } else {
            let text = match argument::inline(&path).is_some() || (path.as_os_str() == STDIN && !path.exists()) {
                true => inputs.document_text("SOURCE", &path)?,
                false => inputs::text("file", &path, FOLDER_FILE_MAX_BYTES)?,
            };
            let path = argument::name(&path).to_owned();
            let nodes = parse(&text).map_err(|it| it.in_file(&path, FORM))?;
            if nodes.is_empty() {
                report.add(DifferenceKind::Note, &SourceLine { path: path.clone(), line: 1 }, "file", "it is empty");
            }
            used_bytes += nodes.iter().map(size_bytes).sum::<usize>();
            documents.extend(nodes.into_iter().map(|node| SourceDocument { path: path.clone(), node }));
        }
        if seen.len() + pending.len() > FOLDER_FILES_MAX_COUNT || used_bytes > IMPORT_MAX_BYTES {
            return Err(too_large());
        }
    }
    Ok(documents)
}

fn too_large() -> Error {
    let problem = format!(
        "it exceeds {FOLDER_FILES_MAX_COUNT} files or {IMPORT_MAX_BYTES} bytes when parsed; import it in parts"
    );
    Error::Argument { flag: "SOURCE", problem }
}

fn size_bytes(node: &Node) -> usize {
    size_of::<Node>()
        + node.key.len()
        + node.scalar().map_or(0, str::len)
        + node.children().iter().map(size_bytes).sum::<usize>()
}

/// The entries of a folder that can hold definitions.
fn list(dir: &Path, report: &mut ImportReport) -> Result<BTreeSet<PathBuf>, Error> {
    let unreadable = |source| Error::Unreadable { what: "folder", path: dir.to_owned(), source };
    let is_cdk_output = dir.join("cdk.out").is_file();
    let mut paths = BTreeSet::new();
    for (count, entry) in fs::read_dir(dir).map_err(unreadable)?.enumerate() {
        if count > FOLDER_FILES_MAX_COUNT {
            return Err(too_large());
        }
        let entry = entry.map_err(unreadable)?;
        let (path, name) = (entry.path(), entry.file_name().to_string_lossy().to_lowercase());
        let is_cdk_extra = is_cdk_output && !name.ends_with(".template.json") && !name.starts_with("assembly-");
        if is_cdk_extra || name.starts_with('.') || name == "node_modules" {
            continue;
        }
        let extension = name.rsplit_once('.').map(|(_, extension)| extension);
        if path.is_dir() || matches!(extension, Some("json" | "jsonl" | "yaml" | "yml" | "template")) {
            paths.insert(path);
        } else if matches!(extension, None | Some("txt" | "out")) {
            let message = "its name does not end in .json, .yaml or .template; to read it, name it on the command line";
            report.add(DifferenceKind::Skipped, &SourceLine { path, line: 1 }, "file", message);
        }
    }
    Ok(paths)
}

/// Parses a file. The items of a top-level list count as documents, as `--query` and `jq --slurp` write them.
///
/// # Errors
/// Invalid JSON or YAML.
pub fn parse(text: &str) -> Result<Vec<Node>, Problem> {
    let mut documents = Vec::new();
    for node in json_or_yaml(text)? {
        // `aws cloudformation get-template` wraps the template.
        match (node.get("TemplateBody").cloned(), node) {
            (Some(Node { value: Value::Text(body), .. }), _) => documents.extend(json_or_yaml(&body)?),
            (None, Node { value: Value::List(items), .. }) => documents.extend(items),
            (Some(node), _) | (None, node) => documents.push(node),
        }
    }
    Ok(documents)
}

/// JSON values may follow each other, as when several commands append to one file.
fn json_or_yaml(text: &str) -> Result<Vec<Node>, Problem> {
    if !text.trim_start().starts_with(['{', '[', '/']) {
        return yaml::template_documents(text);
    }
    let (mut nodes, mut rest, mut lines_before) = (Vec::new(), text.trim_end_matches('\u{1a}').trim_end(), 0);
    while !rest.is_empty() {
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
        let end = if matches!(values.next(), Some(Ok(_))) { values.byte_offset() } else { rest.len() };
        let (value, after) = rest.split_at(end);
        let parsed = match json::syntax_error(value) {
            Some(it) => {
                Err(Problem::new(it.line as u64, format!("invalid JSON at column {}: {}", it.column, it.problem)))
            }
            None => yaml::documents(value),
        };
        for mut node in parsed.map_err(|problem| Problem { line: problem.line + lines_before, ..problem })? {
            shift_lines(&mut node, lines_before);
            nodes.push(node);
        }
        lines_before += value.matches('\n').count() as u64;
        rest = after;
    }
    Ok(nodes)
}

fn shift_lines(node: &mut Node, count: u64) {
    node.line += count;
    if let Value::List(children) | Value::Map(children) = &mut node.value {
        children.iter_mut().for_each(|child| shift_lines(child, count));
    }
}

/// Parses a parameter file, in the forms that `aws cloudformation deploy` accepts or as a plain mapping.
///
/// # Errors
/// The file has another form, or is empty, as the output of a command that failed is.
pub fn parameters(text: &str) -> Result<BTreeMap<String, String>, Problem> {
    let mut values = BTreeMap::new();
    let nodes = match json_or_yaml(text)?.as_slice() {
        [] => return Err(Problem::new(1, "the file is empty").with_hint("to use the defaults, omit --parameters-file")),
        // YAML would join the lines of `NAME=VALUE` into one value.
        [Node { value: Value::Plain(_), .. }] => {
            let lines =
                text.lines().map(str::trim).zip(1..).filter(|(pair, _)| !pair.is_empty() && !pair.starts_with('#'));
            lines.map(|(pair, line)| Node { line, key: String::new(), value: Value::Text(pair.to_owned()) }).collect()
        }
        _ => parse(text)?,
    };
    for node in nodes {
        if let Some((name, value)) = node.scalar().and_then(|pair| pair.split_once('=')) {
            values.insert(name.to_owned(), value.to_owned());
        } else if let Some(name) = node.get("ParameterKey") {
            let value = node.get("ResolvedValue").or(node.get("ParameterValue"));
            values
                .insert(name.read()?, value.ok_or_else(|| Problem::missing_key(node.line, "ParameterValue"))?.read()?);
        } else {
            values.extend(node.get("Parameters").unwrap_or(&node).read::<BTreeMap<String, String>>()?);
        }
    }
    Ok(values)
}
