/** Controls for the time range, the resolution and the refresh of graphs. */
import { formatDuration, parseDuration } from "../lib/duration";
import { useSetting } from "../lib/setting";
import { parseShown, shownTime } from "../lib/time";
import { Field } from "../parts/field";
import { DENSITIES, stepOf, type Panel } from "./panel";
import type { TimeRange } from "./time_range";

type Change = (change: Partial<Panel>) => void;

const RANGES = ["5m", "15m", "30m", "1h", "3h", "6h", "12h", "1d", "2d", "7d", "14d", "30d", "90d", "365d"];
const REFRESHES = ["10s", "30s", "1m", "5m"];
const STEPS = [...DENSITIES, "10s", "30s", "1m", "5m", "15m", "1h"];

export function EndControl({ label = "End", panel, onChange }: { label?: string; panel: TimeRange; onChange: Change }) {
  const move = (direction: number) => onChange({ end: Math.round((panel.end ?? Date.now() / 1000) + (direction * panel.range) / 2) });
  return <div class="joined">
    <button type="button" aria-label="Earlier" title="Earlier" onClick={() => move(-1)}>‹</button>
    <Field label={label} placeholder="now" size={18} value={panel.end === undefined ? "" : shownTime(panel.end)} parse={parseShown} onChange={(end) => onChange({ end })} />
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

export function RangeControls({ panel, onChange }: { panel: TimeRange; onChange: Change }) {
  return <>
    <div class="joined">
      <button type="button" aria-label="Shorter range" title="Shorter range" onClick={() => onChange({ range: nextRange(panel.range, false) })}>−</button>
      <Field label="Range" placeholder="1h" size={5} value={formatDuration(panel.range)} parse={positive} onChange={(range) => onChange({ range: range ?? 3600 })} />
      <select class="ranges" aria-label="Recent range" title="Recent range" value="" onChange={(event) => onChange({ range: positive(event.currentTarget.value) ?? 3600, end: undefined })}>
        <option value="" hidden>▾</option>
        {RANGES.map((range) => <option key={range} value={range}>Last {range}</option>)}
      </select>
      <button type="button" aria-label="Longer range" title="Longer range" onClick={() => onChange({ range: nextRange(panel.range, true) })}>+</button>
    </div>
    <EndControl panel={panel} onChange={onChange} />
  </>;
}

export function StepControl({ panel, onChange }: { panel: Panel; onChange: Change }) {
  return <>
    <Field label="Resolution" placeholder={`step ${formatDuration(stepOf({ ...panel, step: undefined }))}`} size={11} list={`steps-${panel.id}`}
      value={typeof panel.step === "number" ? formatDuration(panel.step) : panel.step ?? ""} parse={parseStep} onChange={(step) => onChange({ step })} />
    <datalist id={`steps-${panel.id}`}>{STEPS.map((step) => <option key={step}>{step}</option>)}</datalist>
  </>;
}

/** Returns the seconds between refreshes, which the URL holds, and the menu that selects them. Zero means never. */
export function useRefresh() {
  const [text, setText] = useSetting("refresh");
  const chosen = REFRESHES.find((one) => one === text) ?? "";
  const menu = <select aria-label="Refresh" value={chosen} onChange={(event) => setText(event.currentTarget.value)}>
    <option value="">No refresh</option>
    {REFRESHES.map((one) => <option key={one} value={one}>Refresh every {one}</option>)}
  </select>;
  return [parseDuration(chosen) ?? 0, menu] as const;
}
