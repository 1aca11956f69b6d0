/** Controls for the time range and resolution of a panel. */
import { useEffect, useState } from "preact/hooks";
import { formatDuration, parseDuration } from "../lib/duration";
import { parseShown, shownTime } from "../lib/time";
import { DENSITIES, stepOf, type Panel } from "./panel";

type Change = (change: Partial<Panel>) => void;

const RANGES = ["5m", "15m", "30m", "1h", "3h", "6h", "12h", "1d", "2d", "7d", "14d", "30d", "90d", "365d"];
const STEPS = [...DENSITIES, "10s", "30s", "1m", "5m", "15m", "1h"];

/** A text input that applies its value on blur or Enter, and is marked while the value is invalid. */
function Field<T>({ label, value, parse, onChange, ...more }: {
  label: string;
  value: string;
  /** Returns undefined if the text is invalid. */
  parse: (text: string) => T | undefined;
  onChange: (value: T | undefined) => void;
  placeholder: string;
  size: number;
  /** The ID of a `<datalist>` with suggestions. */
  list?: string;
}) {
  const [text, setText] = useState(value);
  useEffect(() => setText(value), [value]);
  const isWrong = text.trim() !== "" && parse(text) === undefined;
  const take = () => {
    if (!isWrong && text !== value) onChange(text.trim() ? parse(text) : undefined);
  };
  return <input type="text" {...more} aria-label={label} title={label} value={text} aria-invalid={isWrong} spellcheck={false} autocomplete="off"
    onInput={(event) => setText(event.currentTarget.value)} onBlur={take} onKeyDown={(event) => event.key === "Enter" && take()} />;
}

export function EndControl({ panel, onChange }: { panel: Pick<Panel, "tab" | "range" | "end">; onChange: Change }) {
  const move = (direction: number) => onChange({ end: Math.round((panel.end ?? Date.now() / 1000) + (direction * panel.range) / 2) });
  return <div class="joined">
    <button type="button" aria-label="Earlier" title="Earlier" onClick={() => move(-1)}>‹</button>
    <Field label={panel.tab === "table" ? "Time" : "End"} placeholder="now" size={18} value={panel.end === undefined ? "" : shownTime(panel.end)} parse={parseShown} onChange={(end) => onChange({ end })} />
    <button type="button" aria-label="Later" title="Later" onClick={() => move(1)}>›</button>
    {panel.end !== undefined && <button type="button" onClick={() => onChange({ end: undefined })}>Now</button>}
  </div>;
}

const positive = (text: string) => parseDuration(text) || undefined;
const parseStep = (text: string) => DENSITIES.find((density) => density === text.trim()) ?? positive(text);

/** Returns the next longer or shorter preset range. */
function nextRange(range: number, isLonger: boolean): number {
  const all = RANGES.map((text) => parseDuration(text) ?? 0);
  return (isLonger ? all.find((one) => one > range) : all.findLast((one) => one < range)) ?? (isLonger ? range * 2 : Math.max(1, range / 2));
}

export function RangeControls({ panel, onChange }: { panel: Panel; onChange: Change }) {
  return <>
    <div class="joined">
      <button type="button" aria-label="Shorter range" title="Shorter range" onClick={() => onChange({ range: nextRange(panel.range, false) })}>−</button>
      <Field label="Range" placeholder="1h" size={5} value={formatDuration(panel.range)} parse={positive} onChange={(range) => onChange({ range: range ?? 3600 })} />
      <button type="button" aria-label="Longer range" title="Longer range" onClick={() => onChange({ range: nextRange(panel.range, true) })}>+</button>
    </div>
    <EndControl panel={panel} onChange={onChange} />
    <Field label="Resolution" placeholder={`step ${formatDuration(stepOf({ ...panel, step: undefined }))}`} size={11} list={`steps-${panel.id}`}
      value={typeof panel.step === "number" ? formatDuration(panel.step) : panel.step ?? ""} parse={parseStep} onChange={(step) => onChange({ step })} />
    <datalist id={`steps-${panel.id}`}>{STEPS.map((step) => <option key={step}>{step}</option>)}</datalist>
  </>;
}
