//! Fetches audit records page by page, and keeps track of the nodes that could not be read.

use std::collections::BTreeMap;

use clap::Args;

use bascule_api::admin::v1::{AuditGap, AuditRecord, LookupEventsRequest};
use bascule_api::time::timestamp;
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::time;
use bascule_cli_io::output::CommandOutput;
use bascule_cli_io::output::record::Record;
use bascule_model::time::Millis;

use super::filter::FilterArgs;
use super::print;
use crate::verbs::{CliContext, CliOutcome};

const PAGE_MAX_RECORDS: u64 = 1_000;

/// Which records to search for.
#[derive(Debug, Args)]
pub struct SearchArgs {
    /// Only calls at this time or later: an RFC 3339 time, a date in UTC, `now`, or a duration ago such as `2h`
    #[arg(long, value_name = "TIME", value_parser = time::parse_or_ago)]
    from: Option<Millis>,
    /// Only calls before this time
    #[arg(long, value_name = "TIME", value_parser = time::parse_or_ago)]
    to: Option<Millis>,
    #[command(flatten)]
    filter: FilterArgs,
}

/// A search in progress.
pub(super) struct Search {
    client: ApiClient,
    request: LookupEventsRequest,
    gaps: BTreeMap<u64, AuditGap>,
    left: u64,
    /// Where the next page starts; empty at the start and at the end.
    pub(super) page_token: String,
    /// The number of records returned so far.
    pub(super) count: u64,
}

impl Search {
    pub(super) async fn start(args: SearchArgs, limit: u64, ctx: &CliContext) -> Result<Self, Error> {
        let request = LookupEventsRequest {
            filter: Some(args.filter.into()),
            start_time: args.from.map(timestamp),
            end_time: args.to.map(timestamp),
            ..LookupEventsRequest::default()
        };
        let client = ctx.connector.connect().await?;
        Ok(Self { client, request, gaps: BTreeMap::new(), left: limit, page_token: String::new(), count: 0 })
    }

    /// Returns the next page that has records.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<AuditRecord>>, Error> {
        while self.left > 0 {
            let (page_size, page_token) = (self.left.min(PAGE_MAX_RECORDS) as u32, self.page_token.clone());
            let request = LookupEventsRequest { page_size, page_token, ..self.request.clone() };
            let page = self.client.read(request).await?;
            let count = page.records.len() as u64;
            self.gaps.extend(page.gaps.into_iter().map(|gap| (gap.node_id, gap)));
            self.page_token = page.next_page_token;
            self.left = if self.page_token.is_empty() { 0 } else { self.left.saturating_sub(count) };
            self.count += count;
            if count > 0 {
                return Ok(Some(page.records));
            }
        }
        Ok(None)
    }

    pub(super) fn gaps(&self) -> Vec<Record> {
        Record::all(self.gaps.values())
    }

    /// Reports missing nodes on stderr and in the exit code, so that a script cannot mistake the result for complete.
    pub(super) async fn finish(self, output: CommandOutput, ctx: &mut CliContext) -> CliOutcome {
        for gap in self.gaps.values() {
            print::gap(ctx, "error", gap).await;
        }
        CliOutcome::of_entries(output, self.gaps.len())
    }
}
