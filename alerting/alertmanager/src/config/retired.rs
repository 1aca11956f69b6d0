//! Finds the receivers whose providers have announced the end of the service that they call.

use super::Config;
use super::receiver::Integration;

const OPSGENIE: &str = "Atlassian ends the API of Opsgenie on 5 April 2027; set the api_url of Jira Service Management";
const MSTEAMS: &str = "Microsoft is retiring the connectors that msteams_configs posts to; use msteamsv2_configs";

impl Config {
    /// Returns a warning for each receiver that relies on such a service.
    pub fn retired_services(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for receiver in &self.receivers {
            let notices = receiver.integrations.iter().filter_map(retirement_of);
            warnings.extend(notices.map(|notice| format!("receiver {:?}: {notice}", receiver.name)));
        }
        warnings.dedup();
        warnings
    }
}

fn retirement_of(integration: &Integration) -> Option<&'static str> {
    match integration {
        Integration::Opsgenie(opsgenie) => {
            let host = opsgenie.api_url.as_ref()?.as_str().split('/').nth(2)?;
            host.ends_with(".opsgenie.com").then_some(OPSGENIE)
        }
        Integration::Msteams(_) => Some(MSTEAMS),
        _ => None,
    }
}
