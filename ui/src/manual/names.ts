/** The addresses of the manual's pages, which `src/http/src/manual.rs` embeds by their paths in the repository. */

export const INDEX = "README";

/** Returns the name of the page at this path, if a node serves it. */
export const nameOf = (path: string): string | undefined => /^docs\/(?:manual\/)?([\w-]+)\.md$/.exec(path)?.[1];

export const linkTo = (name: string): string => (name === INDEX ? "docs" : `docs?page=${name}`);
