//! The tests of the whole product. They are one test program, because each one takes seconds to link.
//!
//! In: the built programs.
//! Out: a failure for each promise of the manual that the programs do not keep.
//! Never: state that tests share, since they run at the same time.

mod access;
mod alarms;
mod allocations;
mod analysis;
mod archives;
mod audit_bus;
mod audit_durability;
mod audit_proof;
mod audit_reading;
mod aws;
mod backlog;
mod backup;
mod bodies;
mod canary;
mod cli;
mod clients;
mod cluster;
mod console;
mod crash;
mod damage;
mod deploy;
mod discovery;
mod egress;
mod encryption_keys;
mod end_to_end;
mod examples;
mod findings;
mod fuzz;
mod guard_rails;
mod history;
mod manual;
mod metrics;
mod opentelemetry;
mod operator;
mod ordering;
mod partners;
mod pipes;
mod providers;
mod put_streams;
mod quotas;
mod recovery;
mod regions;
mod registries;
mod releases;
mod replay;
mod role_tokens;
mod rotation;
mod rust_client;
mod seal;
mod segment_log;
mod sequences;
mod storage;
mod targets;
mod validation;
mod vectors;
mod webhooks;
