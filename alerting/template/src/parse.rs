//! The template parser. It follows the grammar of Go's `text/template` and rejects the same inputs.

mod pipeline;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::mem;

use pharos_model::labels::quote;

use super::functions::Function;
use super::lex::{self, Keyword, Kind, LexError, Token};
use super::quoted::unquote;
use super::tree::{Branch, List, Node, Pipeline, Position, Tree, is_blank};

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
}

impl Position {
    fn of(token: Token) -> Self {
        Self { at: token.span.start, span: token.span, shown: None }
    }
}
