/** The graph of one alert, with its threshold and the periods in which it fired. A changed threshold is backtested. */
import { useMemo, useState } from "preact/hooks";
import { get } from "../api/client";
import { useRequested } from "../api/requested";
import { backtest, backtestAddress, firingPeriods, placeOf } from "../backtest/api";
import { ThresholdGraph } from "../backtest/threshold_graph";
import type { Span } from "../chart/gestures";
import type { History } from "../history/api";
import { outside } from "../history/lanes";
import { formatDuration } from "../lib/duration";
import { many } from "../lib/numbers";
import { selector } from "../lib/series";
import { Note, Warnings } from "../parts/notes";
import { RangeControls } from "../query/time_controls";
import { rangeOf, useSpan, type TimeRange } from "../query/time_range";
import type { Source } from "./listed";
import { onlySeries, seriesLabels } from "./series_of_alert";

const HOUR = 3600;
const REFRESH = 30;

async function firedIn({ match, span }: { match: string; span: Span }, signal: AbortSignal) {
  const { data } = await get<History>("alert_history", { ...span, match }, signal);
  const periods = data.alerts.flatMap((alert) => alert.periods).filter(({ state }) => state === "firing");
  return { periods, known: outside(periods, data.gaps), hasGaps: data.gaps.length > 0 };
}

function describe(periods: Span[]): string {
  const seconds = periods.reduce((sum, { start, end }) => sum + end - start, 0);
  return periods.length ? `${many(periods.length, "time")}, for ${formatDuration(Math.round(seconds))}` : "at no time";
}

/** Returns a range that shows how the alert began, up to a day. */
const initialRange = (activeAt: string) => HOUR * ([1, 3, 6, 12].find((hours) => hours * HOUR > 1.5 * (Date.now() - Date.parse(activeAt)) / 1000) ?? 24);

export function AlertGraph({ group, rule, alert }: Source) {
  const [expr, setExpr] = useState(rule.query);
  const isChanged = expr !== rule.query;
  const [range, setRange] = useState((): TimeRange => ({ range: initialRange(alert.activeAt), end: undefined }));
  // A refresh would repeat the backtest.
  const span = useSpan(range, isChanged ? 0 : REFRESH);
  // Each poll creates new objects, so the requests depend on their text.
  const match = selector(alert.labels);
  const only = onlySeries(seriesLabels(alert.labels, rule));
  const place = JSON.stringify(placeOf(group, rule));
  const fired = useRequested(firedIn, useMemo(() => ({ match, span }), [match, span]), { keepsData: true });
  const tested = useRequested(backtest, useMemo(() => (isChanged ? { ...JSON.parse(place), expr: `(${expr}\n)${only}`, ...span } : undefined), [isChanged, place, expr, only, span]));
  const wouldFire = useMemo(() => tested.data && firingPeriods(tested.data), [tested.data]);
  const failure = tested.data?.rules.find(({ failures }) => failures > 0)?.lastError ?? tested.error;
  return <ThresholdGraph {...{ expr, only, span, wouldFire }} fired={fired.data?.known} onExpr={setExpr} onSpan={(next) => setRange(rangeOf(next))} controls={<>
    {isChanged && <button type="button" onClick={() => setExpr(rule.query)}>Reset</button>}
    <RangeControls panel={range} onChange={(change) => setRange({ ...range, ...change })} />
    <a class="button" href={backtestAddress({ ...placeOf(group, rule), ...(isChanged && { expr }) })}>Backtest the whole rule</a>
  </>}>
    {fired.error && <Note kind="error">The periods in which the alert fired cannot be loaded: {fired.error}</Note>}
    {failure && <Note kind="error">The backtest failed: {failure}</Note>}
    <Warnings warnings={tested.data?.warnings} />
    <p class="periods" role="status">
      {fired.data && <span><span class="swatch" data-kind="fired" /> Fired {describe(fired.data.periods)} in this range{fired.data.hasGaps && ", as far as is known despite an outage"}.</span>}
      {tested.isRunning && <span class="soft">Running the backtest…</span>}
      {wouldFire && !failure && <span><span class="swatch" data-kind="would fire" /> With this threshold, it would have fired {describe(wouldFire)}. The rule is not changed.</span>}
    </p>
  </ThresholdGraph>;
}
