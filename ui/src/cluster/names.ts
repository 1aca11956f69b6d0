/** Names nodes by their hosts, because the API identifies them by random IDs. */
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { Node } from "./api";

type Named = Pick<Node, "id" | "http" | "peer" | "host">;

/** The nodes of the cluster. The list is empty until it has loaded, and for users who may not read the cluster status. */
export const KnownNodes = createContext<Named[]>([]);

/** An ID, and the address that errors add to it. */
const ID = /\b([0-9a-f]{16})\b(?: \(\S+:\d+\))?/g;

/** Shortens a node ID to eight digits, or to as many as make it unique. Commands accept this form. */
export function shortId(nodes: Pick<Node, "id">[], id: string): string {
  let digits = 8;
  while (digits < id.length && nodes.some((other) => other.id !== id && other.id.startsWith(id.slice(0, digits)))) digits++;
  return id.slice(0, digits);
}

/** Returns the possible names of a node, shortest first: its host without the domain, its host, and its address. */
function candidates({ http, peer, host = (peer || http).replace(/:\d+$/, "") }: Named): string[] {
  return [/^[\d.]+$|^\[/.test(host) ? host : host.replace(/\..*/, ""), host, http || peer].filter(Boolean);
}

/** Returns a function that gives the shortest name that no other node has. It falls back to the ID. */
export function nodeNames(nodes: Named[]): (id: string) => string {
  return (id) => {
    const node = nodes.find((one) => one.id === id);
    const taken = new Set(nodes.filter((other) => other !== node).flatMap(candidates));
    return (node && candidates(node).find((name) => !taken.has(name))) ?? shortId(nodes, id);
  };
}

/** Replaces the IDs of known nodes in a message. */
export const withNodeNames = (text: string, nodes: Named[]) => text.replace(ID, (whole, id: string) => (nodes.some((node) => node.id === id) ? nodeNames(nodes)(id) : whole));

export const useNodeNames = () => nodeNames(useContext(KnownNodes));
