/** A page of the manual as a tree of elements and text. It has no way to express raw HTML. */

export type Tag =
  | "h1" | "h2" | "h3" | "h4" | "h5" | "h6" | "p" | "blockquote" | "pre" | "hr" | "ul" | "ol" | "li"
  | "table" | "thead" | "tbody" | "tr" | "th" | "td" | "a" | "strong" | "em" | "del" | "code" | "cite" | "br";

export interface ContentElement {
  tag: Tag;
  /** The anchor of a heading. */
  id?: string;
  /** The target of a link: an anchor on this page (`#name`), another page of the manual, or an HTTP(S) URL. */
  href?: string;
  children: Content[];
}

export type Content = string | ContentElement;
