//! The interpreter, which executes a parsed template with its data.

mod evaluate;

use std::iter;

use pharos_model::labels::quote;

use super::html::Page;
use super::library::{Definition, Library, Source};
use super::print::print;
use super::tree::{Branch, List, Node, Pipeline, Position};
use super::value::Value;
use super::{Environment, Stop};

/// Maximum depth of nested template calls. Go allows 100,000, but its stacks can grow.
const DEPTH_MAX: usize = 50;
/// Maximum combined nesting depth of control structures, template calls and parentheses. It is low enough to fit a
/// thread's stack.
const NESTING_MAX: usize = 200;

/// The resource limits of one run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Maximum number of nodes and commands executed, counting each iteration of a loop.
    pub(crate) steps: usize,
    /// Maximum size of the output.
    pub(crate) printed_bytes: usize,
}

/// A template with everything that is needed to run it.
#[derive(Clone, Copy)]
pub(crate) struct Job<'a> {
    pub(crate) template: &'a Definition,
    /// The templates that it may call.
    pub(crate) library: &'a Library,
    pub(crate) data: &'a Value,
    pub(crate) environment: &'a Environment<'a>,
    /// Renders a route label. It receives the label name and the nesting depth of the call.
    pub(crate) route_label: &'a dyn Fn(&str, usize) -> Result<String, Stop>,
    /// The nesting depth at which the run starts.
    pub(crate) nesting: usize,
    pub(crate) limits: Limits,
    /// Whether values are escaped for their context in HTML.
    pub(crate) is_html: bool,
    /// The result of `tenantID`.
    pub(crate) tenant: &'a str,
}

/// Runs a template and returns its output. An error gives the position of the failing part, followed by
/// `executing "NAME" at <PART>: ...`.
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
        Err(needs_query) => Err(needs_query),
    }
}

/// The control flow after a node.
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
    /// The template that is currently executing.
    template: &'a Definition,
    /// The position of the part that is being evaluated, for errors.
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
        let line = super::parse::line_of(text, position.at);
        let column = position.at - before.rfind('\n').map_or(0, |at| at + 1);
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

    /// Runs `run` one nesting level deeper.
    fn nested<T>(&mut self, run: impl FnOnce(&mut Self) -> Result<T, Stop>) -> Result<T, Stop> {
        if self.nesting == NESTING_MAX {
            return Err(Stop::failed(format!("exceeded the limit of {NESTING_MAX} nesting levels")));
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
            // The page applies the predefined escaper itself, at the right point among the other escapers.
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

    /// Runs `run` in a new scope, and drops the variables that it declares.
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
        // The range variables are set for each element, not to the whole collection.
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

        // The state is not restored on an error, because the run ends and the error must name this template.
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

/// Returns the keys and elements that a `range` iterates over. They are produced lazily, because an integer range can
/// be arbitrarily large.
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
