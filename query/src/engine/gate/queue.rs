//! Decides which waiting query starts next: one of the tenant that runs the fewest. Tenants that run equally many take
//! turns.

use std::collections::{BTreeMap, HashMap};

use pharos_model::TenantId;
use prometheus::IntGauge;
use tokio::sync::oneshot;

/// A position in the order of arrival.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

/// Which of a tenant's waiting queries starts.
#[derive(Clone, Copy, Debug)]
pub(super) enum Order {
    OldestFirst,
    NewestFirst,
}

/// The number of a tenant's running queries, and its turn. The lowest rank is served first.
type Rank = (usize, Ticket);

#[derive(Debug)]
pub(super) struct FairQueue {
    /// The tenants that have running or waiting queries.
    tenants: HashMap<TenantId, Queries>,
    /// The tenants that have waiting queries.
    by_rank: BTreeMap<Rank, TenantId>,
    running: usize,
    waiting: usize,
    last_ticket: Ticket,
    queued: Option<IntGauge>,
}

#[derive(Debug, Default)]
struct Queries {
    running: usize,
    waiting: BTreeMap<Ticket, oneshot::Sender<()>>,
    /// Renewed whenever the tenant is served, so that a long backlog does not win every tie.
    turn: Ticket,
}

impl Queries {
    fn rank(&self) -> Option<Rank> {
        (!self.waiting.is_empty()).then_some((self.running, self.turn))
    }
}

impl FairQueue {
    pub(super) fn new(queued: Option<IntGauge>) -> Self {
        Self {
            tenants: HashMap::new(),
            by_rank: BTreeMap::new(),
            running: 0,
            waiting: 0,
            last_ticket: Ticket(0),
            queued,
        }
    }

    pub(super) fn running(&self) -> usize {
        self.running
    }

    pub(super) fn all_waiting(&self) -> usize {
        self.waiting
    }

    pub(super) fn waiting_tenants(&self) -> usize {
        self.by_rank.len()
    }

    pub(super) fn waiting(&self, tenant: &TenantId) -> usize {
        self.tenants.get(tenant).map_or(0, |queries| queries.waiting.len())
    }

    /// Returns whether a tenant waits although none of its queries runs.
    pub(super) fn has_idle_tenant(&self) -> bool {
        self.by_rank.keys().next().is_some_and(|(running, _)| *running == 0)
    }

    /// Counts a query that starts without waiting.
    pub(super) fn start(&mut self, tenant: &TenantId) {
        self.running += 1;
        self.update(tenant, |queries| queries.running += 1);
    }

    pub(super) fn finish(&mut self, tenant: &TenantId) {
        self.running -= 1;
        self.update(tenant, |queries| queries.running -= 1);
    }

    /// Adds a waiting query. The receiver is notified when the query counts as running.
    pub(super) fn push(&mut self, tenant: &TenantId) -> (Ticket, oneshot::Receiver<()>) {
        let ticket = self.next_ticket();
        let (start, started) = oneshot::channel();
        self.update(tenant, |queries| {
            if queries.waiting.is_empty() {
                queries.turn = ticket;
            }
            queries.waiting.insert(ticket, start);
        });
        self.count_queued(1);
        (ticket, started)
    }

    /// Removes a waiting query. Returns `false` if it has already started.
    pub(super) fn cancel(&mut self, tenant: &TenantId, ticket: Ticket) -> bool {
        let was_waiting = self.update(tenant, |queries| queries.waiting.remove(&ticket).is_some());
        self.count_queued(-i64::from(was_waiting));
        was_waiting
    }

    pub(super) fn start_next(&mut self, order: Order) {
        let tenant = self.by_rank.values().next().cloned().expect("a query is waiting");
        let turn = self.next_ticket();
        let (_, start) = self.update(&tenant, |queries| {
            queries.running += 1;
            queries.turn = turn;
            let next = match order {
                Order::OldestFirst => queries.waiting.pop_first(),
                Order::NewestFirst => queries.waiting.pop_last(),
            };
            next.expect("only a tenant with waiting queries has a rank")
        });
        self.running += 1;
        self.count_queued(-1);
        // If the query is just being canceled, it finds that it has started and releases the permit.
        let _ = start.send(());
    }

    fn count_queued(&mut self, change: i64) {
        self.waiting = self.waiting.saturating_add_signed(change as isize);
        if let Some(queued) = &self.queued {
            queued.add(change);
        }
    }

    fn next_ticket(&mut self) -> Ticket {
        self.last_ticket.0 += 1;
        self.last_ticket
    }

    /// Changes a tenant's queries, keeps its rank up to date, and forgets it once it is idle.
    fn update<T>(&mut self, tenant: &TenantId, change: impl FnOnce(&mut Queries) -> T) -> T {
        let queries = self.tenants.entry(tenant.clone()).or_default();
        if let Some(rank) = queries.rank() {
            self.by_rank.remove(&rank);
        }
        let result = change(queries);
        if let Some(rank) = queries.rank() {
            self.by_rank.insert(rank, tenant.clone());
        } else if queries.running == 0 {
            self.tenants.remove(tenant);
        }
        result
    }
}
