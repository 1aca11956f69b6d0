/** Error, warning and info messages. */
import { toChildArray, type ComponentChildren } from "preact";
import { useContext } from "preact/hooks";
import { KnownNodes, withNodeNames } from "../cluster/names";
import { splitAtMentions } from "../manual/names";

const withManualLinks = (message: string) => splitAtMentions(message).map(({ text, href }, at) => (href ? <a key={at} href={href}>{text}</a> : text));

/** Messages of the server put commands in backticks. Other backticks may be part of a quoted query, so they stay. */
const withCommands = (text: string) => text.split(/`(pharos [^`]+)`/).map((part, at) => (at % 2 ? <code key={at}>{part}</code> : withManualLinks(part)));

function Message({ text }: { text: string }) {
  return <>{withCommands(withNodeNames(text, useContext(KnownNodes)))}</>;
}

export function Note({ kind, children }: { kind: "error" | "warning" | "info"; children: ComponentChildren }) {
  return <div class={`note ${kind}`} role={kind === "error" ? "alert" : undefined}>
    {toChildArray(children).map((child, at) => (typeof child === "string" ? <Message key={at} text={child} /> : child))}
  </div>;
}

/** Messages of one kind share a note, because an outage causes one for each node that is down. */
export function Warnings({ warnings = [], infos = [] }: { warnings?: string[] | undefined; infos?: string[] | undefined }) {
  const lines = (texts: string[]) => texts.map((text) => <div key={text} class="note-line"><Message text={text} /></div>);
  return <>
    {warnings.length > 0 && <Note kind="warning">{lines(warnings)}</Note>}
    {infos.length > 0 && <Note kind="info">{lines(infos)}</Note>}
  </>;
}

/** A placeholder for an empty list, with an optional hint on what to do. */
export function Empty({ title, children }: { title: string; children?: ComponentChildren }) {
  return <div class="empty"><b>{title}</b>{children && <div>{children}</div>}</div>;
}

/** A placeholder for a list that is empty only as far as is known. */
export function Unknown({ what }: { what: string }) {
  return <Empty title={`The ${what} are not known`}>Some of the data could not be loaded. This page keeps trying.</Empty>;
}
