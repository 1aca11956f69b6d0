//! Queries all samples through a node's engine, and compares them with the model.

use pharos_model::causes::with_causes;
use pharos_node::views::VIEWS_DOCUMENT;
use pharos_query::view::Views;
use pharos_query::{QueryOptions, Value};

use super::writes::METRIC;
use super::{Run, tenant_id, usage};
use crate::cluster::{Violation, retry, until, within};
use crate::model::Key;
use crate::plan::{Sender, TENANTS};
use crate::process::Server;

const VIEW: &str = "global";

impl Run {
    pub(super) async fn define_view(&mut self) -> Result<(), Violation> {
        let server = self.cluster.heal().await?;
        let sources = TENANTS.map(|name| format!("{name}: {{tenant: {name}}}")).join(", ");
        let text = format!("views: {{{VIEW}: {{label: source, sources: {{{sources}}}}}}}");
        self.push_document(&server, VIEWS_DOCUMENT, &text).await?;
        until("the view is served", async || Ok(server.views.contains(VIEW))).await
    }

    pub(super) async fn check_any(&mut self) -> Result<(), Violation> {
        let Some(server) = self.cluster.any_server()? else { return Ok(()) };
        self.check(&server).await
    }

    /// A query may fail while the store is down, and for a while after any other fault. It may never be wrong.
    pub(super) async fn check(&mut self, server: &Server) -> Result<(), Violation> {
        for tenant in (0..TENANTS.len()).chain((self.metrics_read > 0).then_some(usage::TENANT)) {
            let found = if self.cluster.is_store_down() {
                let Ok(found) = within("a query", self.query(server, tenant)).await? else { continue };
                found
            } else {
                retry("a query", async || self.query(server, tenant).await).await?
            };
            self.allow_expiry(server);
            self.verified_samples += self.model.compare(tenant, &found)?;
        }
        Ok(())
    }

    async fn query(&self, server: &Server, tenant: usize) -> Result<Vec<(Key, f64)>, String> {
        if tenant == usage::TENANT {
            return usage::stored_reads(server).await;
        }
        // A restore without the state key leaves a view that has no sources, and whose queries fail.
        let (id, text) = match server.views.get(VIEW).filter(|view| !view.sources.is_empty()) {
            Some(view) => (view.name.clone(), format!("{METRIC}{{source=\"{}\"}}[5d]", TENANTS[tenant])),
            None => (tenant_id(tenant), format!("{METRIC}[5d]")),
        };
        let now_ms = self.cluster.world.clock.true_ms();
        let outcome = server.engine.instant(&id, &text, now_ms, QueryOptions::default()).await;
        let outcome = outcome.map_err(|error| with_causes(&error))?;
        let Value::Matrix(matrix) = outcome.value else { panic!("a range selector returns {:?}", outcome.value) };
        let mut found = Vec::new();
        for series in matrix {
            let number = |name| series.labels.get(name).and_then(|value| value.parse().ok()).expect("it was written");
            let sender = Sender { tenant, job: number("job") };
            let instance = number("instance");
            found.extend(series.samples.iter().map(|sample| (Key { sender, instance, ts: sample.ts }, sample.value)));
        }
        Ok(found)
    }
}
