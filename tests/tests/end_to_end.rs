//! End-to-end tests of one daemon: events are put over mTLS and delivered to the targets of matching rules.
//!
//! In: daemon, receiver and CLI processes.
//! Out: the delivered events, compared with the puts.
//! Never: inspecting the daemon's internals; only observable behaviour is guaranteed.

mod access_keys;
mod admin;
mod batches;
mod cli_names;
mod corruption;
mod dead_letters;
mod delivery_log;
mod discards;
mod events;
mod exit_messages;
mod full_disk;
mod hops;
mod inputs;
mod log_deliveries;
mod log_groups;
mod organizations;
mod permissions;
mod plain_text;
mod principals;
mod queue_limits;
mod queues;
mod redrive;
mod reminders;
mod removal;
mod restart;
mod roles;
mod rules;
mod schedule_runs;
mod schedules;
mod send_message;
mod subscribe;
mod tags;
mod tail;
mod trace_context;
mod unreachable;
mod webhooks;
mod worker_cli;
mod workers;
