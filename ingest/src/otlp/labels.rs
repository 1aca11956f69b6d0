//! Builds the labels of OTLP points.
//!
//! In increasing order of precedence, the sources are: the point's attributes, promoted resource attributes (which only
//! fill gaps), `job` and `instance`, the scope labels, and the metric's own labels.

use std::borrow::Cow;
use std::collections::BTreeMap;

use pharos_model::labels::{METRIC_NAME, TYPE_LABEL, UNIT_LABEL};

use super::attributes::{Attribute, text_of};
use super::names::{NameError, Namer};
use super::series::put_label;
use super::settings::Settings;
use crate::wire::{BYTES, Reader, WireError};

/// The resource attributes that identify a process. `job` and `instance` are derived from them.
pub(super) const IDENTIFYING: [&str; 3] = ["service.namespace", "service.name", "service.instance.id"];

/// The labels that all points of a scope share.
#[derive(Clone, Debug, Default)]
pub(super) struct Shared {
    /// Labels for points that do not have them already.
    defaults: BTreeMap<String, Vec<u8>>,
    /// Labels that override those of a point. An empty value removes the point's label.
    fixed: BTreeMap<String, Vec<u8>>,
    /// The `fixed` labels, encoded as remote write label fields.
    fixed_fields: Vec<u8>,
}

impl Shared {
    /// Derives `job` and `instance` from the resource attributes.
    pub(super) fn of_target(resource: &[Attribute<'_>]) -> Result<Self, WireError> {
        let mut shared = Self::default();
        if let Some(name) = text_of(resource, "service.name")? {
            let namespace = text_of(resource, "service.namespace")?;
            let job = namespace.map_or(name.clone(), |namespace| [&namespace[..], b"/", &name].concat());
            shared.fix_any("job", job);
        }
        shared.fix_any("instance", text_of(resource, "service.instance.id")?.unwrap_or_default());
        shared.write_fixed();
        Ok(shared)
    }

    /// Returns the approximate size of a clone, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let bytes = |labels: &BTreeMap<String, Vec<u8>>| -> usize {
            labels.iter().map(|(name, value)| name.len() + value.len() + 64).sum()
        };
        bytes(&self.defaults) + bytes(&self.fixed)
    }

    pub(super) fn has_target(&self) -> bool {
        !self.fixed.is_empty()
    }

    /// Adds the resource attributes that the configuration promotes to labels.
    pub(super) fn promote(
        &mut self,
        resource: &[Attribute<'_>],
        settings: &Settings,
        namer: &Namer,
    ) -> Result<Result<(), NameError>, WireError> {
        for (key, value) in resource.iter().filter(|(key, _)| settings.promotes(key)) {
            match namer.label(&String::from_utf8_lossy(key)) {
                Ok(name) => drop(self.defaults.insert(name.into_owned(), value.text()?.into_owned())),
                Err(error) => return Ok(Err(error)),
            }
        }
        self.defaults.retain(|_, value| !value.is_empty());
        Ok(Ok(()))
    }

    /// Adds the name, version and attributes of a scope. A scope without a name is ignored.
    pub(super) fn add_scope(
        &mut self,
        scope: Option<Reader<'_>>,
        schema_url: &[u8],
        namer: &Namer,
    ) -> Result<Result<(), NameError>, WireError> {
        let Some(mut fields) = scope else { return Ok(Ok(())) };

        let mut name = &b""[..];
        let mut version = &b""[..];
        let attributes = super::attributes::read(fields, 3)?;
        while let Some(tag) = fields.tag()? {
            if let 1 | 2 = tag.field {
                tag.expect(BYTES)?;
                *(if tag.field == 1 { &mut name } else { &mut version }) = fields.bytes(tag.field)?;
            } else {
                fields.skip(tag)?;
            }
        }
        if name.is_empty() {
            return Ok(Ok(()));
        }

        for (key, value) in attributes {
            match namer.label(&format!("otel_scope_{}", String::from_utf8_lossy(key))) {
                Ok(name) => self.fix_any(&name, value.text()?.into_owned()),
                Err(error) => return Ok(Err(error)),
            }
        }

        let own = [("name", name), ("version", version), ("schema_url", schema_url)];
        self.fixed.extend(own.map(|(name, value)| (format!("otel_scope_{name}"), value.to_vec())));
        self.write_fixed();
        Ok(Ok(()))
    }

    /// Adds the metric's type and unit labels.
    pub(super) fn add_metadata(&mut self, metric_type: &str, unit: &str) {
        self.fix_any(TYPE_LABEL, metric_type.into());
        self.fix_any(UNIT_LABEL, unit.into());
        self.write_fixed();
    }

    fn fix_any(&mut self, name: &str, value: Vec<u8>) {
        if !value.is_empty() {
            self.fixed.insert(name.to_owned(), value);
        }
    }

    fn write_fixed(&mut self) {
        self.fixed_fields.clear();
        for (name, value) in self.fixed.iter().filter(|(_, value)| !value.is_empty()) {
            put_label(&mut self.fixed_fields, name.as_bytes(), value);
        }
    }
}

/// The encoded label fields of one point, without the metric name.
#[derive(Debug, Default)]
pub(super) struct PointLabels<'a> {
    fields: Vec<u8>,
    /// The end of the labels that all series of the point share. Only the label that some series replace comes after
    /// it.
    common_end: usize,
    /// The labels from the point's own attributes, sorted by name.
    own: Vec<(Cow<'a, str>, Cow<'a, [u8]>)>,
    /// The attribute key of each label in `own`, in the same order. Empty if keys and labels do not correspond one to
    /// one.
    keys: Vec<&'a [u8]>,
}

/// The reason why a point's labels cannot be built.
#[derive(Debug, thiserror::Error)]
pub(super) enum LabelsError {
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error(transparent)]
    Name(#[from] NameError),
}

impl<'a> PointLabels<'a> {
    /// Builds the labels of a point. `replaced` names the label that some of its series set to their own value.
    pub(super) fn build(
        &mut self,
        attributes: &mut [Attribute<'a>],
        shared: &Shared,
        namer: &Namer,
        ignored: &[&str],
        replaced: &str,
    ) -> Result<(), LabelsError> {
        // Sort, so that equal sets encode to equal bytes and colliding values are always joined in the same order.
        if !attributes.is_sorted_by_key(|(key, _)| *key) {
            attributes.sort_by_key(|(key, _)| *key);
        }

        // The points of a metric usually have the same keys, so the label names of the previous point can be reused.
        if ignored.is_empty() && !self.keys.is_empty() && attributes.iter().map(|(key, _)| key).eq(&self.keys) {
            for ((_, own), (_, value)) in self.own.iter_mut().zip(attributes.iter()) {
                *own = value.text()?;
            }
        } else {
            self.take(attributes, namer, ignored)?;
        }

        self.write(shared, replaced);
        Ok(())
    }

    fn take(&mut self, attributes: &[Attribute<'a>], namer: &Namer, ignored: &[&str]) -> Result<(), LabelsError> {
        self.own.clear();
        self.keys.clear();
        for (key, value) in attributes {
            if *key == METRIC_NAME.as_bytes() || ignored.iter().any(|name| name.as_bytes() == *key) {
                continue;
            }
            self.add(key, value.text()?, namer)?;
        }
        if namer.escapes && !self.own.is_sorted_by(|(a, _), (b, _)| a < b) {
            self.join();
        } else if self.own.len() == attributes.len() {
            self.keys.extend(attributes.iter().map(|(key, _)| *key));
        }
        Ok(())
    }

    fn add(&mut self, key: &'a [u8], value: Cow<'a, [u8]>, namer: &Namer) -> Result<(), NameError> {
        let key = match std::str::from_utf8(key) {
            Ok(key) => Cow::Borrowed(key),
            Err(_) => String::from_utf8_lossy(key),
        };
        let name = match (namer.escapes, key) {
            (false, key) => key,
            (true, Cow::Borrowed(key)) => namer.label(key)?,
            (true, Cow::Owned(key)) => Cow::Owned(namer.label(&key)?.into_owned()),
        };
        self.own.push((name, value));
        Ok(())
    }

    /// Joins the values of labels whose names collide after escaping, in attribute order.
    #[cold]
    fn join(&mut self) {
        self.own.sort_by(|(a, _), (b, _)| a.cmp(b));
        self.own.dedup_by(|(name, value), (before, joined)| {
            if name != before {
                return false;
            }
            if joined.is_empty() {
                *joined = std::mem::take(value);
            } else {
                joined.to_mut().push(b';');
                joined.to_mut().extend_from_slice(value);
            }
            true
        });
    }

    fn write(&mut self, shared: &Shared, replaced: &str) {
        let Self { fields, common_end, own, .. } = self;
        let own = &own[..];
        fields.clear();

        let is_fixed = |name: &str| name == METRIC_NAME || shared.fixed.contains_key(name);
        let is_own = |name: &str| value_of(own, name).is_some();
        let own = own.iter().map(|(name, value)| (&**name, &**value)).filter(|(_, value)| !value.is_empty());
        let defaults = shared.defaults.iter().map(|(name, value)| (name.as_str(), &value[..]));

        let mut last = None;
        for (name, value) in own.chain(defaults.filter(|(name, _)| !is_own(name))).filter(|(name, _)| !is_fixed(name)) {
            if name == replaced {
                last = Some(value);
            } else {
                put_label(fields, name.as_bytes(), value);
            }
        }

        fields.extend_from_slice(&shared.fixed_fields);
        *common_end = fields.len();
        if let Some(value) = last {
            put_label(fields, replaced.as_bytes(), value);
        }
    }

    pub(super) fn all(&self) -> &[u8] {
        &self.fields
    }

    /// Returns the label fields without the replaced label.
    pub(super) fn common(&self) -> &[u8] {
        &self.fields[..self.common_end]
    }

    pub(super) fn has(&self, name: &str) -> bool {
        value_of(&self.own, name).is_some()
    }
}

fn value_of<'o>(own: &'o [(Cow<'_, str>, Cow<'_, [u8]>)], name: &str) -> Option<&'o [u8]> {
    let found = own.binary_search_by(|(known, _)| (**known).cmp(name)).ok()?;
    Some(&*own[found].1).filter(|value| !value.is_empty())
}
