//! Translates the Alertmanager's `--cluster.peer` into the cluster flags of Pharos.
//!
//! Each node may be given any set of peers ([`pharos_cluster::bootstrap::merging`]). The list is built from the peers
//! plus the node itself, sorted, because nodes of older releases bootstrap only if all lists are equal.

use std::net::{IpAddr, Ipv4Addr, SocketAddrV4, UdpSocket};

use super::cluster::OF_MEMBERS;

/// The information that a node has about its own address.
#[derive(Clone, Copy, Debug)]
pub(super) struct OwnAddress<'a> {
    /// `--cluster.listen-address`.
    pub listen: &'a str,
    pub advertise: &'a str,
    pub host_name: &'a str,
    /// The result of [`ip_towards`], or `None` if a certificate has to match the host name.
    pub ip: Option<IpAddr>,
}

impl OwnAddress<'_> {
    /// Returns the address at which peers reach this node. In order of preference, this is the advertised address, the
    /// peer entry that matches the host name, the listen address, the IP address, or the host name.
    fn address(&self, peers: &[&str]) -> String {
        let (host, port) = self.listen.rsplit_once(':').unwrap_or((self.listen, ""));
        let is_own = |peer: &&&str| {
            let named = peer.strip_prefix(self.host_name).and_then(|rest| rest.strip_suffix(port)?.strip_suffix(':'));
            !self.host_name.is_empty() && named.is_some_and(|domain| domain.is_empty() || domain.starts_with('.'))
        };
        // The Alertmanager ignores an advertised address without a host, including its port.
        let advertise = if self.advertise.starts_with(':') { "" } else { self.advertise };
        match (advertise, peers.iter().find(is_own), host) {
            ("", Some(peer), _) => (*peer).to_owned(),
            ("", None, "" | "0.0.0.0" | "[::]") => match self.ip {
                Some(ip) => format!("{ip}:{port}"),
                None => format!("{}:{port}", self.host_name),
            },
            ("", None, _) => self.listen.to_owned(),
            (advertise, ..) => advertise.to_owned(),
        }
    }
}

/// Returns this machine's address on the route to the first peer that is listed by a remote IPv4 address. Machines that
/// list each other that way often cannot resolve each other's host names.
pub(super) fn ip_towards(peers: &str) -> Option<IpAddr> {
    let peer =
        peers.split(',').filter_map(|peer| peer.parse::<SocketAddrV4>().ok()).find(|peer| !peer.ip().is_loopback())?;
    // Connecting a UDP socket selects the route, and sends nothing.
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect(peer).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Removes the brackets around a host that is not an IPv6 address. Go accepts them around any host, and the Prometheus
/// Operator listens on `[$(POD_IP)]:9094`.
pub(super) fn without_needless_brackets(address: &str) -> String {
    match address.strip_prefix('[').and_then(|rest| rest.split_once("]:")) {
        Some((host, port)) if !host.contains(':') => format!("{host}:{port}"),
        _ => address.to_owned(),
    }
}

/// Returns the values of the cluster flags. A node without peers is standalone, unless its listen address was set
/// explicitly.
pub(super) fn cluster(
    own: &OwnAddress<'_>,
    peers: &str,
    listens: bool,
    name: &str,
    has_tls: bool,
) -> Vec<(&'static str, String)> {
    let mut peers: Vec<&str> = peers.split(',').filter(|peer| !peer.is_empty()).collect();
    if own.listen.is_empty() || (peers.is_empty() && !listens) {
        let cleared = OF_MEMBERS.iter().chain(&["cluster.listen-address"]);
        return cleared.map(|flag| (*flag, String::new())).collect();
    }

    let address = own.address(&peers);
    peers.push(&address);
    peers.sort_unstable();
    peers.dedup();

    vec![
        // The Alertmanager's default label is empty.
        ("cluster.name", if name.is_empty() { "alertmanager" } else { name }.to_owned()),
        ("cluster.initial-nodes", peers.join(",")),
        ("cluster.advertise-address", address.clone()),
        // As in the Alertmanager, a cluster that is set up without certificates opts in to plaintext.
        ("cluster.allow-plaintext", (!has_tls).to_string()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the advertised address and the list of initial nodes.
    fn check(own: (&str, &str, &str), peers: &str) -> (String, String) {
        let own = OwnAddress { listen: own.0, advertise: own.1, host_name: own.2, ip: None };
        let texts = cluster(&own, peers, true, "alertmanager", false);
        let text = |name| texts.iter().find(|(flag, _)| *flag == name).unwrap().1.clone();
        (text("cluster.advertise-address"), text("cluster.initial-nodes"))
    }

    #[test]
    fn all_nodes_come_to_the_same_list() {
        let both = "a:9094,b:9094";
        for (own, peers) in [("a", "b:9094"), ("b", "a:9094"), ("a", "b:9094,a:9094")] {
            let found = check(("0.0.0.0:9094", "", own), peers);
            assert_eq!(found, (format!("{own}:9094"), both.to_owned()));
        }
        // These are the names that Kubernetes gives to the pods of a StatefulSet.
        let pods = "am-0.am.monitoring:9094,am-1.am.monitoring:9094";
        assert_eq!(check(("[10.0.0.7]:9094", "", "am-1"), pods), ("am-1.am.monitoring:9094".into(), pods.into()));
        assert_eq!(check(("[10.0.0.7]:9094", "", "am"), "am-1:9094").0, "[10.0.0.7]:9094");
        assert_eq!(check((":1", "x:2", "a"), "a:1"), ("x:2".into(), "a:1,x:2".into()));
    }

    #[test]
    fn an_advertised_address_without_a_host_is_ignored() {
        assert_eq!(check(("10.0.0.7:9094", ":8001", "a"), "b:9094").0, "10.0.0.7:9094");
        assert_eq!(check((":9094", ":9094", "a"), "b:9094").0, "a:9094");
    }

    #[test]
    fn a_node_whose_peers_are_listed_by_ip_address_advertises_its_own() {
        let own = OwnAddress { listen: ":9094", advertise: "", host_name: "a", ip: Some(IpAddr::from([10, 0, 0, 1])) };
        assert_eq!(own.address(&["10.0.0.2:9094"]), "10.0.0.1:9094");
        assert_eq!(own.address(&["10.0.0.2:9094", "a:9094"]), "a:9094");
        assert_eq!(OwnAddress { listen: "10.0.1.1:9094", ..own }.address(&["10.0.0.2:9094"]), "10.0.1.1:9094");
        assert_eq!(ip_towards("b:9094,127.0.0.1:9095"), None);
    }

    #[test]
    fn a_node_without_peers_is_standalone_unless_it_has_a_listen_flag() {
        let own = OwnAddress { listen: "0.0.0.0:9094", advertise: "", host_name: "a", ip: None };
        let is_alone = |own: &OwnAddress<'_>, peers, listens| {
            cluster(own, peers, listens, "", false).contains(&("cluster.listen-address", String::new()))
        };
        assert!(is_alone(&own, "", false) && !is_alone(&own, "", true) && !is_alone(&own, "b:1", false));
        assert!(is_alone(&OwnAddress { listen: "", ..own }, "b:1", true));
    }
}
