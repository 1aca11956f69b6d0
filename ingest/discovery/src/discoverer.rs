//! What a mechanism is: something that finds targets, and how it reports them.

use std::sync::Arc;
use std::time::Duration;

use pharos_config::TargetGroup;
use pharos_http_client::ClientError;
use pharos_http_client::cloud::CloudError;
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use tracing::error;

use super::DiscoveryOptions;
use super::api::ApiError;
use super::command::{Command, ProviderId};

/// Finds targets by one configuration. Most only have to be asked from time to time: see [`Poll`].
pub(super) trait Discoverer: Sized + Send + 'static {
    type Config: Clone;
    /// In metrics and the log.
    const NAME: &'static str;

    fn new(config: Self::Config, options: &DiscoveryOptions) -> Result<Self, DiscovererError>;

    /// Reports everything it knows, whenever that changes, until nobody listens any more.
    fn run(self, reporter: Reporter) -> impl Future<Output = ()> + Send;
}

/// A mechanism that asks again at its own times.
pub(super) trait Poll: Sized + Send + 'static {
    type Config: Clone;
    const NAME: &'static str;

    fn new(config: Self::Config, options: &DiscoveryOptions) -> Result<Self, DiscovererError>;
    /// All groups that it knows now.
    fn refresh(&mut self) -> impl Future<Output = Result<Vec<TargetGroup>, RefreshError>> + Send;
    /// How often it is asked.
    fn interval(&self) -> Duration;
    /// Returns when it is time to look again.
    fn wait(&mut self, ticks: &mut RefreshTimer) -> impl Future<Output = ()> + Send {
        ticks.tick()
    }
}

impl<P: Poll> Discoverer for P {
    type Config = <P as Poll>::Config;
    const NAME: &'static str = <P as Poll>::NAME;

    fn new(config: <P as Poll>::Config, options: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        <P as Poll>::new(config, options)
    }

    async fn run(mut self, reporter: Reporter) {
        let name = <P as Poll>::NAME;
        let (clock, metrics) = (reporter.options.context.clock.clone(), reporter.options.metrics.clone());
        // There from the start, so that the first failure is an increase.
        let failures = metrics.refresh_failures.with_label_values(&[name, &reporter.job]);
        let mut ticks = RefreshTimer::new(self.interval());
        loop {
            let started = clock.monotonic();
            let found = self.refresh().await;
            metrics.refreshed(name, &reporter.job, clock.monotonic().saturating_sub(started));
            match found {
                Ok(groups) => {
                    if !reporter.report(groups.into_iter().map(Arc::new).collect()).await {
                        return;
                    }
                }
                Err(error) => {
                    failures.inc();
                    error!(job = reporter.job, discovery = name, %error, "unable to refresh target groups");
                }
            }
            self.wait(&mut ticks).await;
        }
    }
}

/// Why a mechanism cannot be there at all.
#[derive(Debug, thiserror::Error)]
pub(super) enum DiscovererError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// In the mechanism's own words.
    #[error(transparent)]
    Access(Box<dyn std::error::Error + Send + Sync>),
    #[error("invalid server {0:?}: {1}")]
    Server(String, &'static str),
}

/// Why a refresh brought nothing new.
#[derive(Debug, thiserror::Error)]
pub(super) enum RefreshError {
    #[error("{0}")]
    Http(String),
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error(transparent)]
    Cloud(#[from] CloudError),
}

/// Brings a mechanism's findings to the task that owns the state.
pub(super) struct Reporter {
    /// The first job that the mechanism runs for.
    pub(super) job: String,
    pub(super) provider: ProviderId,
    pub(super) queue: mpsc::WeakSender<Command>,
    pub(super) options: DiscoveryOptions,
}

impl Reporter {
    /// Groups without change should be the same `Arc` as before. `false` when nobody listens any more.
    pub(super) async fn report(&self, groups: Vec<Arc<TargetGroup>>) -> bool {
        let Some(queue) = self.queue.upgrade() else { return false };
        queue.send(Command::Report { provider: self.provider, groups }).await.is_ok()
    }
}

/// When a mechanism is asked again. Its first tick comes after one interval; late ticks are skipped.
pub(super) struct RefreshTimer(tokio::time::Interval);

impl RefreshTimer {
    pub(super) fn new(every: Duration) -> Self {
        let mut interval = tokio::time::interval_at(tokio::time::Instant::now() + every, every);
        interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
        Self(interval)
    }

    pub(super) async fn tick(&mut self) {
        self.0.tick().await;
    }
}
