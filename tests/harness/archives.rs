//! Creates, counts and reads archives.

use anyhow::{Context as _, ensure};
use bascule_api::v1::{
    ArchivedEvent, CreateArchiveRequest, DescribeArchiveRequest, PutEventsRequestEntry, ReadArchiveRequest,
    ReadArchiveResponse, UpdateArchiveRequest,
};
use prost_types::Timestamp;

use crate::Outcome;
use crate::client::{Client, entry};
use crate::orders;

/// An event for `bus` whose time is `second` seconds after the Unix epoch, padded with `padding` bytes.
#[must_use]
pub fn timed_entry(bus: &str, second: i64, padding: usize) -> PutEventsRequestEntry {
    let detail = format!(r#"{{"second":{second},"padding":"{}"}}"#, orders::padding(padding));
    let time = Some(Timestamp { seconds: second, nanos: 0 });
    PutEventsRequestEntry { event_bus_name: bus.to_owned(), time, ..entry("test.archive", "Timed", &detail) }
}

/// A request for all events of an archive.
#[must_use]
pub fn everything(name: &str) -> ReadArchiveRequest {
    ReadArchiveRequest { name: name.to_owned(), ..ReadArchiveRequest::default() }
}

/// A request for the events in a range of seconds after the Unix epoch.
#[must_use]
pub fn window(name: &str, seconds: std::ops::Range<i64>) -> ReadArchiveRequest {
    let time = |seconds| Some(Timestamp { seconds, nanos: 0 });
    ReadArchiveRequest { event_start_time: time(seconds.start), event_end_time: time(seconds.end), ..everything(name) }
}

impl Client {
    /// Creates an archive and returns the control index.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn archive(&self, name: &str, bus: &str, pattern: &str) -> Outcome<u64> {
        let (name, event_bus_arn, event_pattern) = (name.to_owned(), bus.to_owned(), pattern.to_owned());
        let request = CreateArchiveRequest { name, event_bus_arn, event_pattern, ..CreateArchiveRequest::default() };
        Ok(self.session().archives().create_archive(request).await?.into_inner().control_index)
    }

    /// Changes an archive's retention period.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn set_retention(&self, name: &str, days: u32) -> Outcome {
        let request = UpdateArchiveRequest { name: name.to_owned(), retention_days: Some(days), ..Default::default() };
        self.session().archives().update_archive(request).await?;
        Ok(())
    }

    /// Returns an archive's event count and size.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn archive_totals(&self, name: &str) -> Outcome<(u64, u64)> {
        let request = DescribeArchiveRequest { name: name.to_owned(), allow_stale: false };
        let archive = self.session().archives().describe_archive(request).await?.into_inner().archive;
        archive.and_then(|it| it.event_count.zip(it.size_bytes)).context("the response has no totals")
    }

    /// Passes every page of a read to `take`.
    ///
    /// # Errors
    /// Fails if a call is rejected or an event is left out.
    pub async fn read_pages(
        &self,
        mut request: ReadArchiveRequest,
        mut take: impl FnMut(ReadArchiveResponse),
    ) -> Outcome {
        loop {
            let page = self.session().archives().read_archive(request.clone()).await?.into_inner();
            ensure!(page.undecryptable_count + page.undecided_count == 0, "events were left out");
            ensure!(page.gaps.is_empty(), "the archive has gaps: {:?}", page.gaps);
            request.page_token.clone_from(&page.next_page_token);
            take(page);
            if request.page_token.is_empty() {
                return Ok(());
            }
        }
    }

    /// Returns the events of all pages of a read.
    ///
    /// # Errors
    /// As [`Client::read_pages`].
    pub async fn archived(&self, request: ReadArchiveRequest) -> Outcome<Vec<ArchivedEvent>> {
        let mut events = Vec::new();
        self.read_pages(request, |page| events.extend(page.events)).await?;
        Ok(events)
    }
}
