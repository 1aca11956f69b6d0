//! The scrape loop of one target: waits for its phase, scrapes at its interval, and marks its series stale when the
//! target is gone.
//!
//! The task owns all state of the target. It receives commands through a channel that holds only the latest one, and
//! applies them between scrapes. When the target is removed, the loop waits a little over two intervals before it
//! writes staleness markers, and simply continues if the target comes back. When the target moves to another node, the
//! loop exits immediately and leaves the series to the next owner.

mod observe;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_config::ScrapeConfig;
use pharos_http_client::HttpClient;
use pharos_model::TimestampMs;
use pharos_watch::TakeLatest;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep_until};
use tracing::{debug, warn};

use super::append::{Appender, DuplicateScraper, Scrape};
use super::body_budget::BudgetedBody;
use super::fetch::{Fetched, Request};
use super::hindrance::{HinderedTarget, Hindrance};
use super::metadata::MetadataCache;
use super::parse_body::{Body, ParsedBody, SampleRules};
use super::report::TargetSeries;
use super::series_lists::{ListKey, ListTracker};
use super::status::TargetState;
use super::target::{INSTANCE_LABEL, Target};
use super::{SAMPLES_MAX_DEFAULT, ScrapeError, ScrapeFeatures, ScrapeOptions, TIMESTAMP_TOLERANCE};
use crate::drop_rules::TenantDrops;
use crate::exposition::cache::LineCache;
use crate::exposition::negotiation::Format;

/// Bodies larger than this are parsed on a blocking thread, so that they do not stall other tasks. This size is about
/// 2,000 known lines, or a third of a millisecond. The round trip to another thread costs about a third of that time.
const READ_INLINE_BYTES_MAX: usize = 256 << 10;

/// A command for a scrape loop.
#[derive(Clone, Debug)]
pub(super) enum LoopCommand {
    Scrape(Arc<Spec>),
    /// The target has been removed.
    End,
    /// The target has moved to another node.
    HandOver,
}

/// A target and the settings for scraping it.
#[derive(Debug)]
pub(super) struct Spec {
    pub(super) target: Arc<Target>,
    pub(super) config: Arc<ScrapeConfig>,
    pub(super) features: ScrapeFeatures,
    pub(super) client: HttpClient,
    pub(super) request: Request,
    /// If set, every scrape fails with this error without contacting the target.
    pub(super) forced: Option<ScrapeError>,
}

impl Spec {
    pub(super) fn rules<'a>(&'a self, drops: Option<&'a TenantDrops>) -> SampleRules<'a> {
        SampleRules { target: &self.target, config: &self.config, features: self.features, drops }
    }

    /// Returns whether both specs produce the same series from the same lines.
    fn makes_series_of(&self, other: &Self) -> bool {
        let a = &self.config;
        let b = &other.config;
        self.target.labels == other.target.labels
            && a.honor_labels == b.honor_labels
            && a.metric_relabel_configs == b.metric_relabel_configs
            && a.validation() == b.validation()
            && (a.label_limit, a.label_name_length_limit, a.label_value_length_limit)
                == (b.label_limit, b.label_name_length_limit, b.label_value_length_limit)
    }
}

/// The event that interrupted a wait or a run of scrapes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LoopEvent {
    /// The interval changed.
    Reschedule,
    End,
    HandOver,
    /// The manager has been dropped, because the process is shutting down.
    Leave,
}

#[derive(Debug)]
pub(super) struct ScrapeLoop {
    options: ScrapeOptions,
    spec: Arc<Spec>,
    instructions: watch::Receiver<LoopCommand>,
    /// Set when the loop stops accepting commands.
    left: Arc<AtomicBool>,
    live: Arc<TargetState>,
    appender: Appender,
    /// The drop rules under which the line cache was filled.
    drops: Option<Arc<TenantDrops>>,
    /// The size that the next body is expected to have.
    body_bytes: usize,
    /// Set if the last scrape failed because of this node.
    hindered: Option<HinderedTarget>,
    /// The start of the last scrape on the monotonic clock. `None` before the first scrape.
    last_started: Option<Duration>,
    /// The scheduled time of the latest scrape.
    last_slot: Option<TimestampMs>,
    next_tick: Instant,
}

impl ScrapeLoop {
    pub(super) fn new(
        options: ScrapeOptions,
        spec: Arc<Spec>,
        instructions: watch::Receiver<LoopCommand>,
        left: Arc<AtomicBool>,
        live: Arc<TargetState>,
    ) -> Self {
        let appender = Appender {
            sink: options.sink.clone(),
            tenant: spec.target.tenant.clone(),
            metrics: options.metrics.clone(),
            cache: LineCache::new(options.hasher.clone()),
            report: TargetSeries::new(&spec.target.labels),
            ending: Vec::new(),
            rival: DuplicateScraper::default(),
            list: ListTracker::new(ListKey::new(&spec.config.job_name, &spec.target), options.metrics.clone()),
            has_changed: false,
        };
        let next_tick = Instant::now();
        let last_started = None;
        let last_slot = None;
        let drops = options.drop_rules.of(&spec.target.tenant);

        Self {
            options,
            spec,
            instructions,
            left,
            live,
            appender,
            drops,
            body_bytes: 0,
            hindered: None,
            last_started,
            last_slot,
            next_tick,
        }
    }

    /// Runs until the target's series have been marked stale, the target moves to another node, or the manager is
    /// dropped.
    pub(super) async fn run(mut self) {
        loop {
            match self.scrape_at_interval().await {
                LoopEvent::Reschedule => {}
                LoopEvent::End if self.end().await => return,
                LoopEvent::HandOver if self.leave() => return,
                LoopEvent::End | LoopEvent::HandOver => {}
                LoopEvent::Leave => return,
            }
        }
    }

    /// Scrapes in the target's phase until a command interrupts it. Timestamps are counted from when the first scrape
    /// is due rather than from when it starts, so that every node gives the target's samples the same timestamps.
    async fn scrape_at_interval(&mut self) -> LoopEvent {
        let every = self.spec.target.interval;
        let now = self.options.context.clock.now_ms();
        let offset = self.offset(now);
        let first = Instant::now() + offset;

        if let Some(delay) = self.make_up_delay(offset) {
            if let Some(next) = self.wait(Instant::now() + delay).await {
                return next;
            }
            self.next_tick = first;
            let at = self.options.context.clock.now_ms();
            self.scrape(at).await;
        }

        if let Some(next) = self.wait(first).await {
            return next;
        }

        let mut ticker = interval_at(first, every);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut aligned = now + offset.as_millis() as i64;
        loop {
            tokio::select! {
                biased;
                next = self.next_command() => if let Some(next) = next { return next },
                tick = ticker.tick() => {
                    self.next_tick = tick + every;
                    let at = align(&mut aligned, self.options.context.clock.now_ms(), every);
                    self.last_slot = Some(aligned);
                    self.scrape(at).await;
                }
            }
        }
    }

    /// Returns when to make up for the last slot, unless the next one follows soon after that.
    fn make_up_delay(&self, offset: Duration) -> Option<Duration> {
        let delay = self.options.ownership.make_up_delay(self.spec.target.interval.saturating_sub(offset))?;
        (self.last_started.is_none() && 2 * delay < offset).then_some(delay)
    }

    /// Returns the time until the next scrape. A slot that has already been scraped is not repeated, however quickly
    /// that scrape finished.
    fn offset(&self, now: TimestampMs) -> Duration {
        let offset = self.spec.target.offset(now, self.options.offset_seed);
        match self.last_slot == Some(now + offset.as_millis() as i64) {
            true => offset + self.spec.target.interval,
            false => offset,
        }
    }

    /// Waits until `until` while handling commands. Returns the event that interrupted the wait, if any.
    async fn wait(&mut self, until: Instant) -> Option<LoopEvent> {
        loop {
            tokio::select! {
                biased;
                next = self.next_command() => if next.is_some() { return next },
                () = sleep_until(until) => return None,
            }
        }
    }

    /// Waits for a command and applies it. Returns `None` if it does not affect the schedule.
    async fn next_command(&mut self) -> Option<LoopEvent> {
        if self.instructions.changed().await.is_err() {
            return Some(LoopEvent::Leave);
        }
        let instruction = self.instructions.take_latest();
        match instruction {
            LoopCommand::End => Some(LoopEvent::End),
            LoopCommand::HandOver => Some(LoopEvent::HandOver),
            LoopCommand::Scrape(spec) => self.apply_spec(spec),
        }
    }

    /// Switches to a new spec. Returns `Reschedule` if the interval changed, because that may change the phase.
    fn apply_spec(&mut self, spec: Arc<Spec>) -> Option<LoopEvent> {
        let old = std::mem::replace(&mut self.spec, spec);
        if !self.spec.makes_series_of(&old) {
            self.appender.inherit(TargetSeries::new(&self.spec.target.labels));
        }
        (self.spec.target.interval != old.target.interval).then_some(LoopEvent::Reschedule)
    }

    /// Switches to the tenant's current drop rules. Of the series so far, only those that they drop become stale.
    fn follow_drop_rules(&mut self) {
        let drops = self.options.drop_rules.of(&self.spec.target.tenant);
        if drops.as_ref().map(Arc::as_ptr) != self.drops.as_ref().map(Arc::as_ptr) {
            self.appender.inherit(TargetSeries::new(&self.spec.target.labels));
            self.drops = drops;
        }
    }

    /// Marks the target's series stale once it is certain that the target will not come back. Returns `false` if it
    /// came back.
    async fn end(&mut self) -> bool {
        self.hindered = None;
        if self.last_started.is_none() {
            return self.leave();
        }

        let every = self.spec.target.interval;
        // If the target had come back, it would have been scraped at the next tick and again at the one after it.
        let waits = [self.next_tick, self.next_tick + every, self.next_tick + every + every / 10];
        let mut stale_at = None;
        for until in waits {
            if let Some(stays_gone) = self.wait_for_return(until).await {
                return stays_gone;
            }
            stale_at.get_or_insert_with(|| self.options.context.clock.now_ms());
        }

        let stale_at = stale_at.unwrap_or_else(|| self.options.context.clock.now_ms());
        if let Err(error) = self.appender.mark_all_stale(stale_at, Instant::now() + every).await {
            warn!(target = self.spec.target.url_text, %error, "stale append failed");
        } else if let Some(log) = self.options.ownership.list_log() {
            self.appender.list.remove(log, &self.spec.target).await;
        }
        self.leave()
    }

    /// Commits to exiting, unless the target came back at the last moment, in which case it returns `false`. The
    /// channel's lock prevents a race, because the pool also checks `left` while holding it.
    fn leave(&mut self) -> bool {
        #[expect(clippy::disallowed_methods, reason = "the lock must be held until `left` is set")]
        let newest = self.instructions.borrow_and_update();
        let back = match &*newest {
            LoopCommand::Scrape(spec) => Some(spec.clone()),
            LoopCommand::End | LoopCommand::HandOver => {
                self.left.store(true, Ordering::Release);
                None
            }
        };
        drop(newest);
        let stays = back.is_some();
        if let Some(spec) = back {
            self.apply_spec(spec);
        }
        !stays
    }

    /// Waits until `until`. Returns early with `Some(false)` if the target comes back, and with `Some(true)` if the
    /// process is shutting down or the target has moved to another node.
    async fn wait_for_return(&mut self, until: Instant) -> Option<bool> {
        loop {
            tokio::select! {
                biased;
                next = self.next_command() => match next {
                    Some(LoopEvent::End) => {}
                    Some(LoopEvent::Leave) => return Some(true),
                    Some(LoopEvent::HandOver) => return Some(self.leave()),
                    Some(LoopEvent::Reschedule) | None => return Some(false),
                },
                () = sleep_until(until) => return None,
            }
        }
    }

    /// Performs one scrape, from the request to the append.
    #[tracing::instrument(
        level = "debug",
        skip_all,
        fields(job = self.spec.config.job_name, url = self.spec.target.url_text)
    )]
    async fn scrape(&mut self, at: TimestampMs) {
        let clock = self.options.context.clock.clone();
        let started = clock.monotonic();
        let deadline = self.next_tick;
        self.observe_interval(started);
        self.follow_drop_rules();

        let spec = self.spec.clone();
        let drops = self.drops.clone();
        let refusal = self.options.sink.check_tenant(&spec.target.tenant).err();
        let refusal = refusal.map(|error| ScrapeError::Tenant(error.to_string())).or_else(|| spec.forced.clone());
        let fetched = match (&spec.target.endpoint, refusal) {
            (Err(error), _) => Err(ScrapeError::InvalidTarget(error.clone())),
            (Ok(_), Some(error)) => Err(error),
            (Ok(endpoint), None) => {
                let instance = spec.target.labels.get_or_empty(INSTANCE_LABEL);
                let direct = self.options.direct.as_ref().and_then(|it| it.fetch(&spec.config.job_name, instance));
                let deadlines = &self.options.deadlines;
                spec.request.send(&spec.client, &endpoint.url, direct, deadlines, &mut self.body_bytes).await
            }
        };
        let _urgent = self.options.deadlines.begin(spec.target.interval);
        let bytes = match &fetched {
            Ok(fetched) => fetched.body.len() as f64,
            Err(ScrapeError::BodySizeLimit) => -1.0,
            Err(_) => 0.0,
        };

        let (mut reading, read) = match fetched {
            Ok(fetched) => self.read(fetched, at).await,
            Err(error) => (ParsedBody::default(), Err(error)),
        };
        let took = clock.monotonic().saturating_sub(started);
        let counts = (reading.scraped, reading.kept, reading.added);

        let (error, body) = match read {
            Ok(body) => (None, Some(body)),
            Err(error) => (Some(error), None),
        };
        if body.is_none() {
            reading = ParsedBody::default();
        }

        self.note(at, took, counts.0 as u64, error.as_ref());
        let values = [
            f64::from(u8::from(error.is_none())),
            took.as_secs_f64(),
            counts.0 as f64,
            counts.1 as f64,
            counts.2 as f64,
            spec.target.timeout.as_secs_f64(),
            spec.config.sample_limit as f64,
            bytes,
        ];

        let now = clock.now_ms();
        let body =
            body.as_ref().map(|(bytes, format)| (spec.rules(drops.as_deref()), body_at(bytes, *format, at, now)));
        let scrape = Scrape {
            target: &spec.target,
            pool: &spec.config.job_name,
            reading,
            body,
            report: values,
            with_extra: spec.config.extra_scrape_metrics.unwrap_or_default(),
            at,
            deadline,
        };

        // Other nodes would take a target that only this node can discover for a removed one.
        let log = self.options.ownership.list_log().filter(|_| !spec.target.is_local);
        let mut hindrance = error.and_then(|error| Hindrance::from_scrape(&error, &spec.config));
        let is_starved = hindrance.is_some_and(|it| it != Hindrance::DefaultLimit);
        if is_starved
            && self.live.begin_starvation(at)
            && let Some(listener) = &self.options.starvation_listener
        {
            listener.starved(&spec.target, at).await;
        }
        if let Err(error) = self.appender.append(scrape, log).await {
            warn!(target = spec.target.url_text, %error, "scrape commit failed");
            hindrance = hindrance.or(Hindrance::from_append(&error));
        }
        // The next owner marks all series that it gets, and one whose timestamps lag would accept its marker.
        if let Some(log) = log.filter(|_| !spec.config.track_timestamps_staleness) {
            self.appender.list.pass_on(log, &spec.target, at).await;
        }
        // Until now, rules have read the `up` of the previous scrape.
        if !is_starved {
            self.live.end_starvation(clock.now_ms());
        }
        self.hindered = hindrance.map(|hindrance| HinderedTarget::new(hindrance, &self.options.metrics));
    }

    /// Parses a body. Returns it along with its format, because it must be parsed again if any handles are stale.
    async fn read(
        &mut self,
        fetched: Fetched,
        at: TimestampMs,
    ) -> (ParsedBody, Result<(BudgetedBody, Format), ScrapeError>) {
        let config = &self.spec.config;
        let negotiated = Format::from_content_type(
            fetched.content_type.as_deref(),
            config.fallback_scrape_protocol,
            self.spec.features.openmetrics2,
        );
        let format = match negotiated {
            // As in Prometheus, an empty body is a success regardless of its content type.
            _ if fetched.body.is_empty() => Format::Text,
            Ok(negotiated) => {
                if negotiated.is_fallback {
                    let target = &self.spec.target.url_text;
                    let content_type = fetched.content_type;
                    let format = negotiated.format;
                    debug!(target, ?content_type, ?format, "unusable content type, using fallback_scrape_protocol");
                }
                negotiated.format
            }
            Err(error) => return (ParsedBody::default(), Err(error.into())),
        };
        let now = self.options.context.clock.now_ms();
        let (reading, read) = if fetched.body.len() <= READ_INLINE_BYTES_MAX {
            let body = body_at(&fetched.body, format, at, now);
            let rules = self.spec.rules(self.drops.as_deref());
            let (reading, read) = rules.read(body, &mut self.appender.cache, &self.live.metadata);
            end_metadata(&self.live.metadata, read.is_ok());
            (reading, read.map(|()| fetched.body))
        } else {
            self.parse_blocking(fetched.body, format, at, now).await
        };

        if self.live.metadata.lock().take_first_overflow() {
            warn!(target = self.spec.target.url_text, "too much metadata: some metrics get no type, help text or unit");
        }
        self.options.metrics.exemplars_refused.inc_by(reading.exemplars_refused as u64);
        (reading, read.map(|body| (body, format)))
    }

    /// Parses a large body on a blocking thread. The line cache is moved there and back.
    async fn parse_blocking(
        &mut self,
        bytes: BudgetedBody,
        format: Format,
        scraped_at: TimestampMs,
        now: TimestampMs,
    ) -> (ParsedBody, Result<BudgetedBody, ScrapeError>) {
        let empty = LineCache::new(self.options.hasher.clone());
        let mut cache = std::mem::replace(&mut self.appender.cache, empty);
        let spec = self.spec.clone();
        let live = self.live.clone();
        let drops = self.drops.clone();

        let work = tokio::task::spawn_blocking(move || {
            let body = body_at(&bytes, format, scraped_at, now);
            let (reading, read) = spec.rules(drops.as_deref()).read(body, &mut cache, &live.metadata);
            end_metadata(&live.metadata, read.is_ok());
            (cache, reading, read.map(|()| bytes))
        });

        match work.await {
            Ok((cache, reading, read)) => {
                self.appender.cache = cache;
                (reading, read)
            }
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => (ParsedBody::default(), Err(ScrapeError::Body("the node is shutting down".into()))),
        }
    }
}

fn end_metadata(metadata: &Mutex<MetadataCache>, succeeded: bool) {
    if succeeded {
        metadata.lock().end_scrape();
    }
}

fn body_at(bytes: &[u8], format: Format, scraped_at: TimestampMs, now: TimestampMs) -> Body<'_> {
    Body { bytes, format, scraped_at, now, samples_max: SAMPLES_MAX_DEFAULT }
}

/// Returns the timestamp for a scrape, which is aligned to the interval if the scrape is only slightly late.
fn align(aligned: &mut TimestampMs, now: TimestampMs, every: Duration) -> TimestampMs {
    let interval = every.as_millis() as i64;
    let tolerance = (interval / 100).min(TIMESTAMP_TOLERANCE.as_millis() as i64);
    if now - *aligned >= interval {
        *aligned += (now - *aligned) / interval * interval;
    }
    if (0..=tolerance).contains(&(now - *aligned)) { *aligned } else { now }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scrape_times_are_moved_to_the_interval_within_the_tolerance() {
        let every = Duration::from_secs(1);
        let mut aligned = 1000;
        for (now, at) in
            [(1000, 1000), (2001, 2000), (3002, 3000), (4003, 4003), (5000, 5000), (8001, 8000), (9900, 9900)]
        {
            assert_eq!(align(&mut aligned, now, every), at, "{now}");
        }
        let mut aligned = 0;
        assert_eq!(align(&mut aligned, 101, Duration::from_millis(100)), 100);
        assert_eq!(align(&mut aligned, 202, Duration::from_millis(100)), 202);
    }
}
