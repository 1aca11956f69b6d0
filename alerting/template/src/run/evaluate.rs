//! Evaluation of pipelines, commands and operands.

use super::{Runner, Stop};
use crate::functions::{Function, Run, Type};
use crate::html::Predefined;
use crate::number::Number;
use crate::tree::{Command, Operand, Pipeline, Position, Term};
use crate::value::Value;
use crate::value::collection::check_bytes;

/// A function call with its explicit arguments.
struct Call<'a> {
    function: &'static Function,
    arguments: &'a [Operand],
    position: &'a Position,
}

impl<'a> Runner<'a> {
    pub(super) fn pipeline(&mut self, pipeline: &'a Pipeline, dot: &Value) -> Result<Value, Stop> {
        self.at = Some(&pipeline.position);
        let value = self.commands(&pipeline.commands, dot)?.expect("the parser wants a command");
        for name in &pipeline.variables {
            self.set(name, value.clone(), pipeline.assigns);
        }
        Ok(value)
    }

    pub(super) fn commands(&mut self, commands: &'a [Command], dot: &Value) -> Result<Option<Value>, Stop> {
        let mut last = None;
        for command in commands {
            self.step()?;
            last = Some(self.command(command, dot, last)?);
        }
        Ok(last)
    }

    /// Evaluates a command. `piped` is the value of the previous command in the pipeline.
    fn command(&mut self, command: &'a Command, dot: &Value, piped: Option<Value>) -> Result<Value, Stop> {
        let (first, arguments) = command.operands.split_first().expect("the parser wants an operand");
        self.at = Some(&first.position);
        if let (Term::Function(function), []) = (&first.term, &first.fields[..]) {
            return self.function(Call { function, arguments, position: &command.position }, dot, piped);
        }

        if !first.fields.is_empty() {
            let receiver = self.term(first, dot)?;
            let (last, before) = first.fields.split_last().expect("looked at above");
            let receiver =
                before.iter().try_fold(receiver, |value, field| value.field(field, &[])).map_err(Stop::Failed)?;

            let at = self.at;
            let mut given = Vec::new();
            for argument in arguments {
                given.push(self.operand(argument, dot)?);
            }
            given.extend(piped);
            self.at = at;

            return receiver.field(last, &given).map_err(Stop::Failed);
        }

        if !arguments.is_empty() || piped.is_some() {
            let part = self.written(&first.position);
            return Err(Stop::failed(format!("can't give argument to non-function {part}")));
        }
        if matches!(first.term, Term::Nil) {
            return Err(Stop::failed("nil is not a command"));
        }

        self.term(first, dot)
    }

    fn function(&mut self, call: Call<'a>, dot: &Value, piped: Option<Value>) -> Result<Value, Stop> {
        let Call { function, arguments, position } = call;
        let name = function.name;
        let given = arguments.len() + usize::from(piped.is_some());
        let wanted = function.takes.len();
        if function.more.is_some() && given < wanted {
            return Err(Stop::failed(format!("wrong number of args for {name}: want at least {wanted} got {given}")));
        }
        if function.more.is_none() && given != wanted {
            return Err(Stop::failed(format!("wrong number of args for {name}: want {wanted} got {given}")));
        }

        let type_of = |at: usize| function.takes.get(at).copied().or(function.more).unwrap_or(Type::Any);
        let mut values = Vec::with_capacity(given);
        for (at, argument) in arguments.iter().enumerate() {
            let value = self.argument(argument, dot, type_of(at))?;
            if matches!(function.run, Run::First(wanted) if value.is_true() == wanted) {
                return Ok(value);
            }
            values.push(value);
        }
        if let Some(value) = piped {
            values.push(checked(value, type_of(arguments.len()))?);
        }

        self.steps(values.iter().map(Value::copying_steps).sum())?;
        let result = match function.run {
            Run::First(_) => return Ok(values.pop().expect("one is required")),
            Run::Call(call) => call(self.job.environment, &values),
            Run::Tenant => Ok(Value::text(self.job.tenant)),
            Run::RouteLabel => (self.job.route_label)(&values[0].to_string(), self.nesting).map(Value::text),
        };

        let result = result.and_then(|value| {
            self.steps(value.copying_steps())?;
            if let Value::Text(text) = &value {
                check_bytes(text.len())?;
            }
            Ok(value)
        });

        result.map_err(|stop| match stop {
            Stop::Failed(message) => {
                self.at = Some(position);
                Stop::Failed(format!("error calling {name}: {message}"))
            }
            needs_query => needs_query,
        })
    }

    fn argument(&mut self, argument: &'a Operand, dot: &Value, wanted: Type) -> Result<Value, Stop> {
        let value = self.operand(argument, dot)?;
        if argument.fields.is_empty() && !wanted.takes(&value) {
            let part = self.written(&argument.position);
            match argument.term {
                Term::Nil => return Err(Stop::failed(format!("cannot assign nil to {}", wanted.name()))),
                Term::Bool(_) | Term::Number(_) | Term::Text(_) if wanted == Type::Text => {
                    return Err(Stop::failed(format!("expected string; found {part}")));
                }
                Term::Bool(_) | Term::Number(_) | Term::Text(_) => {
                    return Err(Stop::failed(format!("can't handle {part} for arg of type {}", wanted.name())));
                }
                _ => {}
            }
        }
        checked(value, wanted)
    }

    pub(super) fn operand(&mut self, operand: &'a Operand, dot: &Value) -> Result<Value, Stop> {
        self.at = Some(&operand.position);
        let value = self.term(operand, dot)?;
        operand.fields.iter().try_fold(value, |value, field| value.field(field, &[])).map_err(Stop::Failed)
    }

    fn term(&mut self, operand: &'a Operand, dot: &Value) -> Result<Value, Stop> {
        Ok(match &operand.term {
            Term::Dot => dot.clone(),
            Term::Nil => Value::Missing,
            Term::Bool(value) => Value::Bool(*value),
            Term::Number(Number::Int(number)) => Value::Int(*number),
            Term::Number(Number::Float(number)) => Value::Float(*number),
            Term::Text(text) => Value::Text(text.clone()),
            Term::Variable(name) => {
                let known = self.variables.iter().rev().find(|(known, _)| known == name);
                known
                    .map(|(_, value)| value.clone())
                    .ok_or_else(|| Stop::failed(format!("undefined variable: {name}")))?
            }
            Term::Function(function) => {
                self.function(Call { function, arguments: &[], position: &operand.position }, dot, None)?
            }
            Term::Pipeline(pipeline) => self.nested(|runner| runner.pipeline(pipeline, dot))?,
        })
    }
}

impl Command {
    /// Returns the predefined escaper that this command calls, if any, and its arguments.
    pub(super) fn escaper(&self) -> Option<(Predefined, &[Operand])> {
        let (first, arguments) = self.operands.split_first()?;
        match &first.term {
            Term::Function(function) if first.fields.is_empty() => {
                Predefined::named(function.name).map(|escaper| (escaper, arguments))
            }
            _ => None,
        }
    }
}

fn checked(value: Value, wanted: Type) -> Result<Value, Stop> {
    if wanted.takes(&value) {
        return Ok(value);
    }
    Err(Stop::Failed(match value {
        Value::Missing => format!("invalid value; expected {}", wanted.name()),
        other => format!("wrong type for value; expected {}; got {}", wanted.name(), other.type_name()),
    }))
}
