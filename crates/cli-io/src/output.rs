//! Renders a command's result as a table, JSON or YAML.
//!
//! In: API messages.
//! Out: lines on the caller's writer.
//! Never: prints a secret (except a new access key's), passes untrusted control characters to a table, or writes
//! directly to the terminal.

use std::io::{self, Write};

use comfy_table::{ContentArrangement, Table, presets};
use serde::Serialize;

use crate::limits::CELL_MAX_CHARS;
use crate::output::record::{Record, RecordValue};

pub mod access_key;
pub mod authorization;
pub mod bus;
pub mod certificate;
pub mod cluster;
pub mod connection;
pub mod dead_letter;
pub mod delivery;
pub mod document;
pub mod event;
pub mod history;
pub mod metric;
pub mod organization;
pub mod pattern;
pub mod pending_event;
pub mod pipe;
pub mod policy;
pub mod policy_warning;
pub mod principal;
pub mod queue;
pub mod queue_status;
pub mod record;
pub mod reminder;
pub mod replay;
pub mod rotation;
pub mod rule;
pub mod session;
pub mod target;
pub mod top;
pub mod tree;
pub mod warning;
pub mod yaml;

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum OutputFormat {
    /// A human-readable table.
    Table,
    /// A table with more columns and no truncation.
    Wide,
    /// One JSON document with EventBridge's field names.
    Json,
    /// JSON Lines: one object per line, one line per list item.
    Jsonl,
    /// One YAML document with the same fields as JSON.
    Yaml,
}

impl OutputFormat {
    /// Whether the format is human-readable rather than machine-readable.
    pub fn is_human_readable(self) -> bool {
        matches!(self, Self::Table | Self::Wide)
    }
}

/// A table column: its header and the path of its value in each record.
pub type Column = (&'static str, &'static str);

/// One block of human-readable output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OutputBlock {
    /// A line.
    Line(String),
    /// Lines that belong together.
    Block(Vec<String>),
    /// Text written verbatim.
    Raw(String),
    /// A name and a value on each line.
    Fields(Vec<(String, String)>),
    /// A table.
    Rows {
        /// The column headers.
        head: Vec<&'static str>,
        /// The cells of each row.
        rows: Vec<Vec<String>>,
    },
}

/// A command's result, ready to render in any format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandOutput {
    /// The human-readable output.
    pub parts: Vec<OutputBlock>,
    /// The output for `-o wide`, if it differs.
    pub wide: Option<Vec<OutputBlock>>,
    /// The machine-readable output.
    pub json: Record,
    /// For a list, the key in `json` that holds the items.
    pub items: Option<&'static str>,
    /// Whether the output was already streamed.
    pub is_written: bool,
}

impl CommandOutput {
    /// Combines human-readable and machine-readable output.
    pub fn new(parts: Vec<OutputBlock>, json: Record) -> Self {
        Self { parts, wide: None, json, items: None, is_written: false }
    }

    /// An empty result, for a command that already streamed its output.
    pub fn already_streamed() -> Self {
        Self { is_written: true, ..Self::new(Vec::new(), Record::new()) }
    }

    /// A result whose human-readable form is one line.
    pub fn line(text: impl Into<String>, json: Record) -> Self {
        Self::new(vec![OutputBlock::Line(text.into())], json)
    }

    /// Shows all fields of one record.
    pub fn one(record: Record) -> Self {
        Self::new(vec![OutputBlock::Fields(record.flat())], record)
    }

    /// Shows a list. `key` is its JSON key, `more` holds the extra columns for `-o wide`, and `none` is the message for
    /// an empty list.
    pub fn list(key: &'static str, records: Vec<Record>, columns: &[Column], more: &[Column], none: &str) -> Self {
        let all = [columns, more].concat();
        let (part, wide) = match records.is_empty() {
            true => (OutputBlock::Line(none.to_owned()), None),
            false => (rows(&records, columns), Some(vec![whole_rows(&records, &all)])),
        };
        let items = records.into_iter().map(RecordValue::Record).collect();
        Self { wide, ..Self::new(vec![part], Record::new().items(key, items)) }.of_items(key)
    }

    /// Marks the result as a list whose items are under the JSON key `key`.
    #[must_use]
    pub fn of_items(self, key: &'static str) -> Self {
        Self { items: Some(key), ..self }
    }

    /// Whether the result is an empty list.
    pub fn is_empty_list(&self) -> bool {
        let listed = self.items.and_then(|key| self.json.get(key));
        matches!(listed, Some(RecordValue::List(items)) if items.is_empty())
    }

    /// Appends a block to the human-readable output.
    pub fn add(&mut self, part: OutputBlock) {
        if let Some(wide) = &mut self.wide {
            wide.push(part.clone());
        }
        self.parts.push(part);
    }

    /// Writes the result, ending with a newline.
    ///
    /// # Errors
    /// Fails if writing to `to` fails.
    pub fn write(&self, format: OutputFormat, colour: bool, to: &mut dyn Write) -> io::Result<()> {
        match format {
            _ if self.is_written => Ok(()),
            OutputFormat::Table => write_human_readable(&self.parts, colour, to),
            OutputFormat::Wide => write_human_readable(self.wide.as_ref().unwrap_or(&self.parts), colour, to),
            OutputFormat::Jsonl => {
                let listed = self.items.and_then(|key| self.json.get(key));
                match listed {
                    Some(RecordValue::List(items)) => items.iter().try_for_each(|item| json_line(item, to)),
                    _ => json_line(&self.json, to),
                }
            }
            OutputFormat::Json | OutputFormat::Yaml => write_machine_readable(&self.json, format, to),
        }
    }
}

fn write_human_readable(parts: &[OutputBlock], colour: bool, to: &mut dyn Write) -> io::Result<()> {
    for (at, part) in parts.iter().enumerate() {
        // Put a blank line around multi-line blocks.
        let apart = |part: &OutputBlock| !matches!(part, OutputBlock::Line(_));
        if at > 0 && (apart(part) || apart(&parts[at - 1])) {
            writeln!(to)?;
        }
        part.write(colour, to)?;
    }
    Ok(())
}

/// Renders records as a table, truncating long values.
pub fn rows(records: &[Record], columns: &[Column]) -> OutputBlock {
    rows_with(records, columns, truncate_cell)
}

/// Renders records as a table without truncation.
pub fn whole_rows(records: &[Record], columns: &[Column]) -> OutputBlock {
    rows_with(records, columns, str::to_owned)
}

fn rows_with(records: &[Record], columns: &[Column], text: fn(&str) -> String) -> OutputBlock {
    let cell = |record: &Record, path: &str| match record.get(path) {
        Some(item) => text(&item.to_string()),
        None => "-".to_owned(),
    };
    let rows = records.iter().map(|record| columns.iter().map(|(_, path)| cell(record, path)).collect());
    OutputBlock::Rows { head: columns.iter().map(|(head, _)| *head).collect(), rows: rows.collect() }
}

impl OutputBlock {
    fn write(&self, colour: bool, to: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new();
        // Do not wrap: whole lines work with grep, and wrapping would need the terminal's width.
        table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
        match self {
            OutputBlock::Line(text) => return writeln!(to, "{}", escape_controls(text)),
            OutputBlock::Block(lines) => {
                return lines.iter().try_for_each(|line| writeln!(to, "{}", escape_controls(line)));
            }
            OutputBlock::Raw(text) => return to.write_all(text.as_bytes()),
            OutputBlock::Fields(fields) => {
                for (name, value) in fields {
                    table.add_row([escape_controls(&format!("{name}:")), escape_controls(value)]);
                }
            }
            OutputBlock::Rows { head, rows } => {
                table.add_row(head);
                for row in rows {
                    table.add_row(row.iter().map(|cell| escape_controls(cell)));
                }
            }
        }
        let headed = matches!(self, OutputBlock::Rows { .. });
        for (at, line) in table.lines().enumerate() {
            // The preset pads both sides of each cell.
            let line = line.strip_prefix(' ').unwrap_or(&line).trim_end();
            match colour && headed && at == 0 {
                true => writeln!(to, "\u{1b}[1m{line}\u{1b}[0m")?,
                false => writeln!(to, "{line}")?,
            }
        }
        Ok(())
    }
}

/// Writes one machine-readable document.
///
/// # Errors
/// Fails if writing to `to` fails.
pub fn write_machine_readable(record: &Record, format: OutputFormat, to: &mut dyn Write) -> io::Result<()> {
    match format {
        OutputFormat::Yaml => to.write_all(yaml::text(record)?.as_bytes()),
        OutputFormat::Jsonl => json_line(record, to),
        _ => writeln!(to, "{}", escape_json_controls(&serde_json::to_string_pretty(record)?)),
    }
}

fn json_line(item: &impl Serialize, to: &mut dyn Write) -> io::Result<()> {
    writeln!(to, "{}", escape_json_controls(&serde_json::to_string(item)?))
}

/// Escapes the terminal control characters that JSON allows unescaped. They occur only inside strings, so the value is
/// unchanged.
pub fn escape_json_controls(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for c in text.chars() {
        match c != '\n' && is_terminal_control(c) {
            true => safe.push_str(&format!("\\u{:04x}", u32::from(c))),
            false => safe.push(c),
        }
    }
    safe
}

/// Whether a terminal interprets the character instead of displaying it.
fn is_terminal_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes control characters, so that untrusted text cannot control the terminal.
pub fn escape_controls(text: &str) -> String {
    let spelled = |c: char| match is_terminal_control(c) {
        true => c.escape_default().to_string(),
        false => c.to_string(),
    };
    text.chars().map(spelled).collect()
}

/// Truncates the text of a table cell.
pub fn truncate_cell(text: &str) -> String {
    match text.char_indices().nth(CELL_MAX_CHARS) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests;
