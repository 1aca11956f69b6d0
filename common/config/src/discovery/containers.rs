//! Discovery sections for Kubernetes, Docker and Docker Swarm.

use std::path::Path;
use std::sync::LazyLock;

use pharos_model::labels::quote;
use regex::Regex;

use super::{check_interval, checks_with_http};
use crate::block::{Validate, block};
use crate::error::{Invalid, refuse};
use crate::http::HttpClientConfig;
use crate::scalar::{AnyUrl, PromDuration, check_url, join_dir, names};

names! {
    /// The kind of Kubernetes object that becomes a target, or that a selector applies to.
    pub enum KubernetesRole {
        Node = "node",
        Pod = "pod",
        Service = "service",
        Endpoints = "endpoints",
        EndpointSlice = "endpointslice",
        Ingress = "ingress",
    }
    bad = |text: &str| format!("unknown Kubernetes SD role {}", quote(text));
}

block! {
    /// Discovery of objects in a Kubernetes cluster.
    pub struct KubernetesSdConfig {
        keys {
            api_server: Option<AnyUrl>,
            role [always]: Option<KubernetesRole>,
            kubeconfig_file [always]: String,
        }
        inline { http: HttpClientConfig, }
        keys {
            namespaces: Namespaces,
            selectors: Vec<Selector>,
            attach_metadata: AttachMetadata,
        }
    }
}

block! {
    /// The namespaces to watch. Empty means all.
    pub struct Namespaces {
        keys {
            own_namespace [always]: bool,
            names [always]: Vec<String>,
        }
    }
}

block! {
    /// A selector that restricts which objects of one kind are requested.
    pub struct Selector {
        keys {
            role: Option<KubernetesRole>,
            label: String,
            field: String,
        }
    }
}

block! {
    /// The related objects whose labels are attached to targets.
    pub struct AttachMetadata {
        keys {
            node [always]: bool,
            namespace [always]: bool,
            deployment [always]: bool,
            job [always]: bool,
            cronjob [always]: bool,
        }
    }
}

impl Validate for Namespaces {}
impl Validate for AttachMetadata {}
impl Validate for Selector {
    const EMPTY: &'static str = "";
}

impl KubernetesRole {
    fn selectors(self) -> &'static [Self] {
        match self {
            Self::Pod => &[Self::Pod, Self::Node],
            Self::Service => &[Self::Service],
            Self::EndpointSlice => &[Self::Pod, Self::Service, Self::EndpointSlice],
            Self::Endpoints => &[Self::Pod, Self::Service, Self::Endpoints],
            Self::Node => &[Self::Node],
            Self::Ingress => &[Self::Ingress],
        }
    }
}

impl Validate for KubernetesSdConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        let text = "role missing (one of: pod, service, endpoints, endpointslice, node, ingress)";
        let role = self.role.ok_or_else(|| Invalid::new(text))?;
        self.http.check()?;
        let has_server = self.api_server.is_some();
        let has_file = !self.kubeconfig_file.is_empty();
        let own_http = self.http != HttpClientConfig::default();
        let own_namespace = self.namespaces.own_namespace;
        refuse(has_server && has_file, "cannot use 'kubeconfig_file' and 'api_server' simultaneously")?;
        let text = "cannot use a custom HTTP client configuration together with 'kubeconfig_file'";
        refuse(has_file && own_http, text)?;
        let text = "to use custom HTTP client configuration please provide the 'api_server' URL explicitly";
        refuse(!has_server && own_http, text)?;
        let text = "cannot use 'api_server' and 'namespaces.own_namespace' simultaneously";
        refuse(has_server && own_namespace, text)?;
        let text = "cannot use 'kubeconfig_file' and 'namespaces.own_namespace' simultaneously";
        refuse(has_file && own_namespace, text)?;
        check_selectors(role, &self.selectors)
    }

    fn set_directory(&mut self, dir: &Path) {
        self.http.set_directory(dir);
        join_dir(dir, &mut self.kubeconfig_file);
    }
}

fn check_selectors(role: KubernetesRole, selectors: &[Selector]) -> Result<(), Invalid> {
    let allowed = role.selectors();
    for (i, selector) in selectors.iter().enumerate() {
        let name = selector.role.map_or("", KubernetesRole::as_str);
        let is_known = selectors[..i].iter().any(|other| other.role == selector.role);
        refuse(is_known, format!("duplicated selector role: {name}"))?;
        if !selector.role.is_some_and(|of| allowed.contains(&of)) {
            let allowed: Vec<_> = allowed.iter().map(|role| role.as_str()).collect();
            return Err(Invalid::new(format!("{role} role supports only {} selectors", allowed.join(", "))));
        }
        check_field_selector(&selector.field)?;
        refuse(!is_label_selector(&selector.label), format!("invalid label selector: '{}'", selector.label))?;
    }
    Ok(())
}

/// Checks the syntax of a field selector such as `metadata.name=a,status.phase!=Running`.
fn check_field_selector(selector: &str) -> Result<(), Invalid> {
    static TERMS: LazyLock<Regex> = LazyLock::new(|| {
        let term = r"(?:(?:[^=\\,]|\\.)*(?:==|=)(?:[^\\,=]|\\[\\,=])*)?";
        Regex::new(&format!("^(?s:{term}(?:,{term})*)$")).expect("the pattern compiles")
    });
    if TERMS.is_match(selector) {
        return Ok(());
    }
    let odd = selector.split(',').find(|term| !term.is_empty() && !term.contains('=')).unwrap_or(selector);
    Err(Invalid::new(format!("invalid selector: '{selector}'; can't understand '{odd}'")))
}

/// Returns whether a string is a valid label selector, such as `app in (a, b),!canary,tier=web`.
fn is_label_selector(selector: &str) -> bool {
    static REQUIREMENTS: LazyLock<Regex> = LazyLock::new(|| {
        let name = "(?:[A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]";
        let domain = "[a-z0-9](?:[-a-z0-9]*[a-z0-9])?";
        let key = format!(r"(?:{domain}(?:\.{domain})*/)?{name}");
        let value = format!("(?:{name})?");
        let set = format!(r"\(\s*{value}(?:\s*,\s*{value})*\s*\)");
        let tail = format!(r"\s*(?:==?|!=)\s*{value}|\s*[<>]\s*[0-9]+|\s+(?:in|notin)\s*{set}");
        let requirement = format!(r"(?:!\s*{key}|{key}(?:{tail})?)");
        Regex::new(&format!(r"^\s*(?:{requirement}(?:\s*,\s*{requirement})*)?\s*$")).expect("the pattern compiles")
    });
    REQUIREMENTS.is_match(selector)
}

block! {
    /// A Docker filter. An object must match one of the values.
    pub struct Filter {
        keys {
            name [always]: String,
            values [always]: Vec<String>,
        }
    }
}

block! {
    /// Discovery of the Docker containers on one host.
    pub struct DockerSdConfig {
        keys {}
        inline { http: HttpClientConfig, }
        keys {
            host [always]: String,
            port [always]: i64 = 80,
            filters [always]: Vec<Filter>,
            host_networking_host [always]: String = "localhost".into(),
            refresh_interval [always]: PromDuration = PromDuration::from_secs(60),
            match_first_network [always]: bool = true,
        }
    }
}

block! {
    /// Discovery of objects in a Docker Swarm.
    pub struct DockerSwarmSdConfig {
        keys {}
        inline { http: HttpClientConfig, }
        keys {
            host [always]: String,
            role [always]: String,
            port [always]: i64 = 80,
            filters [always]: Vec<Filter>,
            refresh_interval [always]: PromDuration = PromDuration::from_secs(60),
        }
    }
}

impl Validate for Filter {
    const EMPTY: &'static str = "";
}

fn check_host(host: &str) -> Result<(), Invalid> {
    refuse(host.is_empty(), "host missing")?;
    check_url(host).map_err(|problem| Invalid::new(format!("parse host: {problem}")))
}

checks_with_http! {
    DockerSdConfig |sd| {
        check_host(&sd.host)?;
        check_interval(sd.refresh_interval)?;
    }
    DockerSwarmSdConfig |sd| {
        check_host(&sd.host)?;
        refuse(sd.role.is_empty(), "role missing (one of: tasks, services, nodes)")?;
        let is_known = matches!(sd.role.as_str(), "services" | "nodes" | "tasks");
        refuse(!is_known, format!("invalid role {}, expected tasks, services, or nodes", sd.role))?;
        check_interval(sd.refresh_interval)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selectors_are_those_of_kubernetes() {
        for (selector, holds) in [
            ("", true),
            ("a", true),
            ("!a, b", true),
            ("example.org/a=b,c!=,d==e", true),
            ("app in (a, ,b) , tier notin(x)", true),
            ("n > 5", true),
            ("a b", false),
            ("a=b=c", false),
            ("a in x", false),
            ("-a", false),
            ("a,", false),
        ] {
            assert_eq!(is_label_selector(selector), holds, "{selector}");
        }
        for (selector, holds) in [
            ("", true),
            ("a=b,c!=d,,e==f", true),
            (r"a=b\,c", true),
            ("a=b=c", false),
            ("a=b,c", false),
            (r"a=\x", false),
        ] {
            assert_eq!(check_field_selector(selector).is_ok(), holds, "{selector}");
        }
    }
}
