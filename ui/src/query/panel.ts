/** The state of one query panel. All of it is stored in the URL, in the same format as Prometheus uses. */
import { formatDuration, parseDuration } from "../lib/duration";
import { formatUtc, parseUtc } from "../lib/time";

export const TABS = ["table", "graph", "plan"] as const;
export const DISPLAYS = ["lines", "stacked", "heatmap"] as const;
export const DENSITIES = ["low", "high"] as const;
export type Density = (typeof DENSITIES)[number];
export type Tab = (typeof TABS)[number];
export type Display = (typeof DISPLAYS)[number];

export interface Panel {
  id: number;
  expr: string;
  tab: Tab;
  display: Display;
  /** In seconds. */
  range: number;
  /** In Unix seconds. Undefined means now. */
  end: number | undefined;
  /** The seconds between points, or a density that depends on the range. Undefined means medium density. */
  step: number | Density | undefined;
  /** The minimum of the graph's vertical axis. If undefined, the axis fits the values. */
  low: number | undefined;
  hasExemplars: boolean;
}

const RANGE = 3600;
const POINTS = { low: 100, medium: 250, high: 750 };

let ids = 0;

export function newPanel(given: Partial<Panel> = {}): Panel {
  return { expr: "", tab: "table", display: "lines", range: RANGE, end: undefined, step: undefined, low: undefined, hasExemplars: false, ...given, id: ids++ };
}

/** Changes one of the panels. If they share their time range, the others follow its range. */
export function changed(panels: Panel[], panel: Panel, change: Partial<Panel>, isShared: boolean): Panel[] {
  const next = { ...panel, ...change };
  return panels.map((one) => (one === panel ? next : isShared ? { ...one, range: next.range, end: next.end } : one));
}

export function stepOf({ range, step }: Pick<Panel, "range" | "step">): number {
  return typeof step === "number" ? step : Math.max(1, Math.ceil(range / POINTS[step ?? "medium"]));
}

const one = <T extends string>(known: readonly T[], text: string | null): T | undefined => known.find((name) => name === text);

/**
 * Parses current Prometheus links, legacy ones (`g0.tab=0`, `g0.stacked=1`, `g0.step_input=60`), and links from the first Pharos version
 * (`expr=`).
 */
export function panelsOf(search: string): Panel[] {
  const address = new URLSearchParams(search);
  const panels: Panel[] = [];
  while (address.has(`g${panels.length}.expr`)) {
    const prefix = `g${panels.length}.`;
    panels.push(panelOf((name) => address.get(prefix + name)));
  }
  if (panels.length) return panels;
  const names: Record<string, string> = { range_input: "range", end_input: "end", moment_input: "time", res_step: "step" };
  return [panelOf((name) => (name === "res_type" ? "fixed" : address.get(names[name] ?? name)))];
}

function panelOf(get: (name: string) => string | null): Panel {
  const tab = get("tab");
  const step = get("res_type") === "auto" ? null : get("res_step") ?? get("step_input");
  const end = get("end_input") || get("moment_input");
  return newPanel({
    expr: get("expr") ?? "",
    tab: tab === "0" ? "graph" : tab === "explain" ? "plan" : one(TABS, tab) ?? "table",
    display: one(DISPLAYS, get("display_mode")) ?? (get("stacked") === "1" ? "stacked" : "lines"),
    range: parseDuration(get("range_input") ?? "") || RANGE,
    end: end ? parseUtc(end) : undefined,
    step: (step && parseDuration(step)) || one(DENSITIES, get("res_density")),
    low: parseLow(get("y_axis_min")),
    hasExemplars: get("show_exemplars") === "1",
  });
}

function parseLow(text: string | null): number | undefined {
  return text && Number.isFinite(Number(text)) ? Number(text) : undefined;
}

/** Encodes only the settings that differ from the defaults, which are the same as in Prometheus. */
export function searchOf(panels: Panel[]): string {
  const address = new URLSearchParams();
  panels.forEach((panel, index) => {
    const add = (name: string, value: string) => address.append(`g${index}.${name}`, value);
    add("expr", panel.expr);
    if (panel.tab !== "table") add("tab", panel.tab === "plan" ? "explain" : panel.tab);
    if (panel.display !== "lines") add("display_mode", panel.display);
    if (panel.range !== RANGE) add("range_input", formatDuration(panel.range));
    if (panel.end !== undefined) {
      add("end_input", formatUtc(panel.end));
      add("moment_input", formatUtc(panel.end));
    }
    if (typeof panel.step === "string") {
      add("res_type", "auto");
      add("res_density", panel.step);
    } else if (panel.step !== undefined) {
      add("res_type", "fixed");
      add("res_step", String(panel.step));
    }
    if (panel.low !== undefined) add("y_axis_min", String(panel.low));
    if (panel.hasExemplars) add("show_exemplars", "1");
  });
  return panels.length === 1 && !panels[0]?.expr ? "" : `?${address}`;
}
