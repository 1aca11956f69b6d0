/** An expression that links to its graph. */
import { newPanel, searchOf, type Panel } from "../query/panel";

export const queryAddress = (panel: Partial<Panel>) => `query${searchOf([newPanel(panel)])}`;

export function ExpressionLink({ expr }: { expr: string }) {
  return <a class="mono expression" href={queryAddress({ expr, tab: "graph" })}>{expr}</a>;
}
