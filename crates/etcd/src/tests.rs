//! Tests of the etcd client against a model of a cluster.

mod model;
