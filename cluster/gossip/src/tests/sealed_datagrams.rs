//! Tests of which datagrams are accepted and which are dropped.

use super::super::datagram_filter::DropReason;
use super::super::socket::ReceiveBudget;
use super::*;

const CLUSTER: &str = "00000000000000000000000000000001";
/// The receiving node, followed by the senders.
const HERE: NodeId = NodeId(1);
const THERE: NodeId = NodeId(2);
const GONE: NodeId = NodeId(3);
const THIRD: NodeId = NodeId(4);

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn somewhere() -> SocketAddr {
    ([127, 0, 0, 1], 9).into()
}

fn filter(lines: &[&str]) -> (DatagramFilter, GossipMetrics) {
    let present = [HERE, THERE, THIRD].map(|node| (node, Some(somewhere())));
    let roster = watch::channel(present.into_iter().chain([(GONE, None)]).collect()).1;
    let metrics = metrics();
    (DatagramFilter::new(HERE, Keys::new(&secrets(lines), CLUSTER), members(roster), metrics.clone()), metrics)
}

fn sealer(node: NodeId, process: u64, lines: &[&str]) -> Sealer {
    Sealer::new(node, process, &Keys::new(&secrets(lines), CLUSTER))
}

fn take(filter: &mut DatagramFilter, datagram: &[u8], now: Duration) -> Option<String> {
    let mut datagram = datagram.to_vec();
    let opened = filter.take(&mut datagram, somewhere(), now)?;
    Some(String::from_utf8_lossy(&opened.message).into_owned())
}

/// Passes a datagram to the filter and returns the drop reasons that the metrics counted.
fn reason(filter: &mut DatagramFilter, metrics: &GossipMetrics, datagram: &[u8], now: Duration) -> Vec<&'static str> {
    let all = [
        "foreign",
        "version",
        "own",
        "stranger",
        "removed",
        "other_secret",
        "too_many",
        "repeated",
        "forged",
        "unreadable",
    ];
    let counts = || all.map(|reason| metrics.rejected(reason).get());
    let before = counts();
    assert_eq!(take(filter, datagram, now), None);
    let after = counts();
    all.into_iter().enumerate().filter(|(at, _)| after[*at] > before[*at]).map(|(_, reason)| reason).collect()
}

#[test]
fn a_datagram_of_a_member_is_accepted_only_once() {
    let (mut filter, metrics) = filter(&[SECRET]);
    let there = sealer(THERE, 7, &[SECRET]);
    let all: Vec<Vec<u8>> = (0..3).map(|n| there.seal(format!("hello {n}").as_bytes()).unwrap()).collect();
    for n in [1, 0, 2] {
        assert_eq!(take(&mut filter, &all[n], at(1)), Some(format!("hello {n}")));
        assert_eq!(reason(&mut filter, &metrics, &all[n], at(1)), ["repeated"]);
    }
    let much_later: Vec<Vec<u8>> = (0..200).map(|_| there.seal(b"x").unwrap()).collect();
    assert!(take(&mut filter, &much_later[199], at(2)).is_some());
    assert_eq!(reason(&mut filter, &metrics, &much_later[0], at(2)), ["repeated"], "too old to know");
    // A restarted process counts from zero, and the datagrams of earlier processes still cannot be replayed.
    for process in 8..11 {
        assert!(take(&mut filter, &sealer(THERE, process, &[SECRET]).seal(b"again").unwrap(), at(3)).is_some());
    }
    assert_eq!(reason(&mut filter, &metrics, &all[2], at(3)), ["repeated"]);
    assert_eq!(metrics.received_datagrams.get(), 3 + 3 + 1 + 1 + 3 + 1);
}

#[test]
fn datagrams_of_non_members_are_dropped() {
    let (mut filter, metrics) = filter(&[SECRET]);
    let other_cluster = Sealer::new(THERE, 7, &Keys::new(&secrets(&[SECRET]), "00000000000000000000000000000002"));
    let cases = [
        (sealer(THERE, 7, &[OTHER_SECRET]).seal(b"x"), "other_secret"),
        (Sealer::new(THERE, 7, &Keys::new(&Secrets::none(), CLUSTER)).seal(b"x"), "other_secret"),
        (other_cluster.seal(b"x"), "other_secret"),
        (sealer(NodeId(9), 7, &[SECRET]).seal(b"x"), "stranger"),
        (sealer(GONE, 7, &[SECRET]).seal(b"x"), "removed"),
        (sealer(HERE, 7, &[SECRET]).seal(b"x"), "own"),
        (Some(b"GET / HTTP/1.1\r\nHost: a-host-with-some-name\r\n\r\n".to_vec()), "foreign"),
        (Some(Vec::new()), "foreign"),
    ];
    for (datagram, expected) in cases {
        assert_eq!(reason(&mut filter, &metrics, &datagram.unwrap(), at(1)), [expected]);
    }
    // A member has sealed the datagram in the name of another process, or it was altered in transit.
    let mut forged = sealer(THERE, 7, &[SECRET]).seal(b"x").unwrap();
    forged[16] ^= 1;
    assert_eq!(reason(&mut filter, &metrics, &forged, at(1)), ["forged"]);
    forged[3] = 2;
    assert_eq!(reason(&mut filter, &metrics, &forged, at(1)), ["version"]);
}

#[test]
fn a_secret_is_changed_in_three_steps_without_a_gap() {
    let is_alive = |here: &[&str], there: &[&str]| {
        take(&mut filter(here).0, &sealer(THERE, 7, there).seal(b"x").unwrap(), at(1)).is_some()
    };
    let steps: [&[&str]; 4] = [&[SECRET], &[SECRET, OTHER_SECRET], &[OTHER_SECRET, SECRET], &[OTHER_SECRET]];
    for pair in steps.windows(2) {
        assert!(is_alive(pair[0], pair[1]) && is_alive(pair[1], pair[0]), "{pair:?}");
    }
    assert!(!is_alive(steps[0], steps[2]));
    // A process keeps its counter when the secrets change.
    let (mut filter, metrics) = filter(&[SECRET]);
    let there = sealer(THERE, 7, &[SECRET]);
    let first = there.seal(b"x").unwrap();
    assert!(take(&mut filter, &first, at(1)).is_some());
    let both = Keys::new(&secrets(&[OTHER_SECRET, SECRET]), CLUSTER);
    there.replace_keys(&both);
    filter.replace_keys(both);
    assert_eq!(reason(&mut filter, &metrics, &first, at(1)), ["repeated"]);
    assert!(take(&mut filter, &there.seal(b"x").unwrap(), at(1)).is_some());
}

#[test]
fn a_flood_in_one_name_keeps_out_no_other() {
    let (mut filter, metrics) = filter(&[SECRET]);
    let there = sealer(THERE, 7, &[SECRET]);
    let third = sealer(THIRD, 7, &[SECRET]);
    let mut forged = sealer(THERE, 8, &[SECRET]).seal(b"x").unwrap();
    forged[HEADER_COUNTER] ^= 1;
    for _ in 0..1000 {
        assert_eq!(take(&mut filter, &forged, at(5)), None);
    }
    assert_eq!(metrics.rejected("forged").get(), 100, "opened at most in a second");
    assert_eq!(metrics.rejected("too_many").get(), 900);
    assert_eq!(reason(&mut filter, &metrics, &there.seal(b"x").unwrap(), at(5)), ["too_many"]);
    assert!(take(&mut filter, &third.seal(b"x").unwrap(), at(5)).is_some());
    assert!(take(&mut filter, &there.seal(b"x").unwrap(), at(6)).is_some());
}

/// Offset of a byte of the counter in a datagram.
const HEADER_COUNTER: usize = 24;

#[test]
fn reading_pauses_when_more_comes_than_is_read() {
    for (bytes, expected) in [(100, 1000), (60_000, 35)] {
        let mut slice = ReceiveBudget::default();
        let mut read = 0;
        let now = at(9);
        while slice.pause(now).is_none() {
            slice.read(bytes);
            read += 1;
        }
        assert_eq!(read, expected);
        assert_eq!(slice.pause(now + Duration::from_millis(40)), Some(Duration::from_millis(60)));
        assert_eq!(slice.pause(now + Duration::from_millis(100)), None);
    }
}

#[test]
fn a_rejection_is_reported_with_its_remedy() {
    let (mut filter, _) = filter(&[SECRET]);
    let datagram = sealer(THERE, 7, &[OTHER_SECRET]).seal(b"x").unwrap();
    assert_eq!(take(&mut filter, &datagram, at(100)), None);
    assert_eq!(filter.rejected(THERE, at(130), at(60)), Some(DropReason::OtherSecret(THERE)));
    assert_eq!(filter.rejected(THERE, at(161), at(60)), None);
    assert_eq!(filter.rejected(THIRD, at(100), at(60)), None);
    let reason = DropReason::OtherSecret(THERE).to_string();
    assert!(reason.contains("0000000000000002") && reason.contains("--cluster.gossip-secret-file"), "{reason}");
}
