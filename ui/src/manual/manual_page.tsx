/** The manual of the running release, with a search. */
import { useEffect, useMemo, useState } from "preact/hooks";
import { asset } from "../api/client";
import { Note } from "../parts/notes";
import { PageHead } from "../parts/page";
import { Article } from "./article";
import type { Content } from "./content";
import { convert } from "./convert";
import { INDEX, linkTo, nameOf } from "./names";
import { search, sectionsOf } from "./search";

/** A page is converted when it is needed, because most visits read only one. */
type Pages = Map<string, () => Content[]>;

export const ManualPage = () => <Manual title="Manual" name={new URLSearchParams(location.search).get("page") ?? INDEX} />;

/** The `runbook_url` of each alert in `deploy/pharos-alerts.yml` links to a heading on this page. */
export const RunbooksPage = () => <Manual title="Runbooks" name="alerts" />;

async function load(): Promise<Pages> {
  const texts = Object.entries(await asset<Record<string, string>>("manual.json"));
  return new Map(texts.map(([path, markdown]) => [nameOf(path) ?? path, () => convert(markdown, path)]));
}

function Manual({ title, name }: { title: string; name: string }) {
  const [pages, setPages] = useState<Pages>();
  const [error, setError] = useState<string>();
  const [query, setQuery] = useState("");
  useEffect(() => {
    load().then(setPages, (reason: Error) => setError(`Cannot load the manual: ${reason.message}`));
  }, []);
  const content = useMemo(() => pages?.get(name)?.(), [pages, name]);
  if (!pages) return <PageHead title={title} polled={{ data: pages, error }} />;
  const page = content ? <Article content={content} /> : <Note kind="error">The manual has no page “{name}”.</Note>;
  return <>
    <div class="manual-search">
      <a href={linkTo(INDEX)}>Contents</a>
      <input type="search" aria-label="Search the manual" placeholder="Search for a task, flag or error" value={query}
        onInput={(event) => setQuery(event.currentTarget.value)} />
    </div>
    {query.trim() ? <Results pages={pages} query={query} onChoose={() => setQuery("")} /> : page}
  </>;
}

function Results({ pages, query, onChoose }: { pages: Pages; query: string; onChoose: () => void }) {
  // The search leaves out the folders of ADRs and formats, whose sections would displace those about tasks.
  const sections = useMemo(() => [...pages].flatMap(([name, content]) => (name.includes("/") ? [] : sectionsOf(name, content()))), [pages]);
  const found = search(sections, query);
  return <section class="card manual" aria-label="Search results">
    <h1>Search results</h1>
    {found.length === 0 && <p>No section has all of these words.</p>}
    {found.map(({ href, page, heading, text }) => <p key={href}>
      {/* A link to the current page only changes the anchor, so the results have to make way for the page. */}
      <a href={href} onClick={onChoose}>{page === heading ? page : `${page} › ${heading}`}</a><br />{text}
    </p>)}
  </section>;
}
