//! Tests of the etcd client against a simulated etcd cluster.

mod model;
