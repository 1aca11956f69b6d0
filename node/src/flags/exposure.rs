//! Decides where a node listens and who may push to it, as far as the command line leaves that open.

use clap::ArgMatches;
use pharos_config::PromDuration;

use super::table::{FLAGS, LISTEN_ADDRESS};
use super::{FlagError, FlagValues, ServerFlags, is_given};

/// The flag that lets any client use remote write, imports and backfills.
pub const REMOTE_WRITE_RECEIVER: &str = "web.enable-remote-write-receiver";
/// The flag that lets any client use OTLP.
pub const OTLP_RECEIVER: &str = "web.enable-otlp-receiver";
const ALL_INTERFACES: &str = "0.0.0.0:9090";

/// The clients that may store samples through a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Senders {
    Nobody,
    /// Local clients, and those that an enforced `auth.yml` admits.
    Known,
    /// All clients, unless an enforced `auth.yml` refuses them.
    Anybody,
}

impl ServerFlags {
    /// Builds the flags of the link `prometheus`, which has the defaults of Prometheus.
    pub fn from_prometheus(matches: &ArgMatches, defaults: &FlagValues) -> Result<Self, FlagError> {
        let mut flags = Self::with_defaults(matches, defaults)?;
        flags.node.has_default_retention |= flags.node.cluster.is_none();
        flags.listen_on_all_interfaces(matches);
        // Prometheus refuses a sample that is more than an hour behind.
        flags.out_of_order_window_default = PromDuration::from_secs(3600);

        // Imports stay open to known clients, because they bring the history of the replaced Prometheus.
        for senders in [&mut flags.web_remote_write, &mut flags.web_otlp] {
            if *senders == Senders::Known {
                *senders = Senders::Nobody;
            }
        }
        Ok(flags)
    }

    /// Applies the defaults of `pharos server` that depend on which flags are given.
    pub(super) fn apply_default_exposure(&mut self, matches: &ArgMatches) {
        if self.node.cluster.is_some() {
            self.listen_on_all_interfaces(matches);
        }
        if !has(matches, REMOTE_WRITE_RECEIVER) {
            self.web_remote_write = Senders::Known;
            self.web_imports = Senders::Known;
        }
        if !has(matches, OTLP_RECEIVER) {
            self.web_otlp = Senders::Known;
        }
    }

    /// Does nothing if the command line has an address.
    fn listen_on_all_interfaces(&mut self, matches: &ArgMatches) {
        if !has(matches, LISTEN_ADDRESS) {
            self.listen_addresses = vec![ALL_INTERFACES.to_owned()];
            self.texts.insert(LISTEN_ADDRESS.to_owned(), ALL_INTERFACES.to_owned());
        }
    }
}

fn has(matches: &ArgMatches, name: &str) -> bool {
    FLAGS.iter().any(|flag| flag.name == name && is_given(matches, flag))
}

#[cfg(test)]
mod tests {
    use super::super::command;
    use super::super::tests::parse;
    use super::Senders::{Anybody, Known, Nobody};
    use super::*;

    fn link(args: &[&str]) -> ServerFlags {
        let matches = command().try_get_matches_from([&["server"], args].concat()).unwrap();
        ServerFlags::from_prometheus(&matches, &FlagValues::new()).unwrap()
    }

    #[test]
    fn strangers_may_push_only_with_a_flag() {
        let senders = |flags: ServerFlags| [flags.web_remote_write, flags.web_imports, flags.web_otlp];
        for (arg, of_server, of_link) in [
            ("--web.enable-admin-api", [Known, Known, Known], [Nobody, Known, Nobody]),
            ("--web.enable-remote-write-receiver", [Anybody, Anybody, Known], [Anybody, Anybody, Nobody]),
            ("--web.enable-otlp-receiver", [Known, Known, Anybody], [Nobody, Known, Anybody]),
            ("--no-web.enable-remote-write-receiver", [Nobody, Nobody, Known], [Nobody, Nobody, Nobody]),
            ("--no-web.enable-otlp-receiver", [Known, Known, Nobody], [Nobody, Known, Nobody]),
        ] {
            assert_eq!((senders(parse(&[arg]).unwrap()), senders(link(&[arg]))), (of_server, of_link), "{arg}");
        }
    }

    #[test]
    fn only_a_single_server_listens_on_loopback() {
        let address = |flags: ServerFlags| {
            assert_eq!(flags.texts[LISTEN_ADDRESS], flags.listen_addresses.join(","));
            flags.listen_addresses.join(",")
        };
        let member = [
            "--cluster.name=a",
            "--cluster.listen-address=127.0.0.1:1",
            "--cluster.initial-nodes=127.0.0.1:1",
            "--object-store=s3://b",
        ];

        assert_eq!(address(parse(&[]).unwrap()), "127.0.0.1:9090");
        assert_eq!(address(parse(&member).unwrap()), "0.0.0.0:9090");
        assert_eq!(address(link(&[])), "0.0.0.0:9090");
        assert_eq!(address(link(&["--web.listen-address=127.0.0.1:9090"])), "127.0.0.1:9090");
    }
}
