/** Error, warning and info messages. */
import type { ComponentChildren } from "preact";

export function Note({ kind, children }: { kind: "error" | "warning" | "info"; children: ComponentChildren }) {
  return <div class={`note ${kind}`} role={kind === "error" ? "alert" : undefined}>{children}</div>;
}

export function Warnings({ warnings = [], infos = [] }: { warnings?: string[] | undefined; infos?: string[] | undefined }) {
  return <>
    {warnings.map((text) => <Note key={text} kind="warning">{text}</Note>)}
    {infos.map((text) => <Note key={text} kind="info">{text}</Note>)}
  </>;
}

/** A placeholder for an empty list, with an optional hint on what to do. */
export function Empty({ title, children }: { title: string; children?: ComponentChildren }) {
  return <div class="empty"><b>{title}</b>{children && <div>{children}</div>}</div>;
}
