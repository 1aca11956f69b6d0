/** The expression input. It uses the editor once its script has loaded, and a plain text area if loading fails. */
import { useEffect, useRef, useState } from "preact/hooks";
import { url } from "../api/client";
import { getOrPartial } from "../api/partial";
import { useLatest } from "../lib/latest";
import { usePreferences } from "../lib/preferences";
import type * as EditorScript from "../editor";
import { recent } from "./recent";

type Script = Pick<typeof EditorScript, "createEditor" | "partsOf" | "selectorsOf" | "withoutRange" | "thresholdOf" | "about"> & { names: EditorScript.Names };

let script: Promise<Script> | undefined;

/** Loads the editor script, which also contains the PromQL parser. */
export function loadEditor(): Promise<Script> {
  // The URL is computed at run time, so the bundler leaves this script separate.
  const address = url("assets/editor.js").href;
  script ??= import(address).then(({ createEditor, partsOf, selectorsOf, withoutRange, thresholdOf, about, Names }: typeof EditorScript) =>
    ({ createEditor, partsOf, selectorsOf, withoutRange, thresholdOf, about, names: new Names(getOrPartial) }));
  return script;
}

interface Properties {
  /**
   * Passing a new object replaces the text. Typed text is reported through `onChange` and must not be passed back here, because it could
   * overwrite newer keystrokes.
   */
  given: { text: string };
  onChange: (value: string) => void;
  onRun: () => void;
  /** The size and duration of the last result. */
  figures: string;
  /** In SQL, Enter begins a new line and Ctrl-Enter runs the statement. */
  isSql?: boolean;
}

export function Expression({ given, onChange, onRun, figures, isSql = false }: Properties) {
  const place = useRef<HTMLDivElement>(null);
  const editor = useRef<EditorScript.Editor>(null);
  const latest = useLatest({ given, onChange, onRun });
  const preferences = usePreferences();
  const typed = useRef(given.text);
  const [state, setState] = useState<"loading" | "ready" | "failed">("loading");
  const [problem, setProblem] = useState<string>();

  useEffect(() => {
    let isGone = false;
    loadEditor().then(({ createEditor, names }) => {
      if (isGone || !place.current) return;
      editor.current = createEditor(place.current, {
        names, preferences, isSql, before: recent, onProblem: setProblem, value: typed.current,
        onChange: (text) => {
          typed.current = text;
          latest.current.onChange(text);
        },
        onRun: () => latest.current.onRun(),
      });
      setState("ready");
    }, () => setState("failed"));
    return () => {
      isGone = true;
      editor.current?.destroy();
    };
  }, [latest, preferences, isSql]);
  useEffect(() => {
    typed.current = given.text;
    editor.current?.setValue(given.text);
  }, [given]);
  // Wait until the editor is visible, because a hidden element cannot take the focus.
  useEffect(() => {
    if (state === "ready" && !typed.current) editor.current?.focus();
  }, [state]);

  return <div class="expression-field">
    <div ref={place} class="editor" hidden={state !== "ready"} />
    {state === "loading" && <div class="editor-waiting mono">{given.text || "\u00a0"}</div>}
    {state === "failed" && <textarea aria-label={isSql ? "SQL statement" : "Expression"} rows={2} defaultValue={given.text} onInput={(event) => onChange(event.currentTarget.value)}
      onKeyDown={(event) => {
        if (event.key !== "Enter" || (isSql ? !event.ctrlKey && !event.metaKey : event.shiftKey)) return;
        event.preventDefault();
        onRun();
      }} />}
    <div class="under-expression">{isSql ? <span class="soft">Ctrl-Enter executes.</span> : <span class="problem">{problem}</span>}<span class="soft figures">{figures}</span></div>
  </div>;
}
