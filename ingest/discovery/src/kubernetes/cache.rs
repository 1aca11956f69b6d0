//! The cache of known objects, keyed by kind, namespace and name.

use std::collections::HashMap;
use std::sync::Arc;

use super::kind::Kind;
use super::object::{Object, key};

/// The unique identifier of an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct ObjectId {
    pub(super) kind: Kind,
    /// The namespace and name, as formatted by [`key`].
    pub(super) key: Arc<str>,
}

impl ObjectId {
    pub(super) fn new(kind: Kind, namespace: &str, name: &str) -> Self {
        Self { kind, key: key(namespace, name).into() }
    }

    pub(super) fn of(object: &Object) -> Self {
        Self { kind: object.kind(), key: object.meta().key().into() }
    }

    pub(super) fn is_in(&self, namespace: &str) -> bool {
        self.key.strip_prefix(namespace).is_some_and(|rest| rest.starts_with('/'))
    }
}

/// All known objects, each with the index of the watch that reported it.
#[derive(Debug, Default)]
pub(super) struct Objects(HashMap<ObjectId, (usize, Object)>);

impl Objects {
    pub(super) fn get(&self, id: &ObjectId) -> Option<&Object> {
        self.0.get(id).map(|(_, object)| object)
    }

    pub(super) fn of_watch(&self, watch: usize) -> impl Iterator<Item = &ObjectId> {
        self.0.iter().filter(move |(_, (of, _))| *of == watch).map(|(id, _)| id)
    }

    pub(super) fn insert(&mut self, id: ObjectId, watch: usize, object: Object) {
        self.0.insert(id, (watch, object));
    }

    pub(super) fn remove(&mut self, id: &ObjectId) -> Option<Object> {
        self.0.remove(id).map(|(_, object)| object)
    }
}
