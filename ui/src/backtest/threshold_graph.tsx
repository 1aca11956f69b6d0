/** Draws what a rule compares with its threshold, and lets the user change the threshold. */
import type { ComponentChildren } from "preact";
import { useMemo } from "preact/hooks";
import { useRequested } from "../api/requested";
import type { Span } from "../chart/gestures";
import type { Overlay } from "../chart/overlay";
import { unitOf, withUnit } from "../lib/units";
import { Field } from "../parts/field";
import { loadEditor } from "../query/expression";
import { RangeGraph } from "../query/range_graph";

interface Properties extends Omit<Overlay, "threshold"> {
  expr: string;
  /** A suffix for the expression that selects some of its series. */
  only?: string;
  span: Span;
  onExpr: (expr: string) => void;
  onSpan: (span: Span) => void;
  /** Shown beside the threshold. The children are shown above the chart. */
  controls?: ComponentChildren;
  children?: ComponentChildren;
}

/** Without the parser, the whole expression is drawn. */
const parse = async (expr: string) => ({ expr, threshold: await loadEditor().then(({ thresholdOf }) => thresholdOf(expr), () => undefined) });

const parseNumber = (text: string) => (Number.isFinite(Number(text)) ? Number(text) : undefined);

export function ThresholdGraph({ expr: wanted, only = "", span, fired, wouldFire, onExpr, onSpan, controls, children }: Properties) {
  const { expr, threshold } = useRequested(parse, wanted, { keepsData: true }).data ?? {};
  const overlay = useMemo(() => ({ threshold: threshold?.value, fired, wouldFire }), [threshold, fired, wouldFire]);
  if (expr === undefined) return <p class="soft">Loading…</p>;
  const drawn = threshold?.series ?? expr;
  const unit = unitOf(drawn);
  return <div>
    <div class="row tools">
      {threshold ? <span class="threshold">
        Fires if <b class="mono">{threshold.operator}</b>
        <Field label="Threshold" placeholder="number" size={10} value={String(Number(threshold.value.toPrecision(15)))} parse={parseNumber}
          onChange={(value) => value !== undefined && onExpr(`${expr.slice(0, threshold.from)}${value}${expr.slice(threshold.to)}`)} />
        {unit && <span class="soft">{withUnit(threshold.value, unit)}</span>}
      </span> : <span class="soft">The rule has no fixed threshold, so the graph shows its result.</span>}
      {controls}
    </div>
    {children}
    <RangeGraph query={only ? `(${drawn}\n)${only}` : drawn} {...{ span, unit, overlay, onSpan }} />
  </div>;
}
