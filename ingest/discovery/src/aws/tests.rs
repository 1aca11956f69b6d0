//! Tests against a mock EC2 on loopback, whose responses follow the AWS documentation.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use pharos_test_server::{TestServer, respond};
use pharos_watch::TakeLatest;

use super::super::Discovery;
use super::super::tests::mock_service::Service;
use super::super::tests::promtool::assert_labels;
use super::super::tests::{await_failures, await_targets, job, options};

const PAGES: [&str; 2] =
    [include_str!("../../testdata/ec2/instances-1.xml"), include_str!("../../testdata/ec2/instances-2.xml")];
const ZONES: &str = "<DescribeAvailabilityZonesResponse><availabilityZoneInfo>\
    <item><zoneName>eu-west-1a</zoneName><zoneId>euw1-az3</zoneId></item>\
    <item><zoneName>eu-west-1b</zoneName><zoneId>euw1-az1</zoneId></item>\
    </availabilityZoneInfo></DescribeAvailabilityZonesResponse>";
const THROTTLED: &str = "<Response><Errors><Error><Code>RequestLimitExceeded</Code></Error></Errors></Response>";

/// Starts a mock EC2 server. `second` sets the HTTP status of the second page.
async fn ec2(second: Arc<AtomicU16>) -> TestServer {
    TestServer::start_reading(move |_, body| {
        let form = String::from_utf8_lossy(body);
        let (status, text) = match () {
            () if form.contains("Action=DescribeAvailabilityZones") => (200, ZONES),
            () if !form.contains("NextToken=more") => (200, PAGES[0]),
            () => match second.load(Ordering::SeqCst) {
                200 => (200, PAGES[1]),
                // Without a content length, a closed connection is indistinguishable from the end of the body.
                206 => (200, &PAGES[1][..900]),
                status => (status, THROTTLED),
            },
        };
        let mut response = respond(status, "text/xml", text);
        response.headers_mut().insert("retry-after", 0.into());
        response
    })
    .await
}

fn config(server: &TestServer, more: &str) -> String {
    format!("ec2_sd_configs: [{{endpoint: '{}', region: eu-west-1, {more}}}]", server.url("/"))
}

const KEYS: &str = "access_key: a, secret_key: s";

#[tokio::test]
async fn labels_are_those_of_prometheus() {
    let server = ec2(Arc::new(AtomicU16::new(200))).await;
    let filters = "filters: [{name: instance-state-name, values: [running, stopped]}, {name: 'tag:a', values: [b]}]";
    assert_labels("ec2/instances", &config(&server, &format!("{KEYS}, port: 9100, {filters}"))).await;
}

#[tokio::test]
async fn a_page_that_is_missing_changes_nothing() {
    let second = Arc::new(AtomicU16::new(200));
    let server = ec2(second.clone()).await;
    let (options, registry) = options();
    let discovery = Discovery::start(options);
    let relabelled = config(&server, &format!("{KEYS}, refresh_interval: 20ms"));
    discovery.apply(&[job(&format!("{{job_name: e, {relabelled}}}"))]).await;
    let mut targets = discovery.targets();
    let count = |sets: &Arc<super::super::TargetSets>| sets["e"].iter().map(|group| group.targets.len()).sum::<usize>();
    targets.wait_for(|sets| count(sets) == 3).await.unwrap();
    for status in [503, 401, 206] {
        second.store(status, Ordering::SeqCst);
        await_failures(&registry, "ec2", "e").await;
        assert_eq!(count(&targets.take_latest()), 3);
    }
}

#[tokio::test]
async fn failures_keep_the_targets() {
    let service = Service::responding(serde_json::json!({"/": {
        "DescribeAvailabilityZones": ZONES,
        "DescribeInstances": PAGES[0],
        "DescribeInstances & NextToken=more": PAGES[1],
        "empty DescribeInstances": "<DescribeInstancesResponse><reservationSet/></DescribeInstancesResponse>",
    }}))
    .await;
    service.assert_lasting(&config(&service.server, KEYS)).await;
}

#[tokio::test]
async fn without_keys_there_are_no_targets_and_a_reason() {
    let server = ec2(Arc::new(AtomicU16::new(200))).await;
    let (options, registry) = options();
    let discovery = Discovery::start(options);
    discovery.apply(&[job(&format!("{{job_name: e, {}}}", config(&server, "refresh_interval: 20ms")))]).await;
    await_failures(&registry, "ec2", "e").await;
    await_targets(&mut discovery.targets(), "e", "").await;
    assert_eq!(server.requests().len(), 0);
}
