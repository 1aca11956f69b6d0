/** The query page: a list of panels. The URL holds all state, so a link reproduces the view and Back undoes a zoom. */
import { useEffect, useState } from "preact/hooks";
import { newPanel, panelsOf, searchOf, type Panel } from "./panel";
import { QueryPanel } from "./query_panel";

export function QueryPage() {
  const [panels, setPanels] = useState(() => panelsOf(location.search));
  useEffect(() => {
    // Reuse the panel IDs, so that panels keep their focus and any text that is being typed.
    const back = () => setPanels((before) => panelsOf(location.search).map((panel, index) => ({ ...panel, id: before[index]?.id ?? panel.id })));
    window.addEventListener("popstate", back);
    return () => window.removeEventListener("popstate", back);
  }, []);

  const show = (next: Panel[]) => {
    const search = searchOf(next);
    if (search !== location.search) history.pushState(null, "", `${location.pathname}${search}`);
    setPanels(next);
  };
  const change = (changed: Panel, given: Partial<Panel>) => show(panels.map((panel) => (panel === changed ? { ...panel, ...given } : panel)));
  return <>
    <h1 class="hidden">Query</h1>
    {panels.map((panel) => <QueryPanel key={panel.id} panel={panel} onChange={(changes) => change(panel, changes)}
      onAdd={(changes) => show(panels.flatMap((one) => (one === panel ? [one, newPanel({ ...one, ...changes })] : [one])))}
      onRemove={panels.length > 1 ? () => show(panels.filter((other) => other !== panel)) : undefined} />)}
    <button type="button" onClick={() => {
      const last = panels.at(-1);
      show([...panels, newPanel(last && { tab: last.tab, range: last.range, end: last.end, step: last.step })]);
    }}>Add a query</button>
  </>;
}
