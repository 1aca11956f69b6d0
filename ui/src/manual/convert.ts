/**
 * Converts a page of the manual from Markdown to a tree of elements.
 * Unsupported Markdown, such as raw HTML or an image, is an error, which a test of all pages reports.
 */
import { lexer, type MarkedToken, type Token, type Tokens } from "marked";
import type { Content, ContentElement, Tag } from "./content";
import { linkTo, nameOf } from "./names";

/** `path` is the location of the page in the repository. Relative links are resolved against it. */
export function convert(markdown: string, path: string): Content[] {
  return convertAll(lexer(markdown), path);
}

const convertAll = (tokens: Token[], path: string): Content[] => tokens.flatMap((token) => convertToken(token as MarkedToken, path));

const element = (tag: Tag, children: Content[] = []): ContentElement => ({ tag, children });

export const textOf = (content: Content[]): string => content.map((part) => (typeof part === "string" ? part : textOf(part.children))).join("");

/** The anchor that GitHub generates for a heading, so that links written for the manual work here too. */
const anchorOf = (heading: string) => heading.toLowerCase().replaceAll(/[^\p{L}\p{N} _-]/gu, "").replaceAll(" ", "-");

function convertToken(token: MarkedToken, path: string): Content | Content[] {
  const children = "tokens" in token && token.tokens ? convertAll(token.tokens, path) : [];
  switch (token.type) {
    case "space": case "def": return [];
    case "text": return token.tokens ? children : token.text;
    case "escape": return token.text;
    case "heading": return { tag: `h${token.depth}` as Tag, id: anchorOf(textOf(children)), children };
    case "paragraph": return element("p", children);
    case "blockquote": case "strong": case "em": case "del": case "br": case "hr": return element(token.type, children);
    case "codespan": return element("code", [token.text]);
    case "code": return element("pre", [token.text]);
    case "list": return element(token.ordered ? "ol" : "ul", convertAll(token.items, path));
    case "list_item": return element("li", children);
    case "table": return convertTable(token, path);
    case "link": return convertLink(token.href, children, path);
    default: throw new Error(`${path}: the web UI cannot show Markdown of type "${token.type}": ${token.raw.trim()}`);
  }
}

function convertTable({ header, rows }: Tokens.Table, path: string): Content {
  const row = (tag: Tag, cells: Tokens.TableCell[]) => element("tr", cells.map((cell) => element(tag, convertAll(cell.tokens, path))));
  return element("table", [element("thead", [row("th", header)]), element("tbody", rows.map((cells) => row("td", cells)))]);
}

/** A link to a file that a node does not serve becomes text that names the file. */
function convertLink(href: string, children: Content[], path: string): Content | Content[] {
  if (/^(#|https?:\/\/)/i.test(href)) return { tag: "a", href, children };
  if (/^([a-z][a-z0-9+.-]*:|\/)/i.test(href)) throw new Error(`${path}: a link must be an anchor, a relative path or an HTTP(S) URL: ${href}`);
  const { pathname, hash } = new URL(href, `file:///${path}`);
  const name = nameOf(pathname.slice(1));
  if (name) return { tag: "a", href: linkTo(name) + hash, children };
  const target = pathname.slice(1) + hash;
  return textOf(children) === target ? children : [...children, " ", element("cite", [`(${target})`])];
}
