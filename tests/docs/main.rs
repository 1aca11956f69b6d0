//! Checks the documentation against the code: links, commands, routes, and the messages that the manual explains. No
//! node is started here. Checks that need a running node are in `tests/node/manual`.

#![allow(unreachable_pub, reason = "nothing outside a binary reaches it anyway; `pub` says what a module offers")]

mod built_pages;
mod commands;
mod deploy;
mod links;
mod page;
mod routes;
mod sources;
mod texts;
