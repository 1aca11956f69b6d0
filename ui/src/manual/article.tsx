/** Shows one page of the manual. */
import { h, type ComponentChild } from "preact";
import { useEffect } from "preact/hooks";
import type { Content } from "./content";

export function Article({ content }: { content: Content[] }) {
  // The browser looks for the anchor before the text has loaded, so the page has to scroll to it.
  useEffect(() => document.getElementById(location.hash.slice(1))?.scrollIntoView(), [content]);
  return <article class="card manual">{content.map(render)}</article>;
}

/** A bare `#name` would resolve against the document's `<base>` and leave the page. */
const anchorLink = (hash: string) => `${location.pathname}${location.search}${hash}`;

function render(content: Content): ComponentChild {
  if (typeof content === "string") return content;
  const { tag, id, href } = content;
  const children = content.children.map(render);
  if (href?.startsWith("http")) return <a href={href} target="_blank" rel="noreferrer">{children}</a>;
  if (href) return <a href={href.startsWith("#") ? anchorLink(href) : href}>{children}</a>;
  return id ? h(tag, { id }, <a href={anchorLink(`#${id}`)}>{children}</a>) : h(tag, tag === "table" ? { tabindex: 0 } : null, children);
}
