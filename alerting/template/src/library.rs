//! Sets of named templates. Each template keeps its source text, so that errors can show positions in it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::functions::Function;
use super::parse;
use super::tree::{List, is_blank};

/// The source of templates: a file, a configuration field or a label.
#[derive(Debug)]
pub(crate) struct Source {
    /// The name that errors show.
    pub(crate) name: String,
    pub(crate) text: String,
}

#[derive(Debug)]
pub(crate) struct Definition {
    pub(crate) name: String,
    pub(crate) source: Arc<Source>,
    pub(crate) body: List,
}

/// Templates by name. Clones share the templates.
#[derive(Clone, Debug, Default)]
pub(crate) struct Library(BTreeMap<String, Arc<Definition>>);

impl Library {
    /// Parses a source and adds it under the source's name, along with the templates that it defines. A definition
    /// replaces an existing one, unless the new one is blank.
    pub(crate) fn read(
        &mut self,
        source: Source,
        find: fn(&str) -> Option<&'static Function>,
    ) -> Result<Arc<Definition>, String> {
        let tree = parse::parse(&source.name, &source.text, find)?;
        let source = Arc::new(source);
        for (name, body) in tree.defined {
            self.add(Definition { name, source: Arc::clone(&source), body });
        }
        let whole = Definition { name: source.name.clone(), source, body: tree.body };
        Ok(self.add(whole))
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Definition> {
        self.0.get(name).map(|definition| &**definition)
    }

    fn add(&mut self, definition: Definition) -> Arc<Definition> {
        let definition = Arc::new(definition);
        if !is_blank(&definition.body) || !self.0.contains_key(&definition.name) {
            self.0.insert(definition.name.clone(), Arc::clone(&definition));
        }
        definition
    }
}
