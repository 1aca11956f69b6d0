/** The header of a list page: its title, filters, and loading or error state. */
import type { ComponentChildren } from "preact";
import type { Polled } from "../api/polled";
import { Note } from "./notes";

export function PageHead({ title, polled, children }: { title: string; polled?: Pick<Polled<unknown>, "data" | "error">; children?: ComponentChildren }) {
  return <>
    <div class="page-head"><h1>{title}</h1>{children}</div>
    {polled?.error && <Note kind="error">{polled.error}{polled.data !== undefined && ". The data below may be out of date."}</Note>}
    {polled && polled.data === undefined && !polled.error && <p class="soft">Loading…</p>}
  </>;
}

export function Filter({ value, onChange, placeholder }: { value: string; onChange: (value: string) => void; placeholder: string }) {
  return <input type="search" class="filter" aria-label="Filter" {...{ value, placeholder }} onInput={(event) => onChange(event.currentTarget.value)} />;
}

export function Toggle({ label, isOn, onChange }: { label: string; isOn: boolean; onChange: (isOn: boolean) => void }) {
  return <label class="toggle"><input type="checkbox" checked={isOn} onChange={(event) => onChange(event.currentTarget.checked)} /> {label}</label>;
}
