//! The template parser. It follows the grammar of Go's `text/template` and rejects the same inputs.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::mem;
use std::sync::Arc;

use pharos_model::labels::quote;

use super::functions::Function;
use super::lex::{self, Keyword, Kind, LexError, Token};
use super::number::{self, Number};
use super::quoted::unquote;
use super::tree::{Branch, Command, List, Node, Operand, Pipeline, Position, Term, Tree, is_blank};

/// Maximum nesting depth of control structures and parentheses.
const NESTING_MAX: usize = 100;
/// Maximum number of characters of a token that an error quotes.
const QUOTED_MAX: usize = 10;

/// Looks up the functions that a kind of template may call.
pub(crate) type Find = fn(&str) -> Option<&'static Function>;

/// Parses a template. Errors start with `template: NAME:LINE: `.
pub(crate) fn parse(name: &str, text: &str, find: Find) -> Result<Tree, String> {
    let (tokens, broken) = lex::tokens(text);
    let mut parser = Parser {
        text,
        find,
        tokens,
        broken,
        at: 0,
        variables: vec!["$".to_owned()],
        ranges: 0,
        nesting: 0,
        defined: BTreeMap::new(),
    };
    let body = parser.top();
    body.map(|body| Tree { body, defined: parser.defined }).map_err(|message| {
        let at = parser.tokens.get(parser.at.saturating_sub(1)).map_or(text.len(), |token| token.span.start);
        format!("template: {name}:{}: {message}", line_of(text, at))
    })
}

pub(crate) fn line_of(text: &str, at: usize) -> usize {
    1 + text[..at].matches('\n').count()
}

struct Parser<'a> {
    text: &'a str,
    find: Find,
    tokens: Vec<Token>,
    /// The lexical error at which the tokens end, if any.
    broken: Option<LexError>,
    at: usize,
    /// The variables that are in scope.
    variables: Vec<String>,
    /// The number of enclosing `range` actions.
    ranges: usize,
    nesting: usize,
    defined: BTreeMap<String, List>,
}

/// An action that ends a list of nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    End,
    Else,
}

impl Ending {
    fn shown(self) -> &'static str {
        match self {
            Self::End => "{{end}}",
            Self::Else => "{{else}}",
        }
    }
}

/// Either a node or the action that ends the enclosing list.
enum Item {
    Node(Node),
    Ending(Ending),
}

impl<'a> Parser<'a> {
    fn peek(&self) -> Kind {
        self.tokens.get(self.at).map_or(Kind::End, |token| token.kind)
    }

    fn peek_behind_space(&mut self) -> Kind {
        while self.peek() == Kind::Space {
            self.at += 1;
        }
        self.peek()
    }

    /// Returns the next token. Fails when it reaches a lexical error.
    fn next(&mut self) -> Result<Token, String> {
        let Some(token) = self.tokens.get(self.at).cloned() else {
            let broken = self.broken.clone().expect("tokens end with the text unless it is broken");
            // Add a token at the error's position, from which the line number is derived.
            self.tokens.push(Token { kind: Kind::End, span: broken.at..broken.at });
            self.at = self.tokens.len();
            return Err(broken.message);
        };
        self.at += 1;
        Ok(token)
    }

    fn next_behind_space(&mut self) -> Result<Token, String> {
        self.peek_behind_space();
        self.next()
    }

    fn written(&self, token: &Token) -> &'a str {
        &self.text[token.span.clone()]
    }

    fn unexpected<T>(&self, token: &Token, context: &str) -> Result<T, String> {
        let written = self.written(token);
        let shown = match token.kind {
            Kind::End => "EOF".to_owned(),
            Kind::Keyword(_) | Kind::Dot | Kind::Nil => format!("<{written}>"),
            _ => match written.char_indices().nth(QUOTED_MAX) {
                Some((end, _)) => quote(&written[..end]) + "...",
                None => quote(written),
            },
        };
        Err(format!("unexpected {shown} in {context}"))
    }

    fn expect(&mut self, kind: Kind, context: &str) -> Result<Token, String> {
        let token = self.next_behind_space()?;
        if token.kind == kind { Ok(token) } else { self.unexpected(&token, context) }
    }

    /// Runs `read` one nesting level deeper.
    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T, String>) -> Result<T, String> {
        if self.nesting == NESTING_MAX {
            return Err("max expression depth exceeded".to_owned());
        }
        self.nesting += 1;
        let result = read(self);
        self.nesting -= 1;
        result
    }

    fn top(&mut self) -> Result<List, String> {
        let mut body = List::new();
        while self.has_more()? {
            if let Some(definition) = self.behind_define() {
                self.at = definition;
                self.definition()?;
                continue;
            }
            match self.item()? {
                Item::Node(node) => body.push(node),
                Item::Ending(ending) => return Err(format!("unexpected {}", ending.shown())),
            }
        }
        Ok(body)
    }

    /// Returns the index of the token after the `define` keyword, if a definition starts here.
    fn behind_define(&self) -> Option<usize> {
        let (open, rest) = self.tokens[self.at..].split_first()?;
        let spaces = rest.iter().take_while(|token| token.kind == Kind::Space).count();
        let is_define = open.kind == Kind::Open && rest.get(spaces)?.kind == Kind::Keyword(Keyword::Define);
        is_define.then_some(self.at + 1 + spaces + 1)
    }

    /// Returns whether tokens remain. Fails if the input ends at a lexical error.
    fn has_more(&mut self) -> Result<bool, String> {
        if self.at == self.tokens.len() {
            self.next()?;
        }
        Ok(self.peek() != Kind::End)
    }

    /// Parses nodes up to the `end` or `else` that terminates them.
    fn list(&mut self) -> Result<(List, Ending), String> {
        let mut list = List::new();
        while self.has_more()? {
            match self.item()? {
                Item::Node(node) => list.push(node),
                Item::Ending(ending) => return Ok((list, ending)),
            }
        }
        Err("unexpected EOF".to_owned())
    }

    fn item(&mut self) -> Result<Item, String> {
        let token = self.next_behind_space()?;
        match token.kind {
            Kind::Text => Ok(Item::Node(Node::Text(self.written(&token).to_owned()))),
            Kind::Open => self.action(),
            _ => self.unexpected(&token, "input"),
        }
    }

    fn action(&mut self) -> Result<Item, String> {
        let Kind::Keyword(keyword) = self.peek_behind_space() else {
            return self.pipeline("command", Kind::Close).map(|pipeline| Item::Node(Node::Action(pipeline)));
        };
        let token = self.next()?;
        Ok(Item::Node(match keyword {
            Keyword::If => Node::If(self.branch("if")?),
            Keyword::With => Node::With(self.branch("with")?),
            Keyword::Range => Node::Range(self.branch("range")?),
            Keyword::Template => self.call()?,
            Keyword::Block => self.block()?,
            Keyword::Break => {
                self.leaves_range("{{break}}")?;
                Node::Break
            }
            Keyword::Continue => {
                self.leaves_range("{{continue}}")?;
                Node::Continue
            }
            Keyword::End => {
                self.expect(Kind::Close, "end")?;
                return Ok(Item::Ending(Ending::End));
            }
            Keyword::Else => {
                // `else if` is parsed as an `if` in the else branch, so its keyword is left for the parser of that
                // branch.
                if !matches!(self.peek_behind_space(), Kind::Keyword(Keyword::If | Keyword::With)) {
                    self.expect(Kind::Close, "else")?;
                }
                return Ok(Item::Ending(Ending::Else));
            }
            Keyword::Define => return self.unexpected(&token, "command"),
        }))
    }

    fn leaves_range(&mut self, context: &str) -> Result<(), String> {
        self.expect(Kind::Close, context)?;
        if self.ranges == 0 { Err(format!("{context} outside {{{{range}}}}")) } else { Ok(()) }
    }

    fn branch(&mut self, context: &'static str) -> Result<Branch, String> {
        let seen = self.variables.len();
        let branch = self.nested(|parser| {
            let pipeline = parser.pipeline(context, Kind::Close)?;
            let in_range = usize::from(context == "range");
            parser.ranges += in_range;
            let body = parser.list();
            parser.ranges -= in_range;
            let (body, ending) = body?;
            let otherwise = if ending == Ending::Else { parser.otherwise(context)? } else { List::new() };
            Ok(Branch { pipeline, body, otherwise })
        });
        self.variables.truncate(seen);
        branch
    }

    fn otherwise(&mut self, context: &str) -> Result<List, String> {
        match (context, self.peek()) {
            ("if", Kind::Keyword(Keyword::If)) => {
                self.at += 1;
                Ok(vec![Node::If(self.branch("if")?)])
            }
            ("with", Kind::Keyword(Keyword::With)) => {
                self.at += 1;
                Ok(vec![Node::With(self.branch("with")?)])
            }
            _ => match self.list()? {
                (list, Ending::End) => Ok(list),
                (_, ending) => Err(format!("expected end; found {}", ending.shown())),
            },
        }
    }

    fn name(&mut self, context: &str) -> Result<(Token, String), String> {
        let token = self.next_behind_space()?;
        match token.kind {
            Kind::Quoted | Kind::Raw => {
                let name = unquote(self.written(&token))?;
                Ok((token, name))
            }
            _ => self.unexpected(&token, context),
        }
    }

    fn definition(&mut self) -> Result<(), String> {
        let (_, name) = self.name("define clause")?;
        self.expect(Kind::Close, "define clause")?;
        self.define(name, "define clause")
    }

    /// Parses the body of a nested template definition, which cannot see the outer template's variables.
    fn define(&mut self, name: String, context: &str) -> Result<(), String> {
        let outer = mem::replace(&mut self.variables, vec!["$".to_owned()]);
        let ranges = mem::take(&mut self.ranges);
        let read = self.nested(Self::list);
        (self.variables, self.ranges) = (outer, ranges);
        let (body, ending) = read?;
        if ending != Ending::End {
            return Err(format!("unexpected {} in {context}", ending.shown()));
        }
        match self.defined.entry(name) {
            Entry::Vacant(entry) => drop(entry.insert(body)),
            Entry::Occupied(mut entry) if is_blank(entry.get()) => drop(entry.insert(body)),
            Entry::Occupied(_) if is_blank(&body) => {}
            Entry::Occupied(entry) => {
                return Err(format!("template: multiple definition of template {}", quote(entry.key())));
            }
        }
        Ok(())
    }

    fn block(&mut self) -> Result<Node, String> {
        let (token, name) = self.name("block clause")?;
        let data = self.pipeline("block clause", Kind::Close)?;
        self.define(name.clone(), "block clause")?;
        let position = self.position_of_call(token, &name, Some(&data));
        Ok(Node::Template { position, name, data: Some(data) })
    }

    fn call(&mut self) -> Result<Node, String> {
        let (token, name) = self.name("template clause")?;
        let data = match self.peek_behind_space() {
            Kind::Close => {
                self.at += 1;
                None
            }
            _ => Some(self.pipeline("template clause", Kind::Close)?),
        };
        let position = self.position_of_call(token, &name, data.as_ref());
        Ok(Node::Template { position, name, data })
    }

    /// Returns the position of a template call. Errors show the whole call.
    fn position_of_call(&self, token: Token, name: &str, data: Option<&Pipeline>) -> Position {
        let data = data.map_or_else(String::new, |data| format!(" {}", &self.text[data.position.span.clone()]));
        Position { shown: Some(format!("{{{{template {}{data}}}}}", quote(name))), ..Position::of(token) }
    }

    /// Parses a pipeline up to and including the `end` token.
    fn pipeline(&mut self, context: &str, end: Kind) -> Result<Pipeline, String> {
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

impl Position {
    fn of(token: Token) -> Self {
        Self { at: token.span.start, span: token.span, shown: None }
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
