/** The error of a rule's last evaluation, the warnings about its input, and the end of its holds. */
import type { ComponentChildren } from "preact";
import { shownTime } from "../lib/time";
import { Note, Warnings } from "../parts/notes";
import type { Rule } from "./api";

export const holdEnd = ({ heldUntil }: Rule) =>
  `The hold ends when the samples are back${heldUntil ? `, and at ${shownTime(Date.parse(heldUntil) / 1000)} at the latest` : ". The time is not known while the cause lasts"}.`;

/** `children` follow the error. A rule without an error has its first warning as `lastError`, which is shown only once. */
export function RuleNotes({ rule, children }: { rule: Rule; children?: ComponentChildren }) {
  const { lastError, warnings = [], inputHealth } = rule;
  return <>
    {lastError && !warnings.includes(lastError) && <Note kind="error">{lastError} {children}</Note>}
    <Warnings warnings={inputHealth === "held" ? [...warnings, holdEnd(rule)] : warnings} />
  </>;
}
