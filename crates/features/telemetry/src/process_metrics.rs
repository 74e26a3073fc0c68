//! The process's use of processors, memory and files, under the names that all Prometheus clients give them.

use std::fs;

use opentelemetry::metrics::Meter;

use bascule_model::time::Millis;

/// The unit of times in `/proc`, which Linux keeps the same whatever its own tick is.
const TICKS_PER_SECOND: f64 = 100.0;

/// A name, a description and a reading. What cannot be read is left out.
type Gauge = (&'static str, &'static str, fn() -> Option<u64>);

const GAUGES: [Gauge; 5] = [
    ("process_resident_memory_bytes", "Memory of this process that is in RAM.", || {
        Some(number("status", "VmRSS:")? * 1_024)
    }),
    ("process_virtual_memory_bytes", "Address space of this process.", || Some(number("status", "VmSize:")? * 1_024)),
    ("process_threads", "Threads of this process.", || number("status", "Threads:")),
    ("process_open_fds", "Open files and sockets.", || Some(fs::read_dir("/proc/self/fd").ok()?.count() as u64)),
    ("process_max_fds", "The limit of open files and sockets.", || number("limits", "Max open files")),
];

/// Registers the metrics.
pub fn watch(meter: &Meter, started: Millis) {
    for (name, description, read) in GAUGES {
        let gauge = meter.u64_observable_gauge(name).with_description(description);
        gauge.with_callback(move |observer| read().into_iter().for_each(|it| observer.observe(it, &[]))).build();
    }
    meter
        .f64_observable_counter("process_cpu_seconds")
        .with_description("Processor time of this process, in user and kernel mode.")
        .with_callback(|observer| {
            if let Some(ticks) = fs::read_to_string("/proc/self/stat").ok().as_deref().and_then(processor_ticks) {
                observer.observe(ticks as f64 / TICKS_PER_SECOND, &[]);
            }
        })
        .build();
    meter
        .u64_observable_gauge("process_start_time_seconds")
        .with_description("When the node started, in Unix time.")
        .with_callback(move |observer| observer.observe(started.0 / 1_000, &[]))
        .build();
}

fn number(file: &str, field: &str) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/self/{file}")).ok()?;
    text.lines().find_map(|line| line.strip_prefix(field))?.split_whitespace().next()?.parse().ok()
}

/// Adds fields 14 and 15. The second field is the program's name, which may contain spaces and parentheses.
fn processor_ticks(stat: &str) -> Option<u64> {
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11).map(str::parse::<u64>);
    Some(fields.next()?.ok()? + fields.next()?.ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processor_time_is_found_after_any_program_name() {
        assert_eq!(processor_ticks("7 (a) b) S 1 7 7 0 -1 4194304 90 0 0 0 120 34 5 6 20"), Some(154));
        assert_eq!(processor_ticks("7 (a) S 1"), None);
    }

    #[test]
    fn every_gauge_has_a_value() {
        assert!(GAUGES.iter().all(|(.., read)| read() >= Some(1)));
    }
}
