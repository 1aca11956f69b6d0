/** Runs a statement again without a limit on its rows, and saves the result as a file. */
import { useState } from "preact/hooks";
import { file } from "../api/client";
import { Note } from "../parts/notes";

/** People open CSV in a spreadsheet, which would run a label value such as `=1+1` from the plain format. */
const FORMATS = { spreadsheet: "CSV", parquet: "Parquet" };
/** The browser may read the file only after it has asked the user where to save it. */
const KEPT_MS = 60_000;

async function save(query: string, format: string, extension: string) {
  const href = URL.createObjectURL(await file("sql", { query, format }));
  Object.assign(document.createElement("a"), { href, download: `result.${extension}` }).click();
  setTimeout(() => URL.revokeObjectURL(href), KEPT_MS);
}

/** `statement` is called for each download. */
export function Download({ statement }: { statement: () => string }) {
  const [state, setState] = useState<{ isRunning?: boolean; error?: string }>({});
  const start = (format: string, name: string) => {
    setState({ isRunning: true });
    save(statement(), format, name.toLowerCase()).then(() => setState({}), (error: Error) => setState({ error: error.message }));
  };
  return <div class="row actions">
    {state.error && <Note kind="error">{state.error}</Note>}
    {Object.entries(FORMATS).map(([format, name]) =>
      <button type="button" key={format} title="All rows, with times in UTC" disabled={state.isRunning} onClick={() => start(format, name)}>Download {name}</button>)}
  </div>;
}
