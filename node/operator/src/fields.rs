//! Converts the fields of an object to configuration keys by tables. A field that no table lists is never copied.

use std::collections::BTreeSet;

use pharos_model::{TenantId, duration};
use serde_json::{Map, Value};

use crate::kind::{Kind, ObjectId};
use crate::policy::Policy;
use crate::rejection::Rejection;
use crate::sources::{Reference, SourceKind, Sources, is_object_name};

/// Maximum size of what one object becomes. Its settings and Secrets are copied for each endpoint.
const EXPANDED_BYTES_MAX: usize = 8 << 20;
/// The shortest interval outside trusted namespaces.
const INTERVAL_MS_MIN: i64 = 1000;

pub(crate) type Keys = Map<String, Value>;

/// Rules, each with the names of its fields, separated by spaces. The key of a field is its name in snake case, unless
/// it is written as `name=key`. A later field replaces an earlier one with the same key.
pub(crate) type Fields = [(&'static str, Rule)];

/// How a field is converted. Empty strings, lists and objects count as absent.
#[derive(Clone, Copy)]
pub(crate) enum Rule {
    /// Copied. Never use this for a key that has keys of its own, which would bypass the tables.
    Plain,
    /// Copied even if it is empty.
    Verbatim,
    /// Copied, or replaced by this default.
    Or(fn() -> Value),
    Lowercase,
    Mapped(fn(&Value) -> Value),
    /// A duration between repetitions, which has a minimum.
    Interval,
    /// Names that get the prefix `NAMESPACE/NAME/`.
    Scoped,
    /// A `{name, key}` of a Secret.
    Secret,
    /// A `{secret}` or a `{configMap}`.
    SecretOrConfigMap,
    /// A map to lists of Secrets.
    SecretLists,
    /// An object, or a list of objects.
    Nested(&'static Fields),
    /// The fields of another table, in the same object.
    Include(&'static Fields),
    /// A field that uses the files, the environment or the identity of the node.
    Privileged(&'static Rule),
    /// A field that counts as absent unless its object meets the condition.
    When(fn(&Value) -> bool, &'static Rule),
    /// A field that the caller reads itself.
    Handled,
}

/// The state of one pass over an object.
pub(crate) struct Translator<'a> {
    pub(crate) policy: &'a Policy,
    pub(crate) id: ObjectId,
    pub(crate) tenant: TenantId,
    pub(crate) is_trusted: bool,
    /// Whether selectors and addresses get the operator's checks, which `pharos convert` does not apply.
    pub(crate) is_strict: bool,
    /// `None` yields placeholders for all values.
    pub(crate) sources: Option<&'a Sources>,
    pub(crate) references: BTreeSet<Reference>,
    pub(crate) ignored: BTreeSet<String>,
    /// The first value that `sources` lacks. The caller takes it after each job or receiver.
    pub(crate) missing: Option<Rejection>,
    /// The size of the result so far.
    pub(crate) bytes: usize,
}

impl<'a> Translator<'a> {
    pub(crate) fn new(policy: &'a Policy, id: ObjectId, tenant: TenantId, sources: Option<&'a Sources>) -> Self {
        let is_trusted = id.kind == Kind::Prometheus || policy.is_trusted(&id.namespace);
        let references = BTreeSet::new();
        let ignored = BTreeSet::new();
        Self { policy, id, tenant, is_trusted, is_strict: true, sources, references, ignored, missing: None, bytes: 0 }
    }

    /// Returns a translator for a second pass over the object, which reads the values of its Secrets.
    pub(crate) fn with_sources(&self, sources: &'a Sources) -> Self {
        Self::new(self.policy, self.id.clone(), self.tenant.clone(), Some(sources))
    }

    /// Converts the object at `path`, and records its other fields as ignored.
    pub(crate) fn convert(&mut self, path: &str, from: &Value, fields: &Fields) -> Result<Keys, Rejection> {
        if !from.is_object() && !from.is_null() {
            return Err(Rejection::at(path, "it must be an object"));
        }
        let mut to = Keys::new();
        let mut known = Vec::new();
        self.add(path, from, fields, &mut to, &mut known)?;
        let given = from.as_object().into_iter().flatten().filter(|(_, value)| !is_empty(value));
        let unknown = given.filter(|(name, _)| !known.contains(&name.as_str()));
        self.ignored.extend(unknown.map(|(name, _)| format!("{path}.{name}")));
        Ok(to)
    }

    fn add(
        &mut self,
        path: &str,
        from: &Value,
        fields: &Fields,
        to: &mut Keys,
        known: &mut Vec<&'static str>,
    ) -> Result<(), Rejection> {
        for &(names, rule) in fields {
            if let Rule::Include(included) = rule {
                self.add(path, from, included, to, known)?;
            }

            for entry in names.split_whitespace() {
                let (name, key) = entry.split_once('=').map_or((entry, None), |(name, key)| (name, Some(key)));
                known.push(name);
                let key = || key.map_or_else(|| snake_case(name), str::to_owned);

                let value = match (rule, &from[name]) {
                    (Rule::Or(default), value) if is_empty(value) => Some(default()),
                    (Rule::Verbatim, value) if !value.is_null() => Some(value.clone()),
                    (Rule::When(holds, _), _) if !holds(from) => None,
                    (_, value) if is_empty(value) => None,
                    (_, value) => self.value(&format!("{path}.{name}"), &key(), value, rule)?,
                };
                to.extend(value.map(|value| (key(), value)));
            }
        }
        Ok(())
    }

    fn value(&mut self, path: &str, key: &str, value: &Value, rule: Rule) -> Result<Option<Value>, Rejection> {
        let value = match rule {
            Rule::Handled | Rule::Include(_) => return Ok(None),
            Rule::Plain | Rule::Verbatim | Rule::Or(_) => value.clone(),
            Rule::Lowercase => map_texts(value, &str::to_lowercase),
            Rule::Scoped => map_texts(value, &|name| format!("{}/{}/{name}", self.id.namespace, self.id.name)),
            Rule::Mapped(map) => map(value),
            Rule::Interval => {
                let interval_ms = value.as_str().and_then(|text| duration::parse_ms(text).ok());
                if !self.is_trusted && interval_ms.is_some_and(|ms| (1..INTERVAL_MS_MIN).contains(&ms)) {
                    return Err(Rejection::at(path, "it must be at least 1s outside trusted namespaces"));
                }
                value.clone()
            }
            Rule::Secret => return self.source(path, key, SourceKind::Secret, value),
            Rule::SecretOrConfigMap => {
                return match (&value["secret"], &value["configMap"]) {
                    (secret, Value::Null) => self.source(path, key, SourceKind::Secret, secret),
                    (Value::Null, map) => self.source(path, key, SourceKind::ConfigMap, map),
                    _ => Err(Rejection::at(path, "it cannot have both secret and configMap")),
                };
            }
            Rule::SecretLists => {
                let mut lists = Keys::new();
                for (name, list) in value.as_object().into_iter().flatten() {
                    let values =
                        items(list).filter_map(|it| self.source(path, key, SourceKind::Secret, it).transpose());
                    lists.insert(name.clone(), values.collect::<Result<Value, _>>()?);
                }
                lists.into()
            }
            Rule::Nested(fields) if value.is_array() => {
                let item = |(at, item)| self.convert(&format!("{path}[{at}]"), item, fields);
                items(value).enumerate().map(item).collect::<Result<Value, _>>()?
            }
            Rule::Nested(fields) => {
                return Ok(Some(self.convert(path, value, fields)?).filter(|keys| !keys.is_empty()).map(Value::from));
            }
            Rule::Privileged(rule) => {
                if *value != false {
                    self.check_privilege(path)?;
                }
                return self.value(path, key, value, *rule);
            }
            Rule::When(_, rule) => return self.value(path, key, value, *rule),
        };
        Ok(Some(value))
    }

    pub(crate) fn check_privilege(&self, path: &str) -> Result<(), Rejection> {
        if !self.is_trusted {
            let reason = "it uses the files or the identity of the nodes, which only trusted namespaces may. Give \
                          credentials and certificates in a Secret";
            return Err(Rejection::at(path, reason));
        }
        let is_denied = self.policy.adopted_field("arbitraryFSAccessThroughSMs")["deny"] == true;
        if is_denied && self.id.kind == Kind::ServiceMonitor && path.ends_with("File") {
            return Err(Rejection::at(path, "arbitraryFSAccessThroughSMs of the Prometheus object denies it"));
        }
        Ok(())
    }

    /// Returns the value that a `{name, key}` refers to, which is always in the namespace of the object.
    fn source(&mut self, path: &str, key: &str, kind: SourceKind, from: &Value) -> Result<Option<Value>, Rejection> {
        let [name, entry] = ["name", "key"].map(|field| from[field].as_str().unwrap_or_default());
        // Go programs write an unset reference as `{key: ""}`.
        if name.is_empty() && (from.is_object() || from.is_null()) {
            return Ok(None);
        }

        if !is_object_name(name) {
            return Err(Rejection::at(path, format!("it needs the name and key of a {kind:?} in the same namespace")));
        }

        let reference = Reference { kind, namespace: self.id.namespace.clone(), name: name.to_owned() };
        self.references.insert(reference.clone());
        let found = self.sources.map(|sources| {
            let object = sources.get(&reference).ok_or_else(|| Rejection::Missing(reference.clone()))?;
            kind.value(object, entry).ok_or_else(|| Rejection::NoKey(reference.clone(), entry.to_owned()))
        });

        let text = match found {
            // A file with a URL often ends with a line break.
            Some(Ok(text)) if key.ends_with("url") => text.trim().to_owned(),
            Some(Ok(text)) => text,
            Some(Err(missing)) => {
                self.missing.get_or_insert(missing);
                placeholder(key, name, entry)
            }
            None => placeholder(key, name, entry),
        };

        self.charge(text.len())?;
        Ok(Some(text.into()))
    }

    /// Counts `bytes` towards the size of the result.
    pub(crate) fn charge(&mut self, bytes: usize) -> Result<(), Rejection> {
        self.bytes += bytes;
        if self.bytes > EXPANDED_BYTES_MAX {
            return Err(Rejection::at("spec", format!("its configuration is larger than {EXPANDED_BYTES_MAX} bytes")));
        }
        Ok(())
    }

    /// Converts fields of the adopted object, with its namespace and its privileges.
    pub(crate) fn convert_adopted(&mut self, path: &str, from: &Value, fields: &Fields) -> Result<Keys, Rejection> {
        let id = ObjectId::of(Kind::Prometheus, self.policy.adopted.as_ref().unwrap_or(&Value::Null));
        let mut adopted = Self::new(self.policy, id, self.tenant.clone(), self.sources);
        let keys = adopted.convert(path, from, fields)?;
        self.references.extend(adopted.references);
        self.missing = self.missing.take().or(adopted.missing);
        Ok(keys)
    }
}

/// Returns a value that is valid for the key, and tells the references apart if it can. It is never sent anywhere.
fn placeholder(key: &str, name: &str, entry: &str) -> String {
    match key {
        "secret_key" => "00000000-0000-0000-0000-000000000000".to_owned(),
        // Slack's `update_message` allows no other URL.
        "api_url" => "https://slack.com/api/chat.postMessage".to_owned(),
        _ => format!("https://secret.invalid/{name}/{}", entry.replace(|c: char| !c.is_ascii_alphanumeric(), "_")),
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(keys) => keys.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

fn map_texts(value: &Value, map: &dyn Fn(&str) -> String) -> Value {
    match value {
        Value::String(text) => map(text).into(),
        Value::Array(items) => items.iter().map(|item| map_texts(item, map)).collect(),
        other => other.clone(),
    }
}

/// Converts `ec2SDConfigs` to `ec2_sd_configs`.
fn snake_case(name: &str) -> String {
    let mut key = String::new();
    for (at, letter) in name.char_indices() {
        let follows_word = name[..at].ends_with(|before: char| !before.is_ascii_uppercase());
        let begins_word = at > 0 && name[at + 1..].starts_with(|after: char| after.is_ascii_lowercase());
        if letter.is_ascii_uppercase() && (follows_word || begins_word) {
            key.push('_');
        }
        key.push(letter.to_ascii_lowercase());
    }
    key
}

/// Returns the items of a list, and none for any other value.
pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Returns a string unless it is empty.
pub(crate) fn text(value: &Value) -> Option<&str> {
    value.as_str().filter(|text| !text.is_empty())
}

/// Returns whether a `{name, key}` refers to a Secret.
pub(crate) fn is_reference(value: &Value) -> bool {
    text(&value["name"]).is_some()
}

/// Removes the list at `key` and returns its items.
pub(crate) fn take_list(keys: &mut Keys, key: &str) -> Vec<Value> {
    match keys.remove(key) {
        Some(Value::Array(items)) => items,
        other => other.into_iter().collect(),
    }
}
