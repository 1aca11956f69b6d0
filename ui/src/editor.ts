/**
 * The expression editor, a separate script that pages load on demand. It renders in a shadow root, where its styles need no exception from
 * the Content Security Policy.
 */
import { acceptCompletion, autocompletion, closeBrackets, closeBracketsKeymap, completionKeymap } from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap, insertNewline } from "@codemirror/commands";
import { bracketMatching, indentOnInput, syntaxHighlighting } from "@codemirror/language";
import { forEachDiagnostic, lintKeymap } from "@codemirror/lint";
import { EditorState, Prec } from "@codemirror/state";
import { EditorView, highlightSpecialChars, keymap, placeholder } from "@codemirror/view";
import { PromQLExtension } from "@prometheus-io/codemirror-promql";
import { completion } from "./editor/completion";
import { help } from "./editor/help";
import { highlighting, look } from "./editor/look";
import type { Names } from "./editor/names";
import type { Preferences } from "./lib/preferences";

export { Names } from "./editor/names";
export { about } from "./editor/help";
export { partsOf, withoutRange } from "./editor/parts";

export interface EditorOptions {
  value: string;
  names: Names;
  preferences: Preferences;
  /** Returns the query history. */
  before: () => string[];
  onChange: (value: string) => void;
  onRun: () => void;
  /** Called with the first error that the editor finds without contacting the node. */
  onProblem: (text: string | undefined) => void;
}

export interface Editor {
  setValue: (value: string) => void;
  focus: () => void;
  destroy: () => void;
}

/** Lets keyboard users leave the editor, in which Tab accepts a completion. */
function leave(view: EditorView) {
  view.contentDOM.blur();
  return true;
}

export function createEditor(parent: HTMLElement, { value, names, preferences, before, onChange, onRun, onProblem }: EditorOptions): Editor {
  const root = parent.shadowRoot ?? parent.attachShadow({ mode: "open" });
  const promql = new PromQLExtension().activateCompletion(preferences.completes).activateLinter(preferences.checks)
    .setComplete({ completeStrategy: completion(names, before) });
  const run = () => {
    onRun();
    return true;
  };
  let problem: string | undefined;
  const view = new EditorView({
    root,
    parent: root,
    doc: value,
    extensions: [
      look, preferences.highlights ? syntaxHighlighting(highlighting) : [],
      highlightSpecialChars(), history(), indentOnInput(), bracketMatching(), closeBrackets(), autocompletion({ icons: false, activateOnTypingDelay: 10 }), help(names),
      EditorView.lineWrapping,
      EditorState.allowMultipleSelections.of(false),
      EditorView.contentAttributes.of({ "aria-label": "Expression" }),
      placeholder("Expression, such as rate(http_requests_total[5m])"),
      promql.asExtension(),
      // Enter accepts a completion while the list is open.
      keymap.of([...completionKeymap, { key: "Tab", run: acceptCompletion }]),
      Prec.high(keymap.of([{ key: "Shift-Enter", run: insertNewline }])),
      keymap.of([{ key: "Enter", run }, { key: "Mod-Enter", run }, { key: "Escape", run: leave }, ...closeBracketsKeymap, ...defaultKeymap, ...historyKeymap, ...lintKeymap]),
      EditorView.updateListener.of((update) => {
        if (update.docChanged) onChange(update.state.doc.toString());
        let found: string | undefined;
        forEachDiagnostic(update.state, (diagnostic) => { found ??= diagnostic.message; });
        if (found !== problem) onProblem(found);
        problem = found;
      }),
    ],
  });
  return {
    setValue: (next) => {
      if (next !== view.state.doc.toString()) view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert: next } });
    },
    focus: () => view.focus(),
    destroy: () => view.destroy(),
  };
}
