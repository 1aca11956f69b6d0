/** The query page: a list of panels. The URL holds all state, so a link reproduces the view and Back undoes a zoom. */
import { useEffect, useState } from "preact/hooks";
import { Toggle } from "../parts/page";
import { changed, newPanel, panelsOf, searchOf, type Panel } from "./panel";
import { QueryPanel } from "./query_panel";
import { useRefresh } from "./time_controls";

export function QueryPage() {
  const [panels, setPanels] = useState(() => panelsOf(location.search));
  const [isShared, setShared] = useState(() => panels.every(({ range, end }) => range === panels[0]?.range && end === panels[0].end));
  const [refresh, refreshMenu] = useRefresh();
  useEffect(() => {
    // Reuse the panel IDs, so that panels keep their focus and any text that is being typed.
    const back = () => setPanels((before) => panelsOf(location.search).map((panel, index) => ({ ...panel, id: before[index]?.id ?? panel.id })));
    window.addEventListener("popstate", back);
    return () => window.removeEventListener("popstate", back);
  }, []);

  const show = (next: Panel[]) => {
    const kept = new URLSearchParams(location.search).get("refresh");
    const search = searchOf(next) && `${searchOf(next)}${kept ? `&refresh=${encodeURIComponent(kept)}` : ""}`;
    if (search !== location.search) history.pushState(null, "", `${location.pathname}${search}`);
    setPanels(next);
  };
  const share = (isOn: boolean) => {
    setShared(isOn);
    const [first] = panels;
    if (isOn && first) show(changed(panels, first, {}, true));
  };
  return <>
    <h1 class="hidden">Query</h1>
    <div class="row page-tools">{panels.length > 1 && <Toggle label="same time range for all queries" isOn={isShared} onChange={share} />}{refreshMenu}</div>
    {panels.map((panel) => <QueryPanel key={panel.id} {...{ panel, refresh }} onChange={(changes) => show(changed(panels, panel, changes, isShared))}
      onAdd={(changes) => show(panels.flatMap((one) => (one === panel ? [one, newPanel({ ...one, ...changes })] : [one])))}
      onRemove={panels.length > 1 ? () => show(panels.filter((other) => other !== panel)) : undefined} />)}
    <button type="button" onClick={() => {
      const last = panels.at(-1);
      show([...panels, newPanel(last && { tab: last.tab, range: last.range, end: last.end, step: last.step })]);
    }}>Add a query</button>
  </>;
}
