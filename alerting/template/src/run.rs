//! Runs a template over its data.

mod evaluate;

use std::iter;

use pharos_model::labels::quote;

use super::html::Page;
use super::library::{Definition, Library, Source};
use super::print::print;
use super::tree::{Branch, List, Node, Pipeline, Position};
use super::value::Value;
use super::{Environment, Stop};

/// Most templates within each other. Go has 100,000, and a stack that grows.
const DEPTH_MAX: usize = 50;
/// Most controls, templates and parentheses around any part that runs: what a thread's stack surely holds.
const NESTING_MAX: usize = 200;

/// How much one run may do.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Most nodes and commands that it works through, loops counted as often as they run.
    pub(crate) steps: usize,
    /// Longest text that it may print.
    pub(crate) printed_bytes: usize,
}

/// What is to run, over what.
#[derive(Clone, Copy)]
pub(crate) struct Job<'a> {
    pub(crate) template: &'a Definition,
    /// Those that it may call.
    pub(crate) library: &'a Library,
    pub(crate) data: &'a Value,
    pub(crate) environment: &'a Environment<'a>,
    /// What a label of the route prints, with how much is around the call.
    pub(crate) route_label: &'a dyn Fn(&str, usize) -> Result<String, Stop>,
    /// What is around the whole already.
    pub(crate) nesting: usize,
    pub(crate) limits: Limits,
    /// Whether values are escaped for their place in a page.
    pub(crate) is_html: bool,
}

/// The text that a template prints. Errors say `executing "NAME" at <PART>: ...`, behind the place of the part.
pub(crate) fn run(job: Job<'_>) -> Result<String, Stop> {
    let mut runner = Runner {
        job,
        out: String::new(),
        page: job.is_html.then(Page::default),
        variables: vec![("$".to_owned(), job.data.clone())],
        template: job.template,
        at: None,
        steps: 0,
        depth: 0,
        nesting: job.nesting,
    };
    match runner.list(&job.template.body, job.data) {
        Ok(Flow::On | Flow::Break | Flow::Continue) => Ok(runner.out),
        Err(Stop::Failed(message)) => Err(Stop::Failed(runner.placed(&message))),
        Err(unanswered) => Err(unanswered),
    }
}

/// What follows a node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flow {
    On,
    Break,
    Continue,
}

struct Runner<'a> {
    job: Job<'a>,
    out: String,
    page: Option<Page>,
    variables: Vec<(String, Value)>,
    /// The one that runs.
    template: &'a Definition,
    /// What is looked at, for errors.
    at: Option<&'a Position>,
    steps: usize,
    depth: usize,
    nesting: usize,
}

impl<'a> Runner<'a> {
    fn placed(&self, message: &str) -> String {
        let Source { name, text } = &*self.template.source;
        let Some(position) = self.at else { return format!("template: {name}: {message}") };
        let before = &text[..position.at];
        let (line, column) =
            (super::parse::line_of(text, position.at), position.at - before.rfind('\n').map_or(0, |at| at + 1));
        let template = quote(&self.template.name);
        let part = position.shown.as_deref().unwrap_or(&text[position.span.clone()]);
        format!("template: {name}:{line}:{column}: executing {template} at <{part}>: {message}")
    }

    fn written(&self, position: &Position) -> &'a str {
        &self.template.source.text[position.span.clone()]
    }

    fn step(&mut self) -> Result<(), Stop> {
        self.steps(1)
    }

    fn steps(&mut self, count: usize) -> Result<(), Stop> {
        self.steps += count;
        let max = self.job.limits.steps;
        if self.steps > max {
            return Err(Stop::failed(format!("exceeded the limit of {max} steps")));
        }
        Ok(())
    }

    fn print(&mut self, text: &str) -> Result<(), Stop> {
        let max = self.job.limits.printed_bytes;
        if self.out.len() + text.len() > max {
            return Err(Stop::failed(format!("exceeded the limit of {max} bytes")));
        }
        self.out.push_str(text);
        Ok(())
    }

    /// Runs something that is within another part.
    fn nested<T>(&mut self, run: impl FnOnce(&mut Self) -> Result<T, Stop>) -> Result<T, Stop> {
        if self.nesting == NESTING_MAX {
            return Err(Stop::failed(format!("exceeded the limit of {NESTING_MAX} parts within each other")));
        }
        self.nesting += 1;
        let result = run(self);
        self.nesting -= 1;
        result
    }

    fn list(&mut self, list: &'a List, dot: &Value) -> Result<Flow, Stop> {
        self.nested(|runner| {
            for node in list {
                match runner.node(node, dot)? {
                    Flow::On => {}
                    leaves => return Ok(leaves),
                }
            }
            Ok(Flow::On)
        })
    }

    fn node(&mut self, node: &'a Node, dot: &Value) -> Result<Flow, Stop> {
        self.step()?;
        match node {
            Node::Text(text) => match &mut self.page {
                Some(page) => {
                    let literal = page.literal(text);
                    self.print(&literal)?;
                }
                None => self.print(text)?,
            },
            Node::Action(pipeline) if pipeline.variables.is_empty() => self.action(pipeline, dot)?,
            Node::Action(pipeline) => drop(self.pipeline(pipeline, dot)?),
            Node::If(branch) => return self.scoped(|runner| runner.choose(branch, dot, false)),
            Node::With(branch) => return self.scoped(|runner| runner.choose(branch, dot, true)),
            Node::Range(branch) => return self.scoped(|runner| runner.range(branch, dot)),
            Node::Template { position, name, data } => self.call(position, name, data.as_ref(), dot)?,
            Node::Break => return Ok(Flow::Break),
            Node::Continue => return Ok(Flow::Continue),
        }
        Ok(Flow::On)
    }

    /// Prints the value of a pipeline.
    fn action(&mut self, pipeline: &'a Pipeline, dot: &Value) -> Result<(), Stop> {
        if self.page.is_none() {
            let value = self.pipeline(pipeline, dot)?;
            return self.print(&value.to_string());
        }
        let (last, before) = pipeline.commands.split_last().expect("the parser wants a command");
        let (value, predefined) = match last.escaper() {
            None => (self.pipeline(pipeline, dot)?, None),
            // The page does what it would do, at the right moment.
            Some((escaper, arguments)) => {
                self.at = Some(&pipeline.position);
                let piped = self.commands(before, dot)?;
                let mut values = Vec::new();
                for argument in arguments {
                    values.push(self.operand(argument, dot)?);
                }
                values.extend(piped);
                let value = if values.len() == 1 { values.remove(0) } else { Value::text(print(&values)) };
                (value, Some(escaper))
            }
        };
        let text = self.page.as_mut().map(|page| page.value(&value, predefined)).unwrap_or_default();
        self.print(&text)
    }

    /// Forgets the variables that come up in `run`.
    fn scoped<T>(&mut self, run: impl FnOnce(&mut Self) -> Result<T, Stop>) -> Result<T, Stop> {
        let known = self.variables.len();
        let result = run(self);
        self.variables.truncate(known);
        result
    }

    fn choose(&mut self, branch: &'a Branch, dot: &Value, takes_dot: bool) -> Result<Flow, Stop> {
        let value = self.pipeline(&branch.pipeline, dot)?;
        match value.is_true() {
            true if takes_dot => self.list(&branch.body, &value),
            true => self.list(&branch.body, dot),
            false => self.list(&branch.otherwise, dot),
        }
    }

    fn range(&mut self, branch: &'a Branch, dot: &Value) -> Result<Flow, Stop> {
        // Set for each element, not to the whole.
        let known = self.variables.len();
        let over = self.pipeline(&branch.pipeline, dot)?;
        if !branch.pipeline.assigns {
            self.variables.truncate(known);
        }
        let mut elements = elements(&over, &branch.pipeline)?.peekable();
        if elements.peek().is_none() {
            return self.list(&branch.otherwise, dot);
        }
        for (key, element) in elements {
            self.step()?;
            let flow = self.scoped(|runner| {
                match &branch.pipeline.variables[..] {
                    [] => {}
                    [only] => runner.set(only, element.clone(), branch.pipeline.assigns),
                    [first, second, ..] => {
                        runner.set(first, key, branch.pipeline.assigns);
                        runner.set(second, element.clone(), branch.pipeline.assigns);
                    }
                }
                runner.list(&branch.body, &element)
            })?;
            if flow == Flow::Break {
                break;
            }
        }
        Ok(Flow::On)
    }

    fn call(
        &mut self,
        position: &'a Position,
        name: &'a str,
        data: Option<&'a Pipeline>,
        dot: &Value,
    ) -> Result<(), Stop> {
        self.at = Some(position);
        let Some(template) = self.job.library.get(name) else {
            return Err(Stop::failed(format!("template {} not defined", quote(name))));
        };
        if self.depth == DEPTH_MAX {
            return Err(Stop::failed(format!("exceeded maximum template depth ({DEPTH_MAX})")));
        }
        let data = data.map_or(Ok(Value::Missing), |data| self.pipeline(data, dot))?;
        let outer = std::mem::replace(&mut self.variables, vec![("$".to_owned(), data.clone())]);
        let caller = std::mem::replace(&mut self.template, template);
        self.depth += 1;
        // On an error nothing follows, and it is of this template.
        self.list(&template.body, &data)?;
        self.depth -= 1;
        (self.variables, self.template) = (outer, caller);
        Ok(())
    }

    fn set(&mut self, name: &str, value: Value, is_known: bool) {
        match self.variables.iter_mut().rev().find(|(known, _)| is_known && known == name) {
            Some((_, old)) => *old = value,
            None => self.variables.push((name.to_owned(), value)),
        }
    }
}

/// What a range goes through, each with its key. They are made one by one: a number may be any.
fn elements<'v>(over: &'v Value, pipeline: &Pipeline) -> Result<Box<dyn Iterator<Item = (Value, Value)> + 'v>, Stop> {
    let numbered = |(i, value): (usize, Value)| (Value::Int(i as i64), value);
    Ok(match over {
        Value::Missing => Box::new(iter::empty()),
        Value::Samples(samples) => Box::new(samples.iter().cloned().map(Value::Sample).enumerate().map(numbered)),
        Value::List(list) => Box::new(list.items.iter().cloned().enumerate().map(numbered)),
        Value::Labels(labels) => {
            Box::new(labels.iter().map(|label| (Value::text(label.name), Value::text(label.value))))
        }
        Value::Set(set) => Box::new(set.iter().map(|(name, value)| (Value::text(name), Value::text(value)))),
        Value::Map(map) => Box::new(map.entries.iter().map(|(name, value)| (Value::text(name), value.clone()))),
        Value::Int(count) if pipeline.variables.len() < 2 => {
            Box::new((0..*count).map(|i| (Value::Missing, Value::Int(i))))
        }
        Value::Int(count) => {
            return Err(Stop::failed(format!("can't use {count} to iterate over more than one variable")));
        }
        other => return Err(Stop::failed(format!("range can't iterate over {other}"))),
    })
}
