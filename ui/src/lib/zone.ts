/** Whether times are shown in UTC, as in server logs, or in the user's local time zone. */
const KEY = "utc";

export const isUtc = () => typeof localStorage !== "undefined" && localStorage.getItem(KEY) === "1";

/** Reloads the page. The view is preserved because it is stored in the URL. */
export function toggleUtc() {
  localStorage.setItem(KEY, isUtc() ? "0" : "1");
  location.reload();
}
