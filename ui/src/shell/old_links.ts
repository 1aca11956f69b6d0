/** Maps links in Alertmanager notifications, such as `#/alerts?receiver=…` and `#/silences/new?filter=…`, to pages of this web UI. */
export function pageOfOldLink(hash: string): string | undefined {
  const found = /^#\/(alerts|silences|status)(?:\/([^?]*))?(?:\?(.*))?$/.exec(hash);
  if (!found) return undefined;
  const [, place, rest = "", search = ""] = found;
  const parameters = new URLSearchParams(search);
  const keeping = (page: string, ...names: string[]) => `${page}?${new URLSearchParams([...parameters].filter(([name, value]) => value && names.includes(name)))}`;
  if (place === "alerts") return keeping("alerts", "receiver", "filter");
  if (place === "silences" && rest === "new") return keeping("silences", "filter");
  return place === "silences" && rest ? `silences#${rest}` : place;
}

/** Adds the tenant of a link to the page that it leads to. The parameter may stand before the fragment or in it. */
export function withTenant(page: URL, { search, hash }: { search: string; hash: string }): URL {
  const tenant = new URLSearchParams(hash.split("?")[1]).get("tenant") || new URLSearchParams(search).get("tenant");
  if (tenant) page.searchParams.set("tenant", tenant);
  return page;
}

const ALERT_STATES = ["firing", "pending"];

/** Translates the filters in Prometheus links (`search`, `pool`, `health`, `state`) to those of this web UI. Keeps other parameters. */
export function searchOfOldLink(page: string, search: string): string {
  const parameters = new URLSearchParams(search);
  const { size } = parameters;
  const [words = [], pool = [], health = [], states = []] = ["search", "pool", "health", "state"].map((name) => {
    const values = parameters.getAll(name);
    parameters.delete(name);
    return values.filter(Boolean);
  });
  if (parameters.size === size) return search;
  const ours = {
    filter: (page === "targets" ? words : [...pool, ...words]).join(" "),
    job: page === "targets" && pool[0],
    failing: health.some((one) => one === "down" || one === "err") && !health.some((one) => one === "up" || one === "ok") && "1",
    dropped: states.join() === "dropped" && "1",
    hide: page === "alerts" && states.length > 0 && ALERT_STATES.filter((state) => !states.includes(state)).join(),
  };
  for (const [name, value] of Object.entries(ours)) if (value) parameters.set(name, value);
  return parameters.size ? `?${parameters}` : "";
}
