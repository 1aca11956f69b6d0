/** Runs the query of a panel, and runs it again when the panel changes. */
import { useEffect, useState } from "preact/hooks";
import type { Answer } from "../api/client";
import { postOrPartial } from "../api/partial";
import { gridOf, type Grid, type RangeSeries } from "../chart/data";
import { highest, type Exemplar, type SeriesExemplars } from "../chart/exemplars";
import type { Labels, Histogram } from "../lib/series";
import { loadEditor } from "./expression";
import { stepOf, type Panel } from "./panel";
import { spanOf } from "./time_range";

export interface InstantSeries {
  metric: Labels;
  value?: [number, string];
  histogram?: [number, Histogram];
  values?: [number, string][];
  histograms?: [number, Histogram][];
}

export type InstantData =
  | { resultType: "scalar" | "string"; result: [number, string] }
  | { resultType: "vector" | "matrix"; result: InstantSeries[] };

type SeriesData = Extract<InstantData, { result: InstantSeries[] }>;

/** Returns whether a result consists of series, not of a scalar or string. */
export function hasSeries(data: InstantData | { result: RangeSeries[] }): data is SeriesData {
  return !("resultType" in data) || (data.resultType !== "scalar" && data.resultType !== "string");
}

/** The series limit for each subexpression on the Explain tab. It is high enough to diagnose a problem. */
export const EXPLAINED_MAX = 10_000;

export interface Figures {
  series: number;
  samples: number;
  bytes: number;
  seconds?: number;
  nodes?: (Figures & { node: string })[];
}

export interface Operator {
  operator: string;
  detail: string;
  estimated: Figures;
  measured?: Figures;
  children: Operator[];
}

export type Result =
  | { tab: "table"; answer: Answer<InstantData> }
  | { tab: "graph"; answer: Answer<{ result: RangeSeries[] }>; grid: Grid; /** The query that ran in place of the expression. */ instead: string | undefined }
  | { tab: "plan"; answer: Answer<Operator> };

export interface Asked {
  isRunning: boolean;
  result?: Result;
  error?: string;
  /** The time until the response was complete, in milliseconds. */
  took?: number;
}

type Question = Pick<Panel, "expr" | "tab" | "range" | "end" | "step">;

/** Removes the range from a range selector, which a range query rejects. Other expressions do not wait for the editor script to load. */
async function drawable(expr: string): Promise<string | undefined> {
  if (!/^[^(]*\[/.test(expr.replaceAll(/\{.*\}/gs, ""))) return undefined;
  return loadEditor().then(({ withoutRange }) => withoutRange(expr), () => undefined);
}

async function ask(panel: Question, signal: AbortSignal): Promise<Result> {
  const query = panel.expr;
  if (panel.tab === "table") return { tab: "table", answer: await postOrPartial("query", { query, time: panel.end }, signal) };
  const grid = { ...spanOf(panel), step: stepOf(panel) };
  if (panel.tab === "plan") return { tab: "plan", answer: await postOrPartial("explain", { query, ...grid, analyze: "true" }, signal) };
  const instead = await drawable(query);
  const answer = await postOrPartial<{ result: RangeSeries[] }>("query_range", { query: instead ?? query, ...grid }, signal);
  return { tab: "graph", grid: gridOf(grid, answer.data.result), instead, answer };
}

/**
 * Returns the state of a panel's query. Changing the display mode does not send a request. The caller increments `run` to repeat the same
 * query. The previous result stays until the new response arrives.
 */
export function useAsked(panel: Panel, run: number): Asked {
  const [asked, setAsked] = useState<Asked>({ isRunning: false });
  const { expr, tab, range, end, step } = panel;
  useEffect(() => {
    if (!expr) {
      setAsked({ isRunning: false });
      return undefined;
    }
    const stop = new AbortController();
    const started = performance.now();
    setAsked((before) => ({ ...before, isRunning: true }));
    ask({ expr, tab, range, end, step }, stop.signal).then(
      (result) => setAsked({ isRunning: false, result, took: performance.now() - started }),
      (error: Error) => {
        if (!stop.signal.aborted) setAsked({ isRunning: false, error: error.message });
      },
    );
    return () => stop.abort();
  }, [expr, tab, range, end, step, run]);
  return asked;
}

const NONE: Exemplar[] = [];

/** Fetches the exemplars for a graph if they are enabled. */
export function useExemplars({ expr, hasExemplars }: Panel, grid: Grid): { exemplars: Exemplar[]; error?: string } {
  const [found, setFound] = useState<{ exemplars: Exemplar[]; error?: string }>({ exemplars: NONE });
  useEffect(() => {
    setFound({ exemplars: NONE });
    if (!hasExemplars) return undefined;
    const stop = new AbortController();
    postOrPartial<SeriesExemplars[]>("query_exemplars", { query: expr, start: grid.start, end: grid.end }, stop.signal).then(
      ({ data }) => setFound({ exemplars: highest(data, grid) }),
      (error: Error) => {
        if (!stop.signal.aborted) setFound({ exemplars: NONE, error: `Exemplars: ${error.message}` });
      },
    );
    return () => stop.abort();
  }, [expr, hasExemplars, grid]);
  return found;
}
