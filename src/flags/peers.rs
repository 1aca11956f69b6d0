//! `--cluster.peer` of the Alertmanager as the flags of a cluster here.
//!
//! There each node is given whichever others it may ask. Here those that begin a cluster have one list, so it is made of what all of them
//! are given: the peers and the node itself, sorted. A node whose list names one that is in a cluster joins it.

use super::cluster::OF_MEMBERS;

/// What a node knows of its own address.
#[derive(Clone, Copy, Debug)]
pub struct OwnAddress<'a> {
    /// `--cluster.listen-address`.
    pub listen: &'a str,
    pub advertise: &'a str,
    pub host_name: &'a str,
}

impl OwnAddress<'_> {
    /// Where others reach it: as it says, as the list calls it, where it listens, or by the machine's name.
    fn address(&self, peers: &[&str]) -> String {
        let (host, port) = self.listen.rsplit_once(':').unwrap_or((self.listen, ""));
        let is_own = |peer: &&&str| {
            let named = peer.strip_prefix(self.host_name).and_then(|rest| rest.strip_suffix(port)?.strip_suffix(':'));
            !self.host_name.is_empty() && named.is_some_and(|domain| domain.is_empty() || domain.starts_with('.'))
        };
        match (self.advertise, peers.iter().find(is_own), host) {
            ("", Some(peer), _) => (*peer).to_owned(),
            ("", None, "" | "0.0.0.0" | "[::]") => format!("{}:{port}", self.host_name),
            ("", None, _) => self.listen.to_owned(),
            (advertise, ..) => advertise.to_owned(),
        }
    }
}

/// The texts of the cluster's flags. Without peers a node is alone, unless it was told where to listen for them.
pub fn cluster(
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
        ("cluster.name", name.to_owned()),
        ("cluster.initial-nodes", peers.join(",")),
        ("cluster.advertise-address", address.clone()),
        // As there: whoever sets up a cluster without certificates has said so by that.
        ("cluster.allow-plaintext", (!has_tls).to_string()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The own address and the list.
    fn check(own: (&str, &str, &str), peers: &str) -> (String, String) {
        let own = OwnAddress { listen: own.0, advertise: own.1, host_name: own.2 };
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
        // As Kubernetes names the pods of a set.
        let pods = "am-0.am.monitoring:9094,am-1.am.monitoring:9094";
        assert_eq!(check(("[10.0.0.7]:9094", "", "am-1"), pods), ("am-1.am.monitoring:9094".into(), pods.into()));
        assert_eq!(check(("[10.0.0.7]:9094", "", "am"), "am-1:9094").0, "[10.0.0.7]:9094");
        assert_eq!(check((":1", "x:2", "a"), "a:1"), ("x:2".into(), "a:1,x:2".into()));
    }

    #[test]
    fn a_node_without_peers_is_alone_unless_it_is_told_to_listen() {
        let own = OwnAddress { listen: "0.0.0.0:9094", advertise: "", host_name: "a" };
        let is_alone = |own: &OwnAddress<'_>, peers, listens| {
            cluster(own, peers, listens, "", false).contains(&("cluster.listen-address", String::new()))
        };
        assert!(is_alone(&own, "", false) && !is_alone(&own, "", true) && !is_alone(&own, "b:1", false));
        assert!(is_alone(&OwnAddress { listen: "", ..own }, "b:1", true));
    }
}
