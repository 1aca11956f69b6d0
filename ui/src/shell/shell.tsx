/** The layout around every page: section and page navigation, settings and the theme. */
import { useEffect, useState } from "preact/hooks";
import { obstacle } from "../access/grants";
import { LoginForm } from "../access/login_form";
import { session } from "../access/session";
import { Unavailable } from "../access/unavailable";
import { AlertOverview, firingBadge, useOverview } from "../alerts/overview";
import { SilenceObstacle } from "../alerts/silence_obstacle";
import { severityTone } from "../alerts/severity";
import { KnownNodes } from "../cluster/names";
import { PAGES, type Page } from "../pages";
import { isUtc, toggleUtc } from "../lib/zone";
import { PageHead } from "../parts/page";
import { HealthBanner, useHealth } from "./health_banner";
import { Notices } from "./notices";
import { ReceiverBanner } from "./receiver_banner";
import { Settings } from "./settings";
import { THEMES, chooseTheme, chosenTheme } from "./theme";

export function currentPage(): Page {
  const name = location.pathname.split("/").findLast(Boolean);
  return PAGES.find((page) => page.path === name) ?? PAGES[0];
}

const Brand = () => <a class="brand" href="query"><img src="assets/icon.svg" alt="" width="22" height="22" /> Pharos</a>;

export function LoginShell({ hasEnded }: { hasEnded: boolean }) {
  return <><header class="bare"><Brand /><ThemeChoice /></header><main><LoginForm hasEnded={hasEnded} /></main></>;
}

const lacksRole = (page: Page) => ["read", "operator", "restricted"].includes(obstacle(session(), page.needs) ?? "");

export function Shell({ title }: { title: string }) {
  const here = currentPage();
  const health = useHealth();
  const overview = useOverview(["alerts", "notifications", "silences"].includes(here.path));
  const firing = firingBadge(overview);
  // An alert that always fires, such as a watchdog, must not keep the badge red.
  const isUrgent = !overview.isComplete || overview.alerts.some(({ state, labels }) => state === "firing" && severityTone(labels) !== "quiet");
  useEffect(() => {
    document.title = `${here.path === "alerts" && firing ? `(${firing}) ` : ""}${here.title} · ${title}`;
  }, [here, title, firing]);
  const blocked = obstacle(session(), here.needs);
  const offered = PAGES.filter((page) => page === here || !lacksRole(page));
  const sections = [...new Set(offered.map((page) => page.section))];
  const siblings = offered.filter((page) => page.section === here.section);
  return <>
    <a class="skip" href={`${location.pathname}${location.search}#page`}>Skip to content</a>
    <header>
      <Brand />
      <nav aria-label="Sections">
        {sections.map((section) => {
          const first = offered.find((page) => page.section === section);
          return <a key={section} href={first?.path} aria-current={section === here.section ? "true" : undefined}>
            {section}{section === "Alerts" && firing && <span class={`badge ${isUrgent ? "urgent" : ""}`} title="Firing alerts that are not muted">{firing}</span>}
          </a>;
        })}
      </nav>
      <button type="button" class="choose" onClick={toggleUtc} title={`Times are ${isUtc() ? "in UTC. Change to this computer's time zone" : "in this computer's time zone. Change to UTC"}.`}>
        {isUtc() ? "UTC" : "Local"}
      </button>
      <ThemeChoice />
      <Settings />
    </header>
    {siblings.length > 1 && <nav class="subpages" aria-label={here.section}>
      {siblings.map((page) => <a key={page.path} href={page.path} aria-current={page === here ? "page" : undefined}>{page.title}</a>)}
    </nav>}
    <KnownNodes.Provider value={health.nodes}><AlertOverview.Provider value={overview}><SilenceObstacle.Provider value={health.silenceObstacle}>
      <main id="page" tabindex={-1}>
        {/* The cluster page lists the same problems in detail and polls more often, so a banner there could contradict it. */}
        {here.path !== "cluster" && health.banner && <HealthBanner {...health.banner} />}
        <ReceiverBanner />
        <Notices />
        {blocked ? <><PageHead title={here.title} /><Unavailable obstacle={blocked} /></> : <here.component />}
      </main>
    </SilenceObstacle.Provider></AlertOverview.Provider></KnownNodes.Provider>
  </>;
}

const ICONS = { system: "◐", light: "☀", dark: "☾" };

function ThemeChoice() {
  const [theme, setTheme] = useState(chosenTheme());
  const next = THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length] ?? "system";
  const choose = () => {
    chooseTheme(next);
    setTheme(next);
  };
  return <button type="button" class="choose" onClick={choose} title={`Theme: ${theme}. Change to ${next}.`} aria-label={`Theme: ${theme}. Change to ${next}.`}>
    {ICONS[theme]}
  </button>;
}
