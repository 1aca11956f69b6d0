/** The addresses of the manual's pages, which the binary embeds by their paths in the repository. */

export const INDEX = "README";

/** Returns the name of the page at this path, if a node serves it. */
export const nameOf = (path: string): string | undefined => /^docs\/(?:manual\/)?((?:adr\/|format\/)?[\w-]+)\.md$/.exec(path)?.[1];

export const linkTo = (name: string): string => (name === INDEX ? "docs" : `docs?page=${name}`);

/** A path within a URL or a longer path is not a mention, because it names another file. */
const MENTION = /(?<![\w/.-])(docs\/manual\/[\w-]+\.md\b(?:#[\w-]+)?)/;

/** Splits a message of the server into plain text and links to the pages that it names as `docs/manual/PAGE.md#anchor`. */
export function splitAtMentions(message: string): { text: string; href?: string }[] {
  return message.split(MENTION).map((text, at) => {
    const [path = "", hash = ""] = text.split(/(?=#)/);
    const name = at % 2 ? nameOf(path) : undefined;
    return name ? { text, href: linkTo(name) + hash } : { text };
  });
}
