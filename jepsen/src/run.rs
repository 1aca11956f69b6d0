//! Drives one run: starts the nodes and clients, injects and heals faults, reads all data back, and checks the history.

mod disaster;
mod options;

pub use crate::facts::Facts;
pub use options::RunOptions;

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::check::scrape::Bounds;
use crate::check::{self, Verdict};
use crate::client::{Client, WriteOutcome, encode};
use crate::destination::Destination;
use crate::disaster::Disaster;
use crate::env::abilities::{Abilities, impossible};
use crate::env::coverage::SAMPLES_REFUSED;
use crate::env::{Alerting, Endpoint, Environment, EnvironmentOptions, command, isolation};
use crate::history::{Action, Event, EventDetails, Kind, Mark, Recorder, Sample, outages};
use crate::nemesis::schedule::{Detail, Schedule, Step};
use crate::nemesis::{Extent, Fault, Nemesis, Outcome};
use crate::receiver;
use crate::report::{self, Report};
use crate::targets;
use crate::workload::{self, Family, Paths, Processes, SampleClock, Shared, Source, Writer};

/// The client timeout with a single node. It is shorter in a cluster, where a client can retry on another node.
const ALONE_TIMEOUT: Duration = Duration::from_secs(5);
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long clients continue after the last fault, to show that the nodes serve requests again.
const AFTERMATH: Duration = Duration::from_secs(3);
/// Every node must accept a write within this time after the last fault.
const SERVE_AGAIN_MAX: Duration = Duration::from_secs(60);
/// The number of samples in a W-append request.
const APPEND_WIDTH: u32 = 3;
/// The wait for the last notification. It covers a group interval, one attempt that the receiver stalls, and one more
/// attempt.
const ALERTS_SETTLE: Duration = Duration::from_secs(70);
/// The number of alert sources. Those from `FIRST_BY_RULES` on write samples, and alerting rules raise their alerts.
const SOURCES: u32 = 4;
const FIRST_BY_RULES: u32 = 2;
const RULE_INTERVALS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(3)];
/// The number of M-reg clients. `REGISTER_RATE` is the calls per second of each, and `CLAIM_RATE` the status polls per
/// second for M-lease.
const REGISTER_CLIENTS: u64 = 4;
const REGISTER_RATE: f64 = 4.0;
const CLAIM_RATE: f64 = 2.0;

/// Strings that must not occur in a node's process log. All but the first report corruption.
const ALARMS: [&str; 4] = ["panicked at", "damaged log segment", "write-ahead log damaged", "damaged checkpoint"];

/// Performs a run, checks its history and writes the report. Returns true if all promises were kept.
pub async fn run(options: &RunOptions) -> Result<bool> {
    if let Some(reason) = impossible(options.net, options.disk) {
        bail!("{reason}");
    }
    if isolation::is_inside() {
        isolation::furnish().await?;
    }
    fs::create_dir_all(&options.out)?;
    let seed = options.seed.unwrap_or_else(|| fastrand::u64(..));
    println!("seed {seed}; results in {}", options.out.display());
    let recorder = Recorder::create(&options.out.join("history.jsonl"))?;
    let facts = drive(options, seed, &recorder).await?;
    let events = recorder.finish()?;
    let report = Report::new(facts, &events, judge);
    report::write(&options.out, &report, &events)?;
    if let Some(results) = &options.results {
        report::keep(results, &options.out)?;
    }
    println!("{}", report.text());
    Ok(report.holds())
}

/// Runs every checker that applies to the history.
pub fn judge(events: &[Event], facts: &Facts) -> Vec<Verdict> {
    let has = |wanted: fn(&Action) -> bool| events.iter().any(|event| wanted(&event.action));
    if facts.disaster.is_some() {
        let mut verdicts = vec![check::loss::check(events, facts.time_bounds), check::expectations::check(events)];
        if has(|action| matches!(action, Action::Alerts(_))) {
            verdicts.extend([check::alerts::check(events), check::emergency::check(events, facts.time_bounds)]);
        }
        verdicts.push(nodes_live(facts));
        return verdicts;
    }
    let mut verdicts = Vec::new();
    if has(|action| matches!(action, Action::Add(_))) {
        verdicts.push(check::set::check(events));
    }
    let several = facts.nodes >= 3 && !facts.bound;
    if has(|action| matches!(action, Action::Append(_))) {
        verdicts.push(check::append::check(events));
        verdicts.push(check::availability::check(events, several.then_some(facts.time_bounds.silence())));
        verdicts.push(check::resumption::check(events, several.then_some(facts.time_bounds.resumption())));
    }
    if has(|action| matches!(action, Action::Count(_))) {
        verdicts.push(check::partial::check(events));
    }
    if facts.nodes > 1 {
        verdicts.push(check::register::check(events));
        verdicts.push(check::lease::check(events));
    }
    if has(|action| matches!(action, Action::Scrape(_))) {
        verdicts.push(check::scrape::check(events, &scrape_bounds(events, facts)));
    }
    if has(|action| matches!(action, Action::ScrapeView(_))) {
        let refused = facts.coverage.get(SAMPLES_REFUSED).map_or(0, |samples| *samples as usize);
        verdicts.push(check::whole_scrapes::check(events, refused));
    }
    if has(|action| matches!(action, Action::Alerts(_))) {
        verdicts.push(check::alerts::check(events));
    }
    if has(|action| matches!(action, Action::Forwarded(_))) {
        verdicts.push(check::forward::check(events));
    }
    if facts.has_pending_alerts {
        verdicts.push(check::pending::check(events));
    }
    if has(|action| matches!(action, Action::Farewell(_))) {
        verdicts.push(check::graceful_stop::check(events, facts.nodes > 1, facts.time_bounds));
    }
    if facts.faults.keys().filter_map(|name| Fault::named(name)).any(Fault::is_lasting) {
        verdicts.push(check::health::check(events, facts.time_bounds, several));
    }
    verdicts.push(nodes_live(facts));
    verdicts
}

/// Checks that no node exited by itself, panicked or failed to come back.
fn nodes_live(facts: &Facts) -> Verdict {
    let mut verdict = Verdict::new("nodes live");
    facts.crashes.iter().for_each(|crash| verdict.violate("crash", || crash.clone()));
    facts.alarms.iter().for_each(|line| verdict.violate("alarm", || line.clone()));
    facts.broken.iter().for_each(|reason| verdict.violate("run broken", || reason.clone()));
    verdict
}

fn scrape_bounds(events: &[Event], facts: &Facts) -> Bounds {
    let mark = |wanted: Mark| events.iter().find(|event| event.action == Action::Mark(wanted)).map(|event| event.t_ns);
    let last = events.last().map_or(0, |event| event.t_ns);
    Bounds {
        interval: Duration::from_secs(facts.scrape_interval_seconds),
        failover: facts.time_bounds.failover(),
        outages_ns: outages(events),
        observed_ns: mark(Mark::LoadBegins).unwrap_or(0)..mark(Mark::LoadEnds).unwrap_or(last),
    }
}

async fn drive(options: &RunOptions, seed: u64, recorder: &Recorder) -> Result<Facts> {
    let help = command::run(options.pharos_text()?, &["server", "--help"]).await?;
    let options = &options.completed(&help);
    let setting = options.setting(&help);
    let abilities = Abilities::find(setting);
    let (faults, skipped) = choose_faults(&options.faults, &abilities)?;
    record_skips(&skipped, &abilities)?;
    let client = Client::new(if options.nodes > 1 { CLUSTER_TIMEOUT } else { ALONE_TIMEOUT });
    let environment_options = EnvironmentOptions {
        nodes: options.nodes,
        net: options.net,
        disk: options.disk,
        store: options.store,
        node: options.node_options(&faults)?,
    };
    let mut environment = Environment::create(&options.out, environment_options, client).await?;
    let mut outcome = Outcome::default();
    let run = Run { options, seed, recorder, processes: Processes::default() };
    let phases = async {
        match options.disaster {
            Some(disaster) => run.disaster_phases(&mut environment, disaster, &mut outcome).await,
            None => run.phases(&mut environment, faults, &mut outcome).await,
        }
    };
    let result = tokio::select! {
        result = Box::pin(phases) => result,
        signal = ended_by_signal() => Err(signal),
    };
    environment.tear_down().await;
    Ok(Facts {
        seed,
        command: std::env::args().collect::<Vec<_>>().join(" "),
        nodes: options.nodes,
        scrape_interval_seconds: options.scrape_interval,
        bound: options.paths == Paths::Bound,
        time_bounds: options.time_bounds,
        has_pending_alerts: options.pending_alerts,
        disaster: options.disaster.map(Disaster::name),
        faults: named(&outcome.steps),
        coverage: named(environment.coverage.totals()),
        skipped,
        crashes: outcome.crashes,
        alarms: alarms(&environment)?,
        broken: result.err().map(|error| format!("{error:#}")),
    })
}

fn named<T: Copy>(values: &BTreeMap<&str, T>) -> BTreeMap<String, T> {
    values.iter().map(|(name, value)| ((*name).to_owned(), *value)).collect()
}

/// Waits for SIGINT or SIGTERM, and returns it as an error.
pub(crate) async fn ended_by_signal() -> anyhow::Error {
    match signal(SignalKind::terminate()) {
        Ok(mut terminate) => tokio::select! {
            _ = tokio::signal::ctrl_c() => anyhow!("interrupted"),
            _ = terminate.recv() => anyhow!("terminated"),
        },
        Err(error) => error.into(),
    }
}

/// Splits the requested faults into those that can be injected, and those that are skipped with a reason.
fn choose_faults(wanted: &[String], abilities: &Abilities) -> Result<(Vec<Fault>, BTreeMap<String, String>)> {
    let mut chosen = Vec::new();
    let mut skipped = BTreeMap::new();
    let named = |name: &String| Fault::named(name).with_context(|| format!("there is no fault `{name}`"));
    let wanted = match wanted {
        [all] if all == "all" => Fault::ALL.to_vec(),
        [none] if none == "none" => Vec::new(),
        names => names.iter().map(named).collect::<Result<_>>()?,
    };
    for fault in wanted {
        match abilities.missing(fault.needs()) {
            None => chosen.push(fault),
            Some(reason) => drop(skipped.insert(fault.name().to_owned(), reason.to_owned())),
        }
    }
    Ok((chosen, skipped))
}

/// Reports the faults that are left out for lack of a tool or a privilege. Under `PHAROS_REQUIRE_PEERS=1` that is an
/// error.
fn record_skips(skipped: &BTreeMap<String, String>, abilities: &Abilities) -> Result<()> {
    for fault in Fault::ALL.into_iter().filter(|fault| skipped.contains_key(fault.name())) {
        if let Some(reason) = abilities.missing_on_machine(fault.needs()) {
            pharos_test_skip::record_skip(&format!("jepsen fault {}", fault.name()), reason)?;
        }
    }
    // Every run ends with a power loss, which `Run::finale` weakens to a kill where it is not possible.
    if let Some(reason) = abilities.missing_on_machine(Fault::PowerLoss(Extent::One).needs()) {
        pharos_test_skip::record_skip("jepsen final power loss", reason)?;
    }
    Ok(())
}

struct Run<'a> {
    options: &'a RunOptions,
    seed: u64,
    recorder: &'a Recorder,
    processes: Processes,
}

impl Run<'_> {
    async fn phases(&self, environment: &mut Environment, faults: Vec<Fault>, outcome: &mut Outcome) -> Result<()> {
        let control = targets::Control::default();
        control.lock().large_target_series = self.options.large_target_series;
        let (targets, _serving) =
            targets::serve(environment.host(), self.options.targets(), &control, self.recorder).await?;
        let start = || Destination::start(&self.options.pharos, &self.options.out, environment.host());
        let destination = self.options.remote_write.then(start).transpose()?;
        environment
            .configure(&(self.config(&targets)? + &destination.as_ref().map(Destination::config).unwrap_or_default()));
        let (address, receiver, _listening) = receiver::serve(environment.host(), self.rng(5), self.recorder).await?;
        if self.options.alert_rate > 0.0 {
            environment.notify_by(self.alerting(address)?)?;
        }
        for at in 0..environment.nodes.len() {
            environment.start(at).await?;
        }
        environment.wait_ready().await?;
        environment.settle().await.context("after the first start")?;
        if let Some(destination) = &destination {
            destination.wait_connected(&environment.nodes[0].address.api.to_string()).await?;
        }
        self.mark(Mark::LoadBegins);

        let (stop, shared) = self.share(environment, self.sample_clock());
        let writers = self.writers();
        let mut workers = self.start_clients(&writers, &shared);
        if faults.iter().any(|fault| fault.is_lasting()) {
            for at in 0..environment.nodes.len() {
                workers.spawn(workload::read_status_until_stopped(self.options.pharos.clone(), at, shared.clone()));
            }
        }
        // W10 excepts nodes of older releases, and the start of an era.
        if !targets.is_empty() && self.options.released.is_none() && !faults.contains(&Fault::Grow) {
            workers.spawn(workload::view_scrapes_until_stopped(self.options.read_rate, self.rng(6), shared.clone()));
        }
        let mut watching = JoinSet::new();
        watching.spawn(workload::note_lost_contacts(shared.clone()));
        let mut moods = JoinSet::new();
        moods.spawn(Arc::clone(&receiver).be_moody());
        let schedule = Schedule::new(self.rng(1), faults, Duration::from_millis(self.options.quiet_ms));
        let mut nemesis = Nemesis::new(schedule, self.recorder.clone(), self.processes.next());
        let deadline = Instant::now() + Duration::from_secs(self.options.seconds);
        let struck = nemesis.run(environment, deadline).await;
        self.mark(Mark::Healed);
        drop(moods);
        receiver.recover();
        tokio::time::sleep(AFTERMATH).await;
        let served = serves_again(environment, &shared.clock).await;
        stop.send_replace(true);
        workers.join_all().await;
        if self.options.alert_rate > 0.0 {
            tokio::time::sleep(ALERTS_SETTLE).await;
            self.mark(Mark::AlertsSettled);
        }
        self.mark(Mark::LoadEnds);

        // Crash all nodes before the final reads, so that data held only in memory does not count.
        let finale = match struck {
            Ok(()) => nemesis.step(environment, &self.finale(environment)).await,
            Err(error) => Err(error),
        };
        *outcome = nemesis.outcome;
        finale?;
        served?;
        environment.observe().await;
        let complete = workload::read_everything(&writers, &shared).await;
        if let Some(destination) = &destination {
            destination.read_everything(&writers, &shared).await?;
        }
        if complete { Ok(()) } else { bail!("not everything could be read back") }
    }

    /// Returns the state that the clients share, and the sender that stops them.
    fn share(&self, environment: &Environment, clock: SampleClock) -> (watch::Sender<bool>, Shared) {
        let (stop, stopped) = watch::channel(false);
        let shared = Shared {
            recorder: self.recorder.clone(),
            client: environment.client.clone(),
            endpoints: environment.endpoints(),
            stop: stopped,
            processes: self.processes.clone(),
            clock,
            paths: self.options.paths,
        };
        (stop, shared)
    }

    fn mark(&self, mark: Mark) {
        self.recorder.record(0, Kind::Info, Action::Mark(mark), EventDetails::default());
    }

    /// Returns one of several independent random number generators derived from the seed.
    fn rng(&self, number: u64) -> fastrand::Rng {
        fastrand::Rng::with_seed(self.seed ^ number.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    fn config(&self, targets: &[SocketAddr]) -> Result<String> {
        let late = &self.options.late_window;
        let mut config = format!("global: {{}}\nstorage: {{tsdb: {{out_of_order_time_window: {late}}}}}\n");
        if !targets.is_empty() {
            config += &targets::scrape_config(targets, self.options.scrape_interval);
        }
        let mut rule_files = Vec::new();
        if self.options.alert_rate > 0.0 {
            rule_files.push(self.rule_file()?);
        }
        if self.options.pending_alerts {
            let file = self.rule_file()?.with_file_name("pending-rules.yml");
            fs::write(&file, workload::pending_rules())?;
            rule_files.push(file);
        }
        Ok(config + &format!("rule_files: {}\n", serde_json::to_string(&rule_files)?))
    }

    fn rule_file(&self) -> Result<PathBuf> {
        Ok(std::path::absolute(self.options.out.join("rules.yml"))?)
    }

    /// Returns the two alerting configurations between which reloads alternate. They differ in the receiver and in the
    /// rule evaluation interval.
    fn alerting(&self, address: SocketAddr) -> Result<Vec<Alerting>> {
        let rule_file = self.rule_file()?;
        let alerting = |(receiver, interval)| Alerting {
            alertmanager: receiver::config(address, receiver),
            rule_file: rule_file.clone(),
            rules: workload::rules(FIRST_BY_RULES..SOURCES, interval),
        };
        Ok(receiver::RECEIVERS.into_iter().zip(RULE_INTERVALS).map(alerting).collect())
    }

    fn sample_clock(&self) -> SampleClock {
        SampleClock::new(self.options.hours_of_samples, Duration::from_secs(self.options.seconds))
    }

    fn writers(&self) -> Vec<(Family, u32)> {
        let families = self.options.workloads();
        (0..self.options.writers).map(|number| (families[number as usize % families.len()], number)).collect()
    }

    /// Starts the writers, and a client that reads their samples.
    fn start_sample_clients(&self, writers: &[(Family, u32)], shared: &Shared) -> JoinSet<()> {
        let mut workers = JoinSet::new();
        let rate = self.options.rate / f64::from(self.options.writers);
        for &(family, number) in writers {
            let width = if family == Family::Set { self.options.width } else { APPEND_WIDTH };
            let writer = Writer { family, number, width, rate, rng: self.rng(100 + u64::from(number)) };
            workers.spawn(workload::write_until_stopped(writer, shared.clone()));
        }
        let reads = self.options.read_rate;
        workers.spawn(workload::read_until_stopped(writers.to_vec(), reads, self.rng(2), shared.clone()));
        workers
    }

    fn start_clients(&self, writers: &[(Family, u32)], shared: &Shared) -> JoinSet<()> {
        let mut workers = self.start_sample_clients(writers, shared);
        if self.options.alert_rate > 0.0 {
            for number in 0..SOURCES {
                let rate = self.options.alert_rate / f64::from(SOURCES);
                let by_rules = number >= FIRST_BY_RULES;
                let source = Source { number, rate, by_rules, rng: self.rng(20 + u64::from(number)) };
                workers.spawn(workload::fire_until_stopped(source, shared.clone()));
            }
        }
        if self.options.pending_alerts {
            workers.spawn(workload::watch_pending_until_stopped(shared.clone()));
        }
        let reads = self.options.read_rate;
        if self.options.workloads().contains(&Family::Set) {
            workers.spawn(workload::count_until_stopped(reads / 4.0, self.rng(3), shared.clone()));
        }
        if self.options.nodes > 1 {
            if self.options.workloads().contains(&Family::Set) {
                workers.spawn(workload::count_balanced_until_stopped(reads, self.rng(4), shared.clone()));
            }
            for client in 0..REGISTER_CLIENTS {
                let rng = self.rng(10 + client);
                workers.spawn(workload::swap_until_stopped(client, REGISTER_RATE, rng, shared.clone()));
            }
            workers.spawn(workload::query_until_stopped(CLAIM_RATE, shared.clone()));
        }
        workers
    }

    /// Returns the final step, in which all nodes lose power at once. They are killed instead if the disks cannot
    /// simulate power loss.
    fn finale(&self, environment: &Environment) -> Step {
        let cut = Abilities::find(self.options.setting("")).missing(Fault::PowerLoss(Extent::One).needs()).is_none();
        Step {
            quiet: Duration::ZERO,
            fault: if cut { Fault::PowerLoss(Extent::All) } else { Fault::Kill(Extent::All) },
            order: (0..environment.nodes.len()).collect(),
            hold: Duration::ZERO,
            detail: Detail::None,
        }
    }
}

/// Waits until every node accepts a write.
async fn serves_again(environment: &Environment, clock: &SampleClock) -> Result<()> {
    let deadline = Instant::now() + SERVE_AGAIN_MAX;
    let endpoints = environment.endpoints().borrow().clone();
    for Endpoint { node, api, .. } in endpoints {
        let sample = Sample { series: 0, ts_ms: clock.now_ms(), value: 0 };
        let body = encode("jepsen_probe", 0, &[sample]);
        while environment.client.write(&api, body.clone()).await != WriteOutcome::Acked {
            if Instant::now() > deadline {
                bail!("{node} accepted no write within {SERVE_AGAIN_MAX:?} after the last fault");
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}

/// Returns the process log lines that report a panic, or corruption that was not injected.
fn alarms(environment: &Environment) -> Result<Vec<String>> {
    let mut alarms = Vec::new();
    for log in environment.logs() {
        let words = if environment.is_damaged(&log) { &ALARMS[..1] } else { &ALARMS };
        alarms.extend(alarms_in(&log, words).with_context(|| log.display().to_string())?);
    }
    Ok(alarms)
}

fn alarms_in(log: &Path, words: &[&str]) -> Result<Vec<String>> {
    if !log.exists() {
        return Ok(Vec::new());
    }
    let text = fs::read(log)?;
    let text = String::from_utf8_lossy(&text);
    let alarm = |line: &&str| words.iter().any(|word| line.contains(word));
    Ok(text.lines().filter(alarm).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::abilities::Setting;

    #[test]
    fn faults_are_chosen_by_name_and_skipped_with_a_reason() {
        let setting = Setting::PLAIN;
        let abilities = Abilities::find(setting);
        let names = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>();
        let (chosen, skipped) = choose_faults(&names(&["kill", "partition"]), &abilities).unwrap();
        assert_eq!((chosen.as_slice(), skipped.len()), (&[Fault::Kill(Extent::One)][..], 1));
        assert!(choose_faults(&names(&["kil"]), &abilities).is_err());
        let (chosen, skipped) = choose_faults(&names(&["all"]), &abilities).unwrap();
        assert_eq!(chosen.len() + skipped.len(), Fault::ALL.len());
        assert_eq!(choose_faults(&names(&["none"]), &abilities).unwrap().0, []);
    }

    #[test]
    fn panics_and_damage_in_a_log_are_alarms() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("log");
        assert_eq!(alarms_in(&log, &ALARMS).unwrap(), Vec::<String>::new());
        fs::write(&log, "level=INFO msg=ok\nthread 'x' panicked at y\nmsg=\"damaged log segment quarantined\"\n")
            .unwrap();
        assert_eq!(alarms_in(&log, &ALARMS).unwrap().len(), 2);
        assert_eq!(alarms_in(&log, &ALARMS[..1]).unwrap().len(), 1);
    }
}
