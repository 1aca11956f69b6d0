// The entry point. Renders the page that the URL selects.
import { h, render } from "preact";
import { forgetCredentials, storedAuthorization, watchLogout } from "./access/credentials";
import { session, startSession } from "./access/session";
import { UNAUTHORIZED, identify, isUnauthorized } from "./api/client";
import { pageOfOldLink, searchOfOldLink, withTenant } from "./shell/old_links";
import { LoginShell, Shell, currentPage } from "./shell/shell";
import { applyTheme, chosenTheme } from "./shell/theme";

applyTheme(chosenTheme());
const search = searchOfOldLink(currentPage().path, location.search);
if (search !== location.search) history.replaceState(null, "", `${location.pathname}${search}${location.hash}`);
const wanted = pageOfOldLink(location.hash);
if (wanted) location.replace(withTenant(new URL(wanted, document.baseURI), location));
else start();

async function start() {
  watchLogout();
  try {
    startSession(await identify(storedAuthorization()));
  } catch (error) {
    if (isUnauthorized(error)) return showLogin();
    // The node is starting, or runs an older release. The page reports the errors of its own requests.
    startSession(session());
  }
  // The form cannot renew credentials that came from a proxy.
  if (storedAuthorization()) window.addEventListener(UNAUTHORIZED, showLogin, { once: true });
  return render(h(Shell, { title: document.title }), document.body);
}

function showLogin() {
  const hasEnded = storedAuthorization() !== null;
  forgetCredentials();
  render(h(LoginShell, { hasEnded }), document.body);
}
