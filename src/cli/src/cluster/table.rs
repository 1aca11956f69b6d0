//! Formats the cluster status as text that fits 80 columns: problems, nodes, partitions and changes in progress.

use comfy_table::{CellAlignment, Table, presets};
use pharos_cluster::agreed_clock::CLOCK_DIFFERENCE_MAX_MS;
use pharos_cluster::meta::MemberState;
use pharos_cluster::status::{
    ClusterStatus, DrainStatus, MoveStatus, NodeName, NodeStatus, PartitionState, PartitionStatus, ReplicaStatus,
};
use pharos_model::duration;
use pharos_node::config::{Difference, Origin};

use super::wait_state::count;
use super::{cells, eras};

const NODE_COLUMNS: [&str; 9] = ["node", "state", "zone", "address", "heard", "leads", "holds", "coming", "alive"];
const GOSSIP_COLUMNS: [&str; 7] = ["node", "gossip", "alive", "cpu", "samples/s", "series", "version"];
const PARTITION_COLUMNS: [&str; 4] = ["part", "state", "leader", "replicas (entries they lack)"];

/// Maximum number of partitions that are listed because of a problem or a move. More would crowd out the rest of the
/// output.
const REMARKABLE_MAX: usize = 10;

/// Formats the whole status. Lists every partition if `all_partitions` is set, and otherwise only those with a problem
/// or a move.
pub(super) fn show(status: &ClusterStatus, differences: &[Difference], all_partitions: bool) -> String {
    let mut parts = vec![headline(status), summary(status)];
    let problems = status.problems();
    parts.extend((!problems.is_empty()).then(|| problems.join("\n")));
    let repairs: Vec<&str> = status.repairs.iter().map(|repair| repair.message.as_str()).collect();
    parts.extend((!repairs.is_empty()).then(|| repairs.join("\n")));
    parts.extend(lost_quorum_advice(status).map(str::to_owned));
    parts.extend(dry_run_line(status));
    parts.extend(status.old_history.clone());
    parts.extend(eras::status_lines(status));

    parts.push(nodes(status));
    parts.extend(cells::status_lines(status));
    parts.extend(gossip(status));

    let differences: Vec<String> = differences.iter().map(|one| difference_line(status, one)).collect();
    parts.extend((!differences.is_empty()).then(|| format!("configuration differs:\n{}", differences.join("\n"))));

    let mut shown: Vec<&PartitionStatus> =
        status.partitions.iter().filter(|partition| all_partitions || is_remarkable(partition)).collect();
    let mut more = String::new();
    if !all_partitions && shown.len() > REMARKABLE_MAX {
        shown.sort_by_key(|partition| (urgency(partition.state), partition.partition));
        more = format!("\n(and {} more: --partitions shows all)", shown.len() - REMARKABLE_MAX);
        shown.truncate(REMARKABLE_MAX);
    }
    if !shown.is_empty() {
        parts.push(format!("{}{more}", partitions(status, &shown)));
    }

    let wrong_clocks: Vec<String> = status.nodes.iter().filter_map(|node| wrong_clock(status, node)).collect();
    parts.extend((!wrong_clocks.is_empty()).then(|| wrong_clocks.join("\n")));
    let drains: Vec<String> = status.drains.iter().map(|drain| drain_line(status, drain)).collect();
    parts.extend((!drains.is_empty()).then(|| drains.join("\n")));

    parts.join("\n\n")
}

/// A dry run is deliberate, so it is not among the problems.
fn dry_run_line(status: &ClusterStatus) -> Option<String> {
    let nodes = status.nodes.iter().filter(|node| node.health.alerts_dry_run);
    let names: Vec<&str> = nodes.map(|node| short(status, &node.id)).collect();
    (!names.is_empty()).then(|| format!("With --alerts.dry-run, these nodes send no alerts: {}", names.join(", ")))
}

/// Returns a sort key that puts the worst state first.
fn urgency(state: PartitionState) -> u8 {
    match state {
        PartitionState::Lost => 0,
        PartitionState::NoLeader => 1,
        PartitionState::Degraded => 2,
        PartitionState::Ok => 3,
    }
}

fn is_remarkable(partition: &PartitionStatus) -> bool {
    partition.state != PartitionState::Ok || partition.moving.is_some()
}

fn short<'a>(status: &'a ClusterStatus, node: &'a NodeName) -> &'a str {
    node.short(status.nodes.iter().map(|node| &node.id))
}

fn headline(status: &ClusterStatus) -> String {
    let Some(cluster) = &status.cluster else { return "no cluster yet".to_owned() };
    let name = if cluster.name.is_empty() { "cluster" } else { &cluster.name };
    let voters: Vec<&str> = status.metadata.voters.iter().map(|voter| short(status, voter)).collect();
    let metadata = match &status.metadata.leader {
        Some(leader) => format!("metadata led by {}, voters {}", short(status, leader), voters.join(" ")),
        None => "metadata without a leader: nothing can be changed".to_owned(),
    };
    format!("{name} {}, revision {}\n{metadata}", cluster.id, status.revision)
}

/// Summarizes the health of the cluster.
fn summary(status: &ClusterStatus) -> String {
    let in_state = |state| status.partitions.iter().filter(|partition| partition.state == state).count();
    let silent = status.nodes.iter().filter(|node| !node.alive).count();
    let moving = status.partitions.iter().filter(|partition| partition.moving.is_some()).count();
    let partitions = status.partitions.len();
    let nodes = status.nodes.len();
    let left = status.left;

    if status.problems().is_empty() {
        return format!("all well: {} on {}, at rest", count(partitions, "partition"), count(nodes, "node"));
    }

    let states: Vec<String> = [
        (PartitionState::Ok, "ok"),
        (PartitionState::Degraded, "degraded"),
        (PartitionState::NoLeader, "without a leader"),
        (PartitionState::Lost, "lost"),
    ]
    .into_iter()
    .map(|(state, word)| (in_state(state), word))
    .filter(|(many, _)| *many > 0)
    .map(|(many, word)| format!("{many} {word}"))
    .collect();
    let silent = if silent == 0 { String::new() } else { format!(", {silent} silent") };

    format!(
        "{}: {}\n{}{silent}\n{moving} moving; {} and {} not yet where they should be",
        count(partitions, "partition"),
        states.join(", "),
        count(nodes, "node"),
        count(left.replicas, "replica"),
        count(left.leaders, "leader"),
    )
}

/// Names the command that helps if a quorum is lost for good.
fn lost_quorum_advice(status: &ClusterStatus) -> Option<&'static str> {
    let has = |state| status.partitions.iter().any(|partition| partition.state == state);
    let has_silent_node = status.nodes.iter().any(|node| !node.alive);
    if status.metadata.leader.is_none() && has_silent_node {
        Some(
            "Start the nodes that are silent. If their disks are lost, stop all nodes and\n\
             run `pharos cluster recover` on one of them.",
        )
    } else if has(PartitionState::Lost) {
        Some("Restart the lost partitions with `pharos cluster restart-partitions`.")
    } else if has(PartitionState::NoLeader) && has_silent_node {
        Some(
            "Start the nodes that are silent. If their disks are lost, run `pharos cluster\n\
             remove --force` for each, and then `pharos cluster restart-partitions`.",
        )
    } else {
        None
    }
}

/// Returns a warning if the node's clock is so far off that the node uses the time of the other nodes.
fn wrong_clock(status: &ClusterStatus, node: &NodeStatus) -> Option<String> {
    let ahead_ms = node.clock_ahead_ms.filter(|ahead_ms| ahead_ms.abs() > CLOCK_DIFFERENCE_MAX_MS)?;
    let by = duration::format_ms(ahead_ms.abs() / 1000 * 1000);
    let side = if ahead_ms > 0 { "ahead" } else { "behind" };
    Some(format!("{}: its clock is {by} {side}, it goes by the others", short(status, &node.id)))
}

fn nodes(status: &ClusterStatus) -> String {
    let mut table = plain(&NODE_COLUMNS);
    for node in &status.nodes {
        let state = match node.state {
            MemberState::Draining => "draining",
            MemberState::Query => "query",
            MemberState::Active | MemberState::Removed => "active",
        };
        let address = [&node.http, &node.peer].into_iter().find(|address| !address.is_empty());
        table.add_row([
            short(status, &node.id).to_owned(),
            state.to_owned(),
            or_dash(&node.zone),
            address.map_or_else(|| "-".to_owned(), Clone::clone),
            last_contact(node),
            node.leaders.to_string(),
            node.replicas.to_string(),
            node.coming.to_string(),
            if node.alive { "yes" } else { "NO" }.to_owned(),
        ]);
    }

    for column in 5..8 {
        right(&mut table, column);
    }

    let removed = match status.nodes_removed {
        0 => String::new(),
        removed => format!("\n({} removed)", count(removed, "node")),
    };
    format!("{}{removed}", text(&table))
}

/// Formats the gossip state as the queried node sees it. Returns `None` if the nodes do not gossip.
fn gossip(status: &ClusterStatus) -> Option<String> {
    let mut table = plain(&GOSSIP_COLUMNS);
    let mut refused = String::new();
    for node in &status.nodes {
        let gossip = node.gossip.as_ref()?;
        let load = gossip.load.unwrap_or_default();
        table.add_row([
            short(status, &node.id).to_owned(),
            ago(gossip.heard_ms),
            if gossip.alive { "yes" } else { "NO" }.to_owned(),
            format!("{:.2}", load.cpu),
            format!("{:.0}", load.samples),
            load.series.to_string(),
            or_dash(gossip.version.as_deref().unwrap_or_default()),
        ]);
        if let Some(reason) = &gossip.refused {
            refused.push_str(&format!("\n  {}: {reason}", short(status, &node.id)));
        }
    }

    for column in 3..6 {
        right(&mut table, column);
    }
    Some(format!("{}{refused}", text(&table)))
}

fn last_contact(node: &NodeStatus) -> String {
    ago(node.silence_ms)
}

fn ago(ms: Option<u64>) -> String {
    match ms {
        None => "never".to_owned(),
        Some(ms) if ms < 1000 => "now".to_owned(),
        Some(ms) if ms < 120_000 => format!("{}s ago", ms / 1000),
        Some(ms) if ms < 7_200_000 => format!("{}m ago", ms / 60_000),
        Some(ms) => format!("{}h ago", ms / 3_600_000),
    }
}

fn partitions(status: &ClusterStatus, shown: &[&PartitionStatus]) -> String {
    let mut table = plain(&PARTITION_COLUMNS);
    for partition in shown {
        let state = match partition.state {
            PartitionState::Ok => "ok",
            PartitionState::Degraded => "degraded",
            PartitionState::NoLeader => "NO LEADER",
            PartitionState::Lost => "LOST",
        };
        let leader = partition.leader.as_ref().map_or("-", |leader| short(status, leader));
        let mut replicas: Vec<String> = partition.replicas.iter().map(|replica| on(status, replica)).collect();
        replicas.extend(partition.moving.iter().map(|moving| change(status, moving)));
        table.add_row([partition.partition.to_string(), state.to_owned(), leader.to_owned(), replicas.join(" ")]);
    }
    right(&mut table, 0);
    text(&table)
}

/// Formats a replica as `a1b2c3d4`, as `a1b2c3d4(40)` if it lags by 40 entries, or as `a1b2c3d4(?)` if its lag is
/// unknown.
fn on(status: &ClusterStatus, replica: &ReplicaStatus) -> String {
    let node = short(status, &replica.node);
    match replica.lag {
        Some(0) => node.to_owned(),
        Some(lag) => format!("{node}({lag})"),
        None => format!("{node}(?)"),
    }
}

/// Formats a move, for example `+a1b2c3d4(1200) -99aabbcc`.
fn change(status: &ClusterStatus, moving: &MoveStatus) -> String {
    let add = moving.add.iter().map(|add| format!("+{}", on(status, add)));
    let remove = moving.remove.iter().map(|node| format!("-{}", short(status, node)));
    add.chain(remove).collect::<Vec<_>>().join(" ")
}

fn drain_line(status: &ClusterStatus, drain: &DrainStatus) -> String {
    let node = short(status, &drain.node);
    if drain.done {
        return format!("drain of {node}: nothing is left, it can be stopped and removed");
    }
    format!(
        "drain of {node}: {} and {} left, {} moving{}",
        count(drain.leaders_left, "leader"),
        count(drain.replicas_left, "replica"),
        drain.moving,
        if drain.votes_in_metadata { ", votes on metadata" } else { "" }
    )
}

fn difference_line(status: &ClusterStatus, Difference { config, nodes }: &Difference) -> String {
    let from = match config.origin {
        Origin::File => "own file".to_owned(),
        Origin::Document { version } => format!("document version {version}"),
    };
    let failed = if config.applied { "" } else { ", NEWER VERSION REJECTED (see its log)" };
    let nodes: Vec<&str> = nodes.iter().map(|node| short(status, node)).collect();
    format!("  {from} {}{failed}: {}", config.hash, nodes.join(" "))
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-".to_owned() } else { text.to_owned() }
}

/// Creates a borderless table with one space between columns.
fn plain(columns: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(columns.iter().copied());
    table.column_iter_mut().for_each(|column| {
        column.set_padding((0, 1));
    });
    table
}

fn right(table: &mut Table, column: usize) {
    if let Some(column) = table.column_mut(column) {
        column.set_cell_alignment(CellAlignment::Right);
    }
}

fn text(table: &Table) -> String {
    table.lines().map(|line| line.trim_end().to_owned()).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use pharos_cluster::controller::Imbalance;
    use pharos_cluster::status::GossipStatus;
    use pharos_gossip::Load;
    use pharos_model::NodeId;
    use pharos_node::config::ConfigReport;

    use super::super::wait_state::tests::status;
    use super::*;

    #[test]
    fn a_healthy_cluster_is_reported_as_healthy() {
        let text = show(&status(), &[], false);
        assert!(text.contains("all well: 2 partitions on 3 nodes, at rest"), "{text}");
        assert!(!text.contains("part "), "no partition is remarkable: {text}");
        assert!(show(&status(), &[], true).lines().any(|line| line.trim_start().starts_with("1 ok")), "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    }

    #[test]
    fn gossip_has_a_line_for_each_node() {
        let mut status = status();
        assert!(!show(&status, &[], false).contains("gossip"), "none gossips");
        let load = Load { cpu: 0.1234, samples: 1200.4, series: 98_765, leads: 8, ..Load::default() };
        for node in &mut status.nodes {
            let heard = GossipStatus { alive: true, heard_ms: Some(400), load: Some(load), ..GossipStatus::default() };
            node.gossip = Some(heard);
        }
        let refused = "it gossips with another secret".to_owned();
        status.nodes[1].gossip = Some(GossipStatus { refused: Some(refused), ..GossipStatus::default() });
        let text = show(&status, &[], false);
        let line = |node: &str, at: usize| {
            let lines = text.lines().filter(|line| line.trim_start().starts_with(node));
            lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).nth(at).unwrap()
        };
        assert_eq!(line("0000000000000001", 1), "0000000000000001 now yes 0.12 1200 98765 -", "{text}");
        assert_eq!(line("0000000000000002", 1), "0000000000000002 never NO 0.00 0 0 -", "{text}");
        assert_eq!(line("0000000000000002", 2), "0000000000000002: it gossips with another secret", "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    }

    #[test]
    fn each_problem_has_a_line() {
        let mut status = status();
        status.nodes[0].clock_ahead_ms = Some(-200);
        status.nodes[2].clock_ahead_ms = Some(86_400_300);
        status.nodes[1].alive = false;
        status.nodes[1].silence_ms = Some(65_000);
        status.left = Imbalance { replicas: 2, leaders: 0 };
        status.partitions[1].state = PartitionState::Degraded;
        status.partitions[1].replicas[1].lag = Some(40);
        status.partitions[1].replicas[2].lag = None;
        let add = ReplicaStatus { node: NodeName::from(NodeId(0xff << 56)), lag: Some(1200), behind: None };
        status.partitions[1].moving = Some(MoveStatus { add: Some(add), remove: Some(status.nodes[1].id.clone()) });
        let differs = Difference {
            config: ConfigReport { origin: Origin::File, hash: "00ff".to_owned(), applied: false, refused: None },
            nodes: vec![status.nodes[0].id.clone()],
        };
        let text = show(&status, &[differs], false);
        assert!(text.contains("own file 00ff, NEWER VERSION REJECTED (see its log): 0000000000000001"), "{text}");
        let summary = "2 partitions: 1 ok, 1 degraded\n3 nodes, 1 silent\n1 moving; 2 replicas and 0 leaders not yet";
        assert!(text.contains(summary), "{text}");
        assert!(text.contains("0000000000000003: its clock is 1d ahead"), "{text}");
        assert_eq!(text.matches("its clock").count(), 1, "{text}");
        assert!(text.contains("65s ago") && text.contains("NO"), "{text}");
        let line = text.lines().find(|line| line.split_whitespace().nth(1) == Some("degraded")).unwrap();
        assert!(
            line.contains("0000000000000002(40)")
                && line.contains("0000000000000003(?)")
                && line.contains("+ff000000(1200)"),
            "{line}"
        );
    }
}
