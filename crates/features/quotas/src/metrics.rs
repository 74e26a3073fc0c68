//! Exports each account's use and limits. Every node has the values of the whole cluster.

use std::sync::Arc;

use opentelemetry::KeyValue;
use opentelemetry::metrics::Meter;

use bascule_routing::quotas::{QuotaGate, Usage};
use bascule_view::View;
use bascule_view::store::ViewStore;

use crate::worker::is_needed;

/// The labels, the amount used, and the limit. A limit of zero means none.
type Series = (Vec<KeyValue>, u64, u64);

fn series(view: &View, usage: &Usage) -> Vec<Series> {
    let labels =
        |account: String, quota: &'static str| vec![KeyValue::new("account", account), KeyValue::new("quota", quota)];
    let mut all = Vec::new();
    for account in view.iam.accounts() {
        let own = usage.accounts.get(&account.id).cloned().unwrap_or_default();
        let labels = |quota| labels(account.id.to_string(), quota);
        all.push((labels("StoredBytes"), own.counted_bytes(), account.quotas.stored_bytes));
        all.push((labels("EventsPerSecond"), own.events_per_second, account.quotas.events_per_second.into()));
        all.extend(own.disk_share.map(|share| (labels("DiskShare"), own.stored_bytes(), share)));
    }
    for (uid, size) in &usage.archives {
        // One that drops its oldest events is meant to be full.
        let refuses = view.archive(*uid).and_then(|archive| archive.limit).is_some_and(|limit| !limit.drop_oldest);
        if let Some(archive) = view.archive_resource(*uid).filter(|_| refuses) {
            let mut labels = labels(archive.account.to_string(), "MaxBytes");
            labels.push(KeyValue::new("archive", archive.name.clone()));
            all.push((labels, size.bytes, size.max_bytes));
        }
    }
    all.retain(|(_, used, limit)| *used > 0 || *limit > 0);
    all
}

pub(crate) fn register(meter: &Meter, views: &Arc<ViewStore>, gate: &Arc<QuotaGate>) {
    let gauge = |name: &'static str, description: &'static str, value: fn(&Series) -> Option<u64>| {
        let (views, gate) = (Arc::downgrade(views), Arc::clone(gate));
        let gauge = meter.u64_observable_gauge(name).with_description(description).with_callback(move |gauge| {
            let Some(view) = views.upgrade().map(|views| views.current()).filter(|view| is_needed(view)) else {
                return;
            };
            for one in series(&view, &gate.usage()) {
                value(&one).into_iter().for_each(|value| gauge.observe(value, &one.0));
            }
        });
        gauge.build();
    };
    gauge(
        "bascule_quota_used",
        "Use of a quota in the whole cluster, by `account`, `quota` and `archive`. The quotas are `StoredBytes`, \
         `EventsPerSecond`, `DiskShare` and `MaxBytes`.",
        |it| Some(it.1),
    );
    gauge(
        "bascule_quota_limit",
        "The limit of a quota, by `account`, `quota` and `archive`. Absent if there is no limit.",
        |it| (it.2 > 0).then_some(it.2),
    );
}
