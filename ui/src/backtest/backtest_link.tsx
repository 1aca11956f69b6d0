/** Links to the backtest of a loaded alerting rule. */
import type { Group, Rule } from "../alerts/api";
import { backtestAddress, placeOf } from "./api";

export function BacktestLink({ group, rule }: { group: Group; rule: Rule }) {
  return <a class="button" title="Show when this rule would have fired" href={backtestAddress(placeOf(group, rule))}>Backtest</a>;
}
