//! Formats audit records for the terminal. Callers choose much of a record's text, so all of it is escaped.

use std::io::{self, Write};

use serde_json::Value;

use bascule_api::admin::v1::{AuditGap, AuditRecord};
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{
    CommandOutput, OutputBlock, OutputFormat, escape_controls, escape_json_controls, truncate_cell, yaml,
};

use crate::verbs::CliContext;
use crate::verbs::streaming::write_flushed;

const HEADERS: [&str; 10] =
    ["TIME", "OPERATION", "CALLER", "RESOURCE", "RESULT", "ADDRESS", "REQUEST ID", "ACCOUNT", "CLIENT", "MESSAGE"];
/// Only `-o wide` shows the columns after these.
const NARROW_COLUMNS: usize = 7;

/// Parses a record's JSON.
pub(super) fn fields(record: &AuditRecord) -> io::Result<Value> {
    Ok(serde_json::from_str(&record.cloud_trail_event)?)
}

fn cells(record: &AuditRecord, format: OutputFormat) -> io::Result<Vec<String>> {
    let (fields, is_wide) = (fields(record)?, format == OutputFormat::Wide);
    let text = |path: &str| fields.pointer(path).and_then(Value::as_str);
    let arn = |path: &str| text(path).and_then(|arn| if is_wide { Some(arn) } else { arn.splitn(6, ':').last() });
    let extra = &fields["additionalEventData"];
    let done = if fields["requestParameters"]["validateOnly"] == true { "OK (dry run)" } else { "OK" };
    let result = text("/errorCode").unwrap_or(if extra["pending"] == true { "PENDING" } else { done });
    let summary = extra["count"].as_u64().map(|count| format!("{result} ({count} calls)"));
    // Without its region, another region's role would look like the local one of the same name.
    let is_foreign = text("/userIdentity/type") == Some("LinkedRegion");
    let foreign =
        text("/userIdentity/arn").filter(|_| is_foreign && !is_wide).and_then(|arn| arn.splitn(4, ':').last());
    let caller = foreign.or(arn("/userIdentity/arn"));
    let cells = [
        text("/eventTime"),
        text("/eventName"),
        caller
            .or(text("/userIdentity/origin"))
            .or(text("/userIdentity/userName"))
            .or(text("/userIdentity/accessKeyId")),
        arn("/resources/0/ARN"),
        summary.as_deref().or(Some(result)),
        text("/sourceIPAddress"),
        text("/requestID"),
        text("/recipientAccountId"),
        text("/userAgent"),
        text("/errorMessage"),
    ];
    let cells = cells.into_iter().map(|cell| cell.unwrap_or("-"));
    Ok(if is_wide {
        cells.map(str::to_owned).collect()
    } else {
        cells.take(NARROW_COLUMNS).map(truncate_cell).collect()
    })
}

/// Formats records as a table with headers.
pub(super) fn table(records: &[AuditRecord], format: OutputFormat) -> io::Result<Vec<u8>> {
    let rows = records.iter().map(|record| cells(record, format)).collect::<io::Result<Vec<_>>>()?;
    let head = HEADERS[..rows.first().map_or(0, Vec::len)].to_vec();
    let mut out = Vec::new();
    CommandOutput::new(vec![OutputBlock::Rows { head, rows }], Record::new()).write(format, false, &mut out)?;
    Ok(out)
}

/// Formats each record as a line, or as a YAML document.
pub(super) fn lines(records: &[AuditRecord], format: OutputFormat) -> io::Result<Vec<u8>> {
    let mut out = Vec::new();
    for record in records {
        match format {
            OutputFormat::Json | OutputFormat::Jsonl => {
                writeln!(out, "{}", escape_json_controls(&record.cloud_trail_event))
            }
            OutputFormat::Yaml => write!(out, "---\n{}", yaml::text(&fields(record)?)?),
            OutputFormat::Table | OutputFormat::Wide => {
                writeln!(out, "{}", escape_controls(&cells(record, format)?.join("  ")))
            }
        }?;
    }
    Ok(out)
}

/// Writes a line to stderr. A failure to do so does not stop the command.
pub(super) async fn status(ctx: &mut CliContext, text: &str) {
    let _ = write_flushed(&mut ctx.stderr, format!("{}\n", escape_controls(text)).as_bytes()).await;
}

/// Names a node that could not be read.
pub(super) async fn gap(ctx: &mut CliContext, level: &str, gap: &AuditGap) {
    status(ctx, &format!("{level}: records of node {} may be missing: {}", gap.node_id, gap.reason)).await;
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;

    #[test]
    fn a_dry_run_is_not_shown_as_a_change() {
        for (is_dry_run, shown) in [(false, "OK"), (true, "OK (dry run)")] {
            let cloud_trail_event = serde_json::json!({"requestParameters": {"validateOnly": is_dry_run}}).to_string();
            let record = AuditRecord { cloud_trail_event, ..AuditRecord::default() };
            assert_eq!(cells(&record, OutputFormat::Table).unwrap()[4], shown);
        }
    }

    #[test]
    fn a_caller_from_another_region_is_shown_with_its_region() {
        for (kind, region, shown) in
            [("AWSService", "", "role/a"), ("LinkedRegion", "us-east-1", "us-east-1:111122223333:role/a")]
        {
            let identity =
                serde_json::json!({"type": kind, "arn": format!("arn:aws:iam:{region}:111122223333:role/a")});
            let cloud_trail_event = serde_json::json!({"userIdentity": identity}).to_string();
            let record = AuditRecord { cloud_trail_event, ..AuditRecord::default() };
            assert_eq!(cells(&record, OutputFormat::Table).unwrap()[2], shown);
        }
    }

    #[test]
    fn an_unknown_caller_is_shown_by_its_access_key() {
        let cloud_trail_event = serde_json::json!({"userIdentity": {"accessKeyId": "AKIAOLD"}}).to_string();
        let record = AuditRecord { cloud_trail_event, ..AuditRecord::default() };
        assert_eq!(cells(&record, OutputFormat::Table).unwrap()[2], "AKIAOLD");
    }

    #[test]
    fn no_format_passes_control_characters_to_the_terminal() {
        let text = "a\u{1b}[2J\u{9b}\u{202e}\r\nforged";
        let fields = serde_json::json!({"eventName": text, "userAgent": text, "requestParameters": {text: 1}});
        let records = [AuditRecord { cloud_trail_event: fields.to_string(), ..AuditRecord::default() }];
        let outputs = OutputFormat::value_variants().iter().map(|format| lines(&records, *format));
        for output in outputs.chain([table(&records, OutputFormat::Table), table(&records, OutputFormat::Wide)]) {
            let output = String::from_utf8(output.unwrap()).unwrap();
            assert!(
                output.contains("\\nforged") && !output.contains(['\u{1b}', '\u{9b}', '\u{202e}', '\r']),
                "{output:?}"
            );
        }
    }
}
