//! The objects that are known and the groups that they become. No IO: events go in, groups come out.
//!
//! Invariants: no group is made before all that its labels need is listed once; a group is made anew when an object that it was made
//! from changes, comes or goes.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use pharos_config::TargetGroup;
use pharos_config::discovery::AttachMetadata;
use tracing::warn;

use super::cache::{ObjectId, Objects};
use super::groups::{Reader, endpoints};
use super::kind::Kind;
use super::object::Object;
use super::plan::Watch;

/// What a watch tells.
#[derive(Debug)]
pub(super) enum Event {
    /// All objects that there are; others are gone.
    Listed(Vec<Object>),
    Changed(Object),
    Gone(Object),
    /// The first list could not be had, and targets are found without it.
    Unreadable,
    /// The account may not have it. Its namespace has no targets then.
    Forbidden,
}

/// What became of an object, as metrics count it.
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
    /// Objects of this kind become groups.
    kind: Kind,
    attach: AttachMetadata,
    objects: Objects,
    /// Watches that have told of nothing yet.
    waits_for: BTreeSet<usize>,
    /// Those that may not, with their namespaces: one that may not be read keeps no targets but its own.
    forbidden: BTreeMap<usize, Option<String>>,
    namespaces: Vec<Option<String>>,
    groups: BTreeMap<ObjectId, CachedGroup>,
    /// Which groups were made from an object, there or not.
    readers: HashMap<ObjectId, HashSet<ObjectId>>,
    /// Groups that are to be made anew.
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

    /// Takes what a watch tells, and tells `count` what became of each object.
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
            let text = "endpoints are missing in an object, for it can hold 1000: use \"role: endpointslice\" instead";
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

    /// Notes what has to be made anew for the sake of an object.
    fn touch(&mut self, id: &ObjectId) {
        if id.kind == self.kind {
            self.stale.insert(id.clone());
        }
        self.stale.extend(self.readers.get(id).into_iter().flatten().cloned());
    }

    /// Whether groups can be made and there are some to make. Also once when everything is there for the first time.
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

    /// Makes some groups anew. Answers whether one of them is not as it was.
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

    /// The groups that have targets.
    pub(super) fn groups(&self) -> Vec<Arc<TargetGroup>> {
        self.groups.values().map(|made| &made.group).filter(|group| !group.targets.is_empty()).cloned().collect()
    }
}
