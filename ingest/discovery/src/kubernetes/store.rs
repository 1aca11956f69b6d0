//! Holds the known objects and the target groups built from them. It does no IO: events go in and groups come out.
//!
//! Invariants:
//!
//! - No group is built until all objects that its labels need have been listed once.
//! - A group is rebuilt when an object that it depends on is changed, added or deleted.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use http::StatusCode;
use pharos_config::TargetGroup;
use pharos_config::discovery::AttachMetadata;
use tracing::warn;

use super::cache::{ObjectId, Objects};
use super::groups::{Reader, endpoints, node};
use super::kind::Kind;
use super::object::Object;
use super::plan::Watch;

/// An event from a watch.
#[derive(Debug)]
pub(super) enum Event<T = Object> {
    /// The complete list of objects. Objects that are not in it have been deleted.
    Listed(Vec<T>),
    Changed(T),
    Gone(T),
    /// The initial list of an optional watch failed, and discovery proceeds without it.
    Unreadable,
    /// The account is not allowed to list the objects, so the watch's namespace has no targets.
    Forbidden,
    /// The server has accepted the watch.
    Watching,
    /// A request of a mirror failed, and will be repeated.
    Failed {
        error: String,
        status: Option<StatusCode>,
    },
}

/// The type of a change to an object, as counted in metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Add,
    Update,
    Delete,
}

impl Change {
    pub(super) const ALL: [Self; 3] = [Self::Add, Self::Update, Self::Delete];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Add => "add",
            Self::Update => "update",
            Self::Delete => "delete",
        }
    }
}

pub(super) struct Store {
    /// The kind of the objects that become target groups.
    kind: Kind,
    attach: AttachMetadata,
    objects: Objects,
    /// The watches that have not reported anything yet.
    waits_for: BTreeSet<usize>,
    /// The forbidden watches, with their namespaces. A namespace that cannot be read holds back only its own targets.
    forbidden: BTreeMap<usize, Option<String>>,
    namespaces: Vec<Option<String>>,
    groups: BTreeMap<ObjectId, CachedGroup>,
    /// For each object, whether or not it exists, the groups that depend on it.
    readers: HashMap<ObjectId, HashSet<ObjectId>>,
    /// The groups that need to be rebuilt.
    stale: BTreeSet<ObjectId>,
}

struct CachedGroup {
    group: Arc<TargetGroup>,
    from: Vec<ObjectId>,
}

impl Store {
    pub(super) fn new(kind: Kind, attach: AttachMetadata, watches: &[Watch]) -> Self {
        Self {
            kind,
            attach,
            objects: Objects::default(),
            waits_for: (0..watches.len()).collect(),
            forbidden: BTreeMap::new(),
            namespaces: watches.iter().map(|watch| watch.namespace.clone()).collect(),
            groups: BTreeMap::new(),
            readers: HashMap::new(),
            stale: BTreeSet::new(),
        }
    }

    /// Applies an event from a watch, and calls `count` for each object that it affects.
    pub(super) fn apply(&mut self, watch: usize, event: Event, mut count: impl FnMut(Kind, Change)) {
        match event {
            Event::Listed(objects) => {
                let listed: HashSet<ObjectId> = objects.iter().map(ObjectId::of).collect();
                let gone: Vec<ObjectId> =
                    self.objects.of_watch(watch).filter(|id| !listed.contains(*id)).cloned().collect();
                gone.into_iter().for_each(|id| self.remove(id, &mut count));
                objects.into_iter().for_each(|object| self.insert(watch, object, &mut count));
                self.waits_for.remove(&watch);
                self.forbidden.remove(&watch);
            }
            Event::Changed(object) => self.insert(watch, object, &mut count),
            Event::Gone(object) => self.remove(ObjectId::of(&object), &mut count),
            Event::Watching | Event::Failed { .. } => {}
            Event::Unreadable => drop(self.waits_for.remove(&watch)),
            Event::Forbidden => {
                if self.waits_for.remove(&watch) {
                    self.forbidden.insert(watch, self.namespaces[watch].clone());
                }
            }
        }
    }

    fn insert(&mut self, watch: usize, object: Object, count: &mut impl FnMut(Kind, Change)) {
        let id = ObjectId::of(&object);
        let is_known = self.objects.get(&id).map(|known| *known == object);
        count(id.kind, if is_known.is_some() { Change::Update } else { Change::Add });
        if is_known == Some(true) {
            return;
        }
        if let (None, Object::Endpoints(new)) = (is_known, &object)
            && endpoints::is_over_capacity(new)
        {
            let text = "the Endpoints object is truncated to 1000 endpoints: use \"role: endpointslice\" instead";
            warn!(endpoints = &*id.key, "{text}");
        }
        self.touch(&id);
        self.objects.insert(id, watch, object);
    }

    fn remove(&mut self, id: ObjectId, count: &mut impl FnMut(Kind, Change)) {
        if self.objects.remove(&id).is_some() {
            count(id.kind, Change::Delete);
            self.touch(&id);
        }
    }

    /// Marks the groups that depend on an object as stale.
    fn touch(&mut self, id: &ObjectId) {
        if id.kind == self.kind {
            self.stale.insert(id.clone());
        }
        self.stale.extend(self.readers.get(id).into_iter().flatten().cloned());
    }

    /// Returns whether there are stale groups that can be rebuilt. No group can be built before the initial lists are
    /// complete.
    pub(super) fn is_stale(&self) -> bool {
        self.next_stale().is_some()
    }

    fn next_stale(&self) -> Option<&ObjectId> {
        if !self.is_complete() {
            return None;
        }
        self.stale.iter().find(|id| self.forbidden.values().flatten().all(|namespace| !id.is_in(namespace)))
    }

    pub(super) fn is_complete(&self) -> bool {
        self.waits_for.is_empty() && self.forbidden.values().all(Option::is_some)
    }

    /// Rebuilds up to `groups_max` stale groups. Returns whether any of them changed.
    pub(super) fn make(&mut self, groups_max: usize) -> bool {
        let mut is_changed = false;
        for _ in 0..groups_max {
            let Some(id) = self.next_stale().cloned() else { break };
            self.stale.remove(&id);
            is_changed |= self.make_one(id);
        }
        is_changed
    }

    fn make_one(&mut self, id: ObjectId) -> bool {
        let made = self.objects.get(&id).map(|object| Reader::new(&self.objects, &self.attach).build(object));
        let old = self.groups.remove(&id);
        for read in old.iter().flat_map(|old| &old.from) {
            if let Some(readers) = self.readers.get_mut(read) {
                readers.remove(&id);
                if readers.is_empty() {
                    self.readers.remove(read);
                }
            }
        }

        let old = old.map(|old| old.group);
        let Some((group, mut from)) = made else { return old.is_some_and(|old| !old.targets.is_empty()) };
        from.sort_unstable();
        from.dedup();
        from.shrink_to_fit();
        for read in &from {
            self.readers.entry(read.clone()).or_default().insert(id.clone());
        }

        let is_same = match &old {
            Some(old) => **old == group,
            None => group.targets.is_empty(),
        };
        let group = old.filter(|_| is_same).unwrap_or_else(|| Arc::new(group));
        self.groups.insert(id, CachedGroup { group, from });
        !is_same
    }

    /// Returns the groups that have targets.
    pub(super) fn groups(&self) -> Vec<Arc<TargetGroup>> {
        let all = self.groups.values().map(|made| &made.group);
        let mut groups: Vec<_> = all.filter(|group| !group.targets.is_empty()).cloned().collect();
        if self.kind == Kind::Node {
            node::mark_replaced(&mut groups);
        }
        groups
    }
}
