//! Tests that a cluster behaves as one system through any node, while a minority is down or partitioned.
//!
//! In: node processes, connected by links that can be cut.
//! Out: acknowledgements, rejections and deliveries, compared with the puts.
//! Never: inspecting a node's internals, or waiting for anything but an observable condition.

mod cluster {
    mod changing;
    mod copied;
    mod cut_off;
    mod failover;
    mod figures;
    mod forming;
    mod full_node;
    mod histories;
    mod moved;
    mod paused;
    mod queues;
    mod refusing;
    mod removed;
    mod revoked;
    mod rolling;
    mod tokens;
    mod went_back;
    mod wiped;
    mod zones;
}
