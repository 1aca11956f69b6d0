//! The flags of a cluster that `--init` has created. The folder of secrets supplies their defaults.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::ArgMatches;

use super::cluster::names_a_host;
use super::reader::FlagReader;
use super::table::{CERTIFICATE_LIFETIME, FLAGS, SHIP_INTERVAL};
use super::{FlagError, ServerFlags, is_given, text_in_force};

/// Values by the name of their flag.
pub type FlagValues = BTreeMap<String, String>;

/// The flags whose values a joining node gets from the cluster.
pub const SHARED_FLAGS: [&str; 7] = [
    "cluster.name",
    "cluster.partitions",
    "cluster.self-monitoring",
    "object-store",
    "storage.seal-interval",
    CERTIFICATE_LIFETIME,
    SHIP_INTERVAL,
];

/// A node needs up to ten seconds to notice a new certificate.
const LIFETIME_MIN: Duration = Duration::from_secs(30);
/// Some clients reject a certificate whose whole period is longer than 825 days.
const LIFETIME_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// Returns the flags of `pharos server` that the command line gives a value that is not empty.
pub fn given_values(matches: &ArgMatches) -> FlagValues {
    let given = FLAGS.iter().filter(|flag| is_given(matches, flag));
    let values = given.map(|flag| (flag.name.to_owned(), text_in_force(matches, flag)));
    values.filter(|(_, value)| !value.is_empty()).collect()
}

pub(super) fn certificate_lifetime(read: &FlagReader<'_>) -> Result<Duration, FlagError> {
    let lifetime = Some(read.duration(CERTIFICATE_LIFETIME)?).filter(|it| (LIFETIME_MIN..=LIFETIME_MAX).contains(it));
    lifetime.ok_or_else(|| read.error(CERTIFICATE_LIFETIME, "must be between 30s and 1y"))
}

impl ServerFlags {
    /// Returns the first web address, followed by the route prefix. `host` stands in for a wildcard.
    pub fn web_address(&self, host: &str) -> String {
        let first = self.listen_addresses.first().map_or("", String::as_str);
        let prefix = &self.web_route_prefix;
        match first.rsplit_once(':').filter(|_| !names_a_host(first)) {
            Some((_, port)) => format!("{host}:{port}{prefix}"),
            None => format!("{first}{prefix}"),
        }
    }

    /// Returns the host at which other nodes reach this one.
    pub fn advertised_host(&self) -> &str {
        let address = self.node.cluster.as_ref().map_or("", |cluster| cluster.advertise.as_str());
        address.rsplit_once(':').map_or(address, |(host, _)| host)
    }
}

#[cfg(test)]
mod tests {
    use super::super::command;
    use super::*;

    #[test]
    fn the_command_line_goes_before_the_defaults_and_its_token_is_not_shown() {
        let args = ["server", "--no-auth.required", "--web.listen-address=:1", "--web.route-prefix=p", "--join=s3cret"];
        let matches = command().try_get_matches_from(args).unwrap();
        let defaults = ["auth.required", "web.enable-admin-api"].map(|name| (name.to_owned(), "true".to_owned()));

        let flags = ServerFlags::with_defaults(&matches, &defaults.into()).unwrap();
        assert!(!flags.auth_required && flags.web_admin_api);
        assert_eq!(flags.web_address("a"), "a:1/p");
        assert!(!format!("{flags:?}").contains("s3cret"));
    }
}
