/**
 * The expression editor, a separate script that pages load on demand. It renders in a shadow root, where its styles need no exception from
 * the Content Security Policy.
 */
import { acceptCompletion, autocompletion, closeBrackets, closeBracketsKeymap, completionKeymap } from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap, insertNewline } from "@codemirror/commands";
import { bracketMatching, indentOnInput, syntaxHighlighting } from "@codemirror/language";
import { forEachDiagnostic, lintKeymap } from "@codemirror/lint";
import { EditorState, Prec, type Extension } from "@codemirror/state";
import { EditorView, highlightSpecialChars, keymap, placeholder } from "@codemirror/view";
import { PromQLExtension } from "@prometheus-io/codemirror-promql";
import { completion } from "./editor/completion";
import { help } from "./editor/help";
import { highlighting, look } from "./editor/look";
import type { Names } from "./editor/names";
import { sqlCompletion } from "./editor/sql";
import type { Preferences } from "./lib/preferences";

export { Names } from "./editor/names";
export { about } from "./editor/help";
export { partsOf, selectorsOf, withoutRange } from "./editor/parts";
export { thresholdOf } from "./editor/threshold";

export interface EditorOptions {
  value: string;
  names: Names;
  preferences: Preferences;
  isSql: boolean;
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

const COMPLETING = { icons: false, activateOnTypingDelay: 10 };

function promqlExtensions({ names, preferences, before }: EditorOptions): Extension {
  const promql = new PromQLExtension().activateCompletion(preferences.completes).activateLinter(preferences.checks)
    .setComplete({ completeStrategy: completion(names, before) });
  return [
    autocompletion(COMPLETING), help(names), promql.asExtension(),
    EditorView.contentAttributes.of({ "aria-label": "Expression" }), placeholder("Expression, such as rate(http_requests_total[5m])"),
  ];
}

function sqlExtensions({ names, preferences }: EditorOptions): Extension {
  return [
    autocompletion({ ...COMPLETING, override: preferences.completes ? [sqlCompletion(names)] : [] }),
    EditorView.contentAttributes.of({ "aria-label": "SQL statement" }), placeholder("SELECT …"), EditorView.theme({ ".cm-content": { minHeight: "78px" } }),
  ];
}

export function createEditor(parent: HTMLElement, options: EditorOptions): Editor {
  const { value, preferences, isSql, onChange, onRun, onProblem } = options;
  const root = parent.shadowRoot ?? parent.attachShadow({ mode: "open" });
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
      highlightSpecialChars(), history(), indentOnInput(), bracketMatching(), closeBrackets(),
      EditorView.lineWrapping,
      EditorState.allowMultipleSelections.of(false),
      isSql ? sqlExtensions(options) : promqlExtensions(options),
      // Enter accepts a completion while the list is open.
      keymap.of([...completionKeymap, { key: "Tab", run: acceptCompletion }]),
      Prec.high(keymap.of([{ key: "Shift-Enter", run: insertNewline }])),
      keymap.of([{ key: "Enter", run: isSql ? insertNewline : run }, { key: "Mod-Enter", run }, { key: "Escape", run: leave }, ...closeBracketsKeymap, ...defaultKeymap, ...historyKeymap, ...lintKeymap]),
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
