//! The traits that discovery mechanisms implement, and the channel through which they report targets.

use std::sync::Arc;
use std::time::Duration;

use pharos_config::TargetGroup;
use pharos_http_client::ClientError;
use pharos_http_client::cloud::CloudError;
use pharos_model::redact;
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use tracing::error;

use super::DiscoveryOptions;
use super::api::ApiError;
use super::command::{Command, ProviderId};

/// A mechanism that discovers targets for one configuration. Most mechanisms only need periodic refreshes and implement
/// [`Poll`] instead.
pub(super) trait Discoverer: Sized + Send + 'static {
    type Config: Clone;
    /// The mechanism's name in metrics and log lines.
    const NAME: &'static str;

    fn new(config: Self::Config, options: &DiscoveryOptions) -> Result<Self, DiscovererError>;

    /// Reports all current target groups whenever they change, until the receiver is gone.
    fn run(self, reporter: Reporter) -> impl Future<Output = ()> + Send;
}

/// A discovery mechanism that is refreshed periodically.
pub(super) trait Poll: Sized + Send + 'static {
    type Config: Clone;
    const NAME: &'static str;

    fn new(config: Self::Config, options: &DiscoveryOptions) -> Result<Self, DiscovererError>;
    /// Returns all current target groups.
    fn refresh(&mut self) -> impl Future<Output = Result<Vec<TargetGroup>, RefreshError>> + Send;
    /// Returns whether each source, such as a name or a file, has been read successfully at least once.
    fn is_complete(&self) -> bool {
        true
    }
    /// Returns the refresh interval.
    fn interval(&self) -> Duration;
    /// Waits until the next refresh is due.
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
        let clock = reporter.options.context.clock.clone();
        let metrics = reporter.options.metrics.clone();
        // Create the counter up front, so that the first failure shows as an increase.
        let failures = metrics.refresh_failures.with_label_values(&[name, &reporter.job]);

        let mut ticks = RefreshTimer::new(self.interval());
        loop {
            let started = clock.monotonic();
            let found = self.refresh().await;
            metrics.refreshed(name, &reporter.job, clock.monotonic().saturating_sub(started));

            match found {
                Ok(groups) => {
                    let is_complete = self.is_complete();
                    if !reporter.report_known(groups.into_iter().map(Arc::new).collect(), is_complete).await {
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

/// An error that prevents a mechanism from being created.
#[derive(Debug, thiserror::Error)]
pub(super) enum DiscovererError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A mechanism-specific error.
    #[error(transparent)]
    Access(Box<dyn std::error::Error + Send + Sync>),
    #[error("invalid server {:?}: {}", redact::url(.0), .1)]
    Server(String, &'static str),
}

/// An error that made a refresh fail.
#[derive(Debug, thiserror::Error)]
pub(super) enum RefreshError {
    #[error("{0}")]
    Http(String),
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error(transparent)]
    Cloud(#[from] CloudError),
}

/// Sends the target groups of a mechanism to the task that owns the discovery state.
pub(super) struct Reporter {
    /// The first job that the mechanism runs for.
    pub(super) job: String,
    pub(super) provider: ProviderId,
    pub(super) queue: mpsc::WeakSender<Command>,
    pub(super) options: DiscoveryOptions,
}

impl Reporter {
    /// Reports all current groups. An unchanged group should be the same `Arc` as before. Returns `false` if the
    /// receiver is gone.
    pub(super) async fn report(&self, groups: Vec<Arc<TargetGroup>>) -> bool {
        self.report_known(groups, true).await
    }

    /// Like `report`, for a mechanism that goes on without the sources that it has never been able to read.
    pub(super) async fn report_known(&self, groups: Vec<Arc<TargetGroup>>, is_complete: bool) -> bool {
        let Some(queue) = self.queue.upgrade() else { return false };
        queue.send(Command::Report { provider: self.provider, groups, is_complete }).await.is_ok()
    }
}

/// The timer for periodic refreshes. The first tick comes after one interval, and missed ticks are skipped.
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
