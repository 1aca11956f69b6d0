import assert from "node:assert/strict";
import { test } from "node:test";
import { CompletionContext } from "@codemirror/autocomplete";
import { ensureSyntaxTree } from "@codemirror/language";
import { EditorState } from "@codemirror/state";
import { PromQLExtension } from "@prometheus-io/codemirror-promql";
import { completion } from "../src/editor/completion";
import { Names } from "../src/editor/names";

async function offers(doc: string, isAsked = false): Promise<boolean> {
  const created = EditorState.create({ doc, extensions: new PromQLExtension().asExtension() });
  // A new state is parsed for only 20 ms, which a busy machine can spend on nothing.
  ensureSyntaxTree(created, doc.length, Infinity);
  const state = created.update({}).state;
  const names = new Names(() => Promise.reject(new Error("no node")));
  const found = await completion(names, () => []).promQL(new CompletionContext(state, doc.length, isAsked));
  return Boolean(found?.options.length);
}

test("no completion opens automatically after a closing parenthesis, so that Enter runs the query", async () => {
  assert.equal(await offers("rate(up[5m])"), false);
  assert.equal(await offers("rate(up[5m])", true), true);
  assert.equal(await offers("rate(up[5m]) an"), true);
});
