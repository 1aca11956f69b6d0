//! End-to-end tests that run the real binary and use it over HTTP, together with real peer programs if they are
//! installed.

#![allow(unreachable_pub, reason = "nothing outside a binary reaches it anyway; `pub` says what a module offers")]

mod alertmanager;
mod amtool;
mod api;
mod auth;
mod bad_input;
mod cluster;
mod command_line;
mod crash;
mod data_folder;
mod deletion;
mod documents;
mod downsampling;
mod exemplars;
mod features;
mod full_disk;
mod grafana;
mod harness;
mod histograms;
mod import;
mod late_samples;
mod limits;
mod manual;
mod members;
mod mimir;
mod otlp;
mod pages;
mod peers;
mod protected;
mod pushgateway;
mod query_log;
mod released_data;
mod remote_read;
mod remote_write;
mod request_limits;
mod restore;
mod routes;
mod rule_files;
mod rule_tests;
mod rules;
mod scopes;
mod store;
mod tenant_shares;
mod webhook;
