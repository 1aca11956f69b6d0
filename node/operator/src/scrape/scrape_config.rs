//! Makes the job of a `ScrapeConfig`.

use serde_json::Value;

use super::draft::{Draft, class};
use super::steps;
use super::tables::{NAMES, RELABELINGS, SPEC};
use crate::client::{CLIENT, TLS};
use crate::fields::Rule::*;
use crate::fields::{Fields, Rule, Translator, is_reference, items, take_list, text};
use crate::rejection::Rejection;

const SCRAPE_CONFIG: &Fields = &[
    ("honorLabels honorTimestamps trackTimestampsStaleness metricsPath params enableCompression scrapeTimeout", Plain),
    ("scrapeInterval", Interval),
    ("scheme", Lowercase),
    ("jobName", Handled),
    ("", Include(SPEC)),
    ("", Include(NAMES)),
    ("", Include(CLIENT)),
    ("", Include(RELABELINGS)),
    ("staticConfigs", Nested(&[("targets labels", Plain)])),
    ("dnsSDConfigs", Nested(&[REFRESH, ("names type port", Plain)])),
    ("httpSDConfigs", Nested(&[REFRESH, HTTP, ("url", Plain)])),
    ("kubernetesSDConfigs", Nested(KUBERNETES)),
    ("consulSDConfigs", Nested(CONSUL)),
    ("digitalOceanSDConfigs=digitalocean_sd_configs", Nested(&[REFRESH, HTTP, ("port", Plain)])),
    ("dockerSDConfigs", Nested(&[REFRESH, HTTP, FILTERS, ("host port hostNetworkingHost matchFirstNetwork", Plain)])),
    ("dockerSwarmSDConfigs=dockerswarm_sd_configs", Nested(&[REFRESH, HTTP, FILTERS, ROLE, ("host port", Plain)])),
    ("eurekaSDConfigs kumaSDConfigs", Nested(&[REFRESH, HTTP, ("server clientID fetchTimeout", Plain)])),
    ("hetznerSDConfigs", Nested(&[REFRESH, HTTP, ROLE, ("port labelSelector", Plain)])),
    ("ionosSDConfigs", Nested(&[REFRESH, HTTP, ("datacenterID port", Plain)])),
    ("linodeSDConfigs", Nested(&[REFRESH, HTTP, ("port region tagSeparator", Plain)])),
    ("nomadSDConfigs", Nested(&[REFRESH, HTTP, ("server allowStale namespace region tagSeparator", Plain)])),
    ("ovhcloudSDConfigs", Nested(OVHCLOUD)),
    ("puppetDBSDConfigs=puppetdb_sd_configs", Nested(&[REFRESH, HTTP, ("url query includeParameters port", Plain)])),
    ("scalewaySDConfigs", Nested(SCALEWAY)),
    // These read the node's files, or fall back to its environment or its cloud identity.
    ("fileSDConfigs", Privileged(&Nested(&[REFRESH, ("files", Plain)]))),
    ("azureSDConfigs", Privileged(&Nested(AZURE))),
    ("ec2SDConfigs lightSailSDConfigs=lightsail_sd_configs", Privileged(&Nested(AWS))),
    ("gceSDConfigs", Privileged(&Nested(&[REFRESH, ("project zone filter port tagSeparator", Plain)]))),
    ("openstackSDConfigs", Privileged(&Nested(OPENSTACK))),
];

const REFRESH: (&str, Rule) = ("refreshInterval", Interval);
const HTTP: (&str, Rule) = ("", Include(CLIENT));
const ROLE: (&str, Rule) = ("role", Lowercase);
const FILTERS: (&str, Rule) = ("filters", Nested(&[("name values", Plain)]));

const KUBERNETES: &Fields = &[
    HTTP,
    ROLE,
    ("apiServer", Plain),
    ("namespaces", Nested(&[("names ownNamespace", Plain)])),
    ("selectors", Nested(&[ROLE, ("label field", Plain)])),
    ("attachMetadata", When(has_pods, &Nested(&[("node", Plain)]))),
];
const CONSUL: &Fields = &[
    REFRESH,
    HTTP,
    ("server pathPrefix datacenter namespace partition services tags tagSeparator nodeMeta", Plain),
    ("filter healthFilter allowStale", Plain),
    ("scheme", Lowercase),
    ("tokenRef=token", Secret),
];
const OVHCLOUD: &Fields = &[
    REFRESH,
    ("applicationKey endpoint", Plain),
    ("applicationSecret consumerKey", Secret),
    ("service", Mapped(|name| text(name).unwrap_or_default().replace("Server", "_server").to_lowercase().into())),
];
const SCALEWAY: &Fields = &[
    REFRESH,
    HTTP,
    ROLE,
    ("accessKey projectID apiURL zone nameFilter tagsFilter port", Plain),
    ("secretKey", Secret),
];
const AZURE: &Fields = &[
    REFRESH,
    HTTP,
    ("environment authenticationMethod subscriptionID tenantID clientID resourceGroup port", Plain),
    ("clientSecret", Secret),
];
const AWS: &Fields = &[
    REFRESH,
    HTTP,
    FILTERS,
    ("region endpoint roleARN port", Plain),
    ("accessKey secretKey", When(|sd| is_reference(&sd["accessKey"]) && is_reference(&sd["secretKey"]), &Secret)),
];
const OPENSTACK: &Fields = &[
    REFRESH,
    ("role availability", Lowercase),
    ("region identityEndpoint username userid domainName domainID projectName projectID allTenants port", Plain),
    ("applicationCredentialName applicationCredentialId", Plain),
    ("password applicationCredentialSecret", Secret),
    ("tlsConfig", Nested(TLS)),
];

fn has_pods(discovery: &Value) -> bool {
    let role = text(&discovery["role"]).unwrap_or_default();
    ["pod", "endpoints", "endpointslice"].iter().any(|known| role.eq_ignore_ascii_case(known))
}

pub(super) fn draft(translator: &mut Translator<'_>, spec: &Value) -> Result<Draft, Rejection> {
    let class = class(translator.policy, spec)?;
    let mut keys = translator.convert("spec", spec, SCRAPE_CONFIG)?;
    // The schema requires `authorization` even with `oauth2`, which then replaces it.
    let ionos = keys.get_mut("ionos_sd_configs").and_then(Value::as_array_mut).into_iter().flatten();
    for sd in ionos.filter_map(Value::as_object_mut).filter(|sd| sd.contains_key("oauth2")) {
        sd.remove("authorization");
    }
    let name = text(&spec["jobName"]).map(|name| steps::set("job", name));
    let own = name.into_iter().chain(take_list(&mut keys, "relabel_configs")).collect();
    keys.insert("relabel_configs".to_owned(), own);
    let mechanisms =
        keys.iter().filter(|(key, _)| key.ends_with("_sd_configs")).flat_map(|(_, list)| items(list)).count();
    let mut draft = Draft::new("spec".to_owned(), translator.id.path(), keys);
    draft.filter.mechanisms = mechanisms;
    draft.finish(translator, class, vec![steps::first()])
}
