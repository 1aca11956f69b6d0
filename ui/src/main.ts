// The entry point. Renders the page that the URL selects.
import { h, render } from "preact";
import { pageOfOldLink, searchOfOldLink } from "./shell/old_links";
import { Shell, currentPage } from "./shell/shell";
import { applyTheme, chosenTheme } from "./shell/theme";

applyTheme(chosenTheme());
const search = searchOfOldLink(currentPage().path, location.search);
if (search !== location.search) history.replaceState(null, "", `${location.pathname}${search}${location.hash}`);
const wanted = pageOfOldLink(location.hash);
if (wanted) location.replace(new URL(wanted, document.baseURI));
else render(h(Shell, { title: document.title }), document.body);
