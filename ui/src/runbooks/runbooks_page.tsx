/** Shows `docs/manual/alerts.md`. The `runbook_url` of each alert in `deploy/pharos-alerts.yml` links to a heading on this page. */
import { h, type ComponentChild } from "preact";
import { useEffect, useState } from "preact/hooks";
import { asset } from "../api/client";
import { PageHead } from "../parts/page";
import type { Content } from "./content";

export function RunbooksPage() {
  const [data, setData] = useState<Content[]>();
  const [error, setError] = useState<string>();
  useEffect(() => {
    asset<Content[]>("runbooks.json").then(setData, (reason: Error) => setError(`Cannot load the runbooks: ${reason.message}`));
  }, []);
  // The browser looks for the anchor before the text has loaded, so the page has to scroll to it.
  useEffect(() => {
    if (data) document.getElementById(location.hash.slice(1))?.scrollIntoView();
  }, [data]);
  return data ? <article class="card runbooks">{data.map(render)}</article> : <PageHead title="Runbooks" polled={{ data, error }} />;
}

/** A bare `#name` would resolve against the document's `<base>` and leave the page. */
const anchorLink = (hash: string) => `${location.pathname}${location.search}${hash}`;

function render(content: Content): ComponentChild {
  if (typeof content === "string") return content;
  const { tag, id, href } = content;
  const children = content.children.map(render);
  if (href) return href.startsWith("#") ? <a href={anchorLink(href)}>{children}</a> : <a href={href} target="_blank" rel="noreferrer">{children}</a>;
  return id ? h(tag, { id }, <a href={anchorLink(`#${id}`)}>{children}</a>) : h(tag, null, children);
}
