//! Resolves the entries of a mapping, including those that the merge key `<<` adds.

use std::borrow::Cow;
use std::collections::HashMap;

use crate::{Content, Edge, Node, Position, Problem, Work};

/// Which value applies when a mapping has a key both directly and through a merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Precedence {
    /// The mapping's own value applies, wherever the merge key stands.
    Own,
    /// The value that comes later in the file applies.
    Later,
    /// Neither applies: the key is a [`Flaw::Duplicate`].
    Neither,
}

/// One key of a mapping with its value.
#[derive(Debug)]
pub struct Entry<'n, 't> {
    pub key: Cow<'n, str>,
    pub(crate) key_node: &'n Node<'t>,
    pub(crate) value: &'n Edge<'t>,
    /// Whether the entry was reached through an alias.
    pub(crate) is_aliased: bool,
}

/// An invalid key. The entry is left out, and the caller words the error.
#[derive(Debug)]
pub(crate) enum Flaw<'n, 't> {
    Duplicate { key: Cow<'n, str>, position: Position, first_line: usize },
    NotScalar(&'n Node<'t>),
}

/// The entries of a mapping, each key once, and the flaws in the order in which they were found.
#[derive(Debug, Default)]
pub(crate) struct Mapping<'n, 't> {
    pub(crate) entries: Vec<Entry<'n, 't>>,
    pub(crate) flaws: Vec<Flaw<'n, 't>>,
}

/// Resolves a mapping. Merged mappings and overridden entries are charged to `work` here. The caller charges the
/// entries that it decodes.
pub(crate) fn resolve<'n, 't>(
    node: &'n Node<'t>,
    is_aliased: bool,
    precedence: Precedence,
    work: &Work,
) -> Result<Mapping<'n, 't>, Problem> {
    let mut resolver = Resolver { mapping: Mapping::default(), index: HashMap::new(), precedence, work };
    resolver.add(node, is_aliased)?;
    Ok(resolver.mapping)
}

struct Resolver<'n, 't, 'w> {
    mapping: Mapping<'n, 't>,
    /// The position of each key in `mapping.entries`.
    index: HashMap<Cow<'n, str>, usize>,
    precedence: Precedence,
    work: &'w Work,
}

impl<'n, 't> Resolver<'n, 't, '_> {
    fn add(&mut self, node: &'n Node<'t>, is_aliased: bool) -> Result<(), Problem> {
        let Content::Mapping(pairs) = &node.content else {
            return Err(Problem::at(node, "map merge requires map or sequence of maps as the value"));
        };

        let mut own_lines: HashMap<Cow<'n, str>, usize> = HashMap::with_capacity(pairs.len());
        let mut deferred = None;
        for (key, value) in pairs {
            let key_node: &'n Node<'t> = &key.node;
            let Content::Scalar(scalar) = &key_node.content else {
                self.reject(Flaw::NotScalar(key_node), key_node, is_aliased)?;
                continue;
            };
            if scalar.is_merge() && self.precedence != Precedence::Own {
                self.merge(value, is_aliased)?;
                continue;
            }

            let key = scalar.text().map_err(|error| Problem::at(key_node, error))?;
            let position = key_node.position;
            match own_lines.insert(key.clone(), position.0) {
                Some(first_line) => self.reject(Flaw::Duplicate { key, position, first_line }, key_node, is_aliased)?,
                None if scalar.is_merge() => deferred = Some(value),
                None => self.insert(Entry { key, key_node, value, is_aliased })?,
            }
        }

        deferred.map_or(Ok(()), |value| self.merge(value, is_aliased))
    }

    fn insert(&mut self, entry: Entry<'n, 't>) -> Result<(), Problem> {
        let Some(&at) = self.index.get(&entry.key) else {
            self.index.insert(entry.key.clone(), self.mapping.entries.len());
            self.mapping.entries.push(entry);
            return Ok(());
        };
        let overridden = match self.precedence {
            Precedence::Own => entry,
            Precedence::Later => std::mem::replace(&mut self.mapping.entries[at], entry),
            Precedence::Neither => {
                let position = entry.key_node.position;
                let first_line = self.mapping.entries[at].key_node.position.0;
                let flaw = Flaw::Duplicate { key: entry.key, position, first_line };
                return self.reject(flaw, entry.key_node, entry.is_aliased);
            }
        };
        self.charge(&overridden.value.node, overridden.is_aliased)
    }

    fn merge(&mut self, value: &'n Edge<'t>, is_aliased: bool) -> Result<(), Problem> {
        let is_aliased = is_aliased || value.is_alias;
        let mut sources: Vec<&'n Edge<'t>> = match &value.node.content {
            Content::Sequence(items) if !(value.is_alias && self.precedence == Precedence::Own) => {
                items.iter().collect()
            }
            _ => vec![value],
        };
        // The first mapping of a list wins, so it has to be added last where later entries override earlier ones.
        if self.precedence != Precedence::Own {
            sources.reverse();
        }
        for source in sources {
            self.charge(&source.node, is_aliased || source.is_alias)?;
            self.add(&source.node, is_aliased || source.is_alias)?;
        }
        Ok(())
    }

    fn reject(&mut self, flaw: Flaw<'n, 't>, key_node: &Node<'_>, is_aliased: bool) -> Result<(), Problem> {
        self.mapping.flaws.push(flaw);
        self.charge(key_node, is_aliased)
    }

    fn charge(&self, node: &Node<'_>, is_aliased: bool) -> Result<(), Problem> {
        self.work.count(is_aliased).map_err(|error| Problem::at(node, error))
    }
}
