//! Parses the pipeline of an action: its declarations, commands and operands.

use std::sync::Arc;

use pharos_model::labels::quote;

use super::Parser;
use crate::lex::Kind;
use crate::number::{self, Number};
use crate::quoted::unquote;
use crate::tree::{Command, Operand, Pipeline, Position, Term};

impl Parser<'_> {
    /// Parses a pipeline up to and including the `end` token.
    pub(super) fn pipeline(&mut self, context: &str, end: Kind) -> Result<Pipeline, String> {
        self.peek_behind_space();
        let start = self.tokens.get(self.at).map_or(self.text.len(), |token| token.span.start);
        let (variables, assigns) = self.declarations(context)?;

        let mut commands: Vec<Command> = Vec::new();
        let close = loop {
            let token = self.next_behind_space()?;
            match token.kind {
                kind if kind == end => break token,
                Kind::Bool
                | Kind::Character
                | Kind::Dot
                | Kind::Field
                | Kind::Function
                | Kind::Number
                | Kind::Nil
                | Kind::Raw
                | Kind::Quoted
                | Kind::Variable
                | Kind::OpenParen => {
                    self.at -= 1;
                    commands.push(self.command()?);
                }
                _ => return self.unexpected(&token, context),
            }
        };

        if commands.is_empty() {
            return Err(format!("missing value for {context}"));
        }
        let is_literal = |command: &Command| {
            let first = &command.operands[0];
            matches!(first.term, Term::Bool(_) | Term::Nil | Term::Number(_) | Term::Text(_))
                || matches!(first.term, Term::Dot) && first.fields.is_empty()
        };
        if let Some(at) = commands.iter().skip(1).position(is_literal) {
            return Err(format!("non executable command in pipeline stage {}", at + 2));
        }

        let written = self.text[start..close.span.start].trim_end().len();
        Ok(Pipeline {
            position: Position { at: start, span: start..start + written, shown: None },
            variables,
            assigns,
            commands,
        })
    }

    /// Parses a declaration or assignment: `$a := `, `$a = ` or, in a `range`, `$a, $b := `.
    fn declarations(&mut self, context: &str) -> Result<(Vec<String>, bool), String> {
        let mut variables = Vec::new();
        while self.peek_behind_space() == Kind::Variable {
            let before = self.at;
            let token = self.next()?;
            let name = self.written(&token).to_owned();

            let next = self.peek_behind_space();
            let is_comma =
                next == Kind::Other && self.tokens.get(self.at).is_some_and(|token| self.written(token) == ",");
            if !is_comma && !matches!(next, Kind::Assign | Kind::Declare) {
                self.at = before;
                break;
            }

            self.at += 1;
            self.variables.push(name.clone());
            variables.push(name);
            if !is_comma {
                return Ok((variables, next == Kind::Assign));
            }

            if context != "range" || variables.len() == 2 {
                return Err(format!("too many declarations in {context}"));
            }
            if !matches!(self.peek_behind_space(), Kind::Variable | Kind::Close | Kind::CloseParen) {
                return Err("range can only initialize variables".to_owned());
            }
        }

        Ok((variables, false))
    }

    /// Parses the operands of a command. It consumes a following pipe, but not the end of the pipeline.
    fn command(&mut self) -> Result<Command, String> {
        let start = self.tokens[self.at].span.start;
        let mut operands = Vec::new();
        let end = loop {
            self.peek_behind_space();
            operands.extend(self.operand()?);
            let token = self.next()?;
            match token.kind {
                Kind::Space => {}
                Kind::Close | Kind::CloseParen => {
                    self.at -= 1;
                    break token.span.start;
                }
                Kind::Pipe => break token.span.start,
                _ => return self.unexpected(&token, "operand"),
            }
        };

        if operands.is_empty() {
            return Err("empty command".to_owned());
        }
        let written = self.text[start..end].trim_end().len();
        Ok(Command { position: Position { at: start, span: start..start + written, shown: None }, operands })
    }

    /// Parses an operand, or returns `None` if the next token does not start one.
    fn operand(&mut self) -> Result<Option<Operand>, String> {
        let Some((start, term)) = self.term()? else { return Ok(None) };
        let term_end = self.tokens[self.at - 1].span.end;
        let mut fields = Vec::new();
        let mut at = start;
        if matches!(term, Term::Dot) && self.written(&self.tokens[self.at - 1]) != "." {
            fields.push(self.written(&self.tokens[self.at - 1])[1..].to_owned());
        }

        let is_value = fields.is_empty()
            && matches!(term, Term::Dot | Term::Nil | Term::Bool(_) | Term::Number(_) | Term::Text(_));
        if self.peek() == Kind::Field {
            if is_value {
                return Err(format!("unexpected . after term {}", quote(&self.text[start..term_end])));
            }
            // Go reports a chain of fields at this position.
            at = term_end;
        }

        while self.peek() == Kind::Field {
            let token = self.next()?;
            fields.push(self.written(&token)[1..].to_owned());
        }

        let end = self.tokens[self.at - 1].span.end;
        Ok(Some(Operand { position: Position { at, span: start..end, shown: None }, term, fields }))
    }

    fn term(&mut self) -> Result<Option<(usize, Term)>, String> {
        let token = self.next_behind_space()?;
        let written = self.written(&token);
        let term = match token.kind {
            Kind::Function => match (self.find)(written) {
                Some(function) => Term::Function(function),
                None => return Err(format!("function {} not defined", quote(written))),
            },
            // The caller reads the field name.
            Kind::Dot | Kind::Field => Term::Dot,
            Kind::Nil => Term::Nil,
            Kind::Variable if self.variables.iter().any(|known| known == written) => Term::Variable(written.to_owned()),
            Kind::Variable => return Err(format!("undefined variable {}", quote(written))),
            Kind::Bool => Term::Bool(written == "true"),
            Kind::Number => Term::Number(number::parse(written).expect("the lexer has read it")),
            Kind::Character => Term::Number(character(written)?),
            Kind::Quoted | Kind::Raw => Term::Text(Arc::from(unquote(written)?)),
            Kind::OpenParen => {
                let inner = self.nested(|parser| parser.pipeline("parenthesized pipeline", Kind::CloseParen))?;
                Term::Pipeline(Box::new(inner))
            }
            _ => {
                self.at -= 1;
                return Ok(None);
            }
        };

        Ok(Some((token.span.start, term)))
    }
}

fn character(written: &str) -> Result<Number, String> {
    let text = unquote(written)?;
    let mut characters = text.chars();
    match (characters.next(), characters.next()) {
        (Some(only), None) => Ok(Number::Int(i64::from(u32::from(only)))),
        _ => Err(format!("malformed character constant: {written}")),
    }
}
