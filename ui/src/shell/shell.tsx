/** The layout around every page: section and page navigation, settings and the theme. */
import { useEffect, useState } from "preact/hooks";
import { obstacle } from "../access/grants";
import { LoginForm } from "../access/login_form";
import { may, session } from "../access/session";
import { Unavailable } from "../access/unavailable";
import { PAGES, type Page } from "../pages";
import { isUtc, toggleUtc } from "../lib/zone";
import { PageHead } from "../parts/page";
import { HealthBanner } from "./health_banner";
import { Notices } from "./notices";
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
  useEffect(() => {
    document.title = `${here.title} · ${title}`;
  }, [here, title]);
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
          return <a key={section} href={first?.path} aria-current={section === here.section ? "true" : undefined}>{section}</a>;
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
    <main id="page" tabindex={-1}>
      {/* The cluster page lists the same problems in detail and polls more often, so a banner there could contradict it. */}
      {here.path !== "cluster" && may("operator") && <HealthBanner />}
      <Notices />
      {blocked ? <><PageHead title={here.title} /><Unavailable obstacle={blocked} /></> : <here.component />}
    </main>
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
