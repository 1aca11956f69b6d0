/** Starts a backfill from a rule file. The loaded rules cannot be used, because their API omits settings such as `query_offset`. */
import { useState } from "preact/hooks";
import { post } from "../api/client";
import { Note, Warnings } from "../parts/notes";

export function BackfillForm({ onStarted }: { onStarted: () => void }) {
  const [state, setState] = useState<{ isSending?: boolean; warnings?: string[] | undefined; error?: string }>({});
  const start = async (form: HTMLFormElement) => {
    setState({ isSending: true });
    try {
      const { warnings } = await post("rules/backfills", Object.fromEntries(new FormData(form)) as Record<string, string>);
      form.reset();
      setState({ warnings });
      onStarted();
    } catch (error) {
      setState({ error: (error as Error).message });
    }
  };
  return <details class="card fold">
    <summary><b>New backfill</b></summary>
    <form class="wrapping-form" onSubmit={(event) => {
      event.preventDefault();
      start(event.currentTarget);
    }}>
      <label class="full">Rule file <textarea class="mono" name="rules" required rows={8} placeholder="groups: …" spellcheck={false} /></label>
      <label>File name <input type="text" name="file" placeholder="as in rule_files" /></label>
      <label>Over the last <input type="text" name="since" required placeholder="30d" size={6} /></label>
      <button type="submit" class="main" disabled={state.isSending}>Start</button>
      <span class="soft">The results are stored permanently. Existing samples are kept.</span>
    </form>
    <Warnings warnings={state.warnings} />
    {state.error && <Note kind="error">{state.error}</Note>}
  </details>;
}
