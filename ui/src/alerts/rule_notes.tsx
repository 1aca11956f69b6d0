/** The error of a rule's last evaluation, and the warnings about its input. */
import type { ComponentChildren } from "preact";
import { Note, Warnings } from "../parts/notes";
import type { Rule } from "./api";

/** `children` follow the error. A rule without an error has its first warning as `lastError`, which is shown only once. */
export function RuleNotes({ rule: { lastError, warnings }, children }: { rule: Rule; children?: ComponentChildren }) {
  return <>
    {lastError && !warnings?.includes(lastError) && <Note kind="error">{lastError} {children}</Note>}
    <Warnings warnings={warnings} />
  </>;
}
