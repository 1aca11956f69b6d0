// Builds `src` into `dist`, which is embedded in the binary. With `--check`, writes nothing and fails if `dist` is out of date.
import { build } from "esbuild";
import { mkdir, readFile, readdir, rm, writeFile } from "node:fs/promises";
import { gzipSync } from "node:zlib";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

const here = dirname(fileURLToPath(import.meta.url));
const dist = join(here, "dist");

// The editor is a separate script that pages load on demand.
const SCRIPTS = ["main", "editor"];
const FIRST_PAGE_BYTES_MAX = 300_000;

export const options = {
  absWorkingDir: here,
  entryPoints: [...SCRIPTS.map((name) => ({ in: `./src/${name}`, out: name })), { in: "./src/style.css", out: "style" }],
  outdir: "dist",
  bundle: true,
  // The licences are found by the paths of the inputs, also if node_modules is a link.
  preserveSymlinks: true,
  format: "esm",
  target: ["chrome123", "firefox120", "safari17.5"],
  minify: true,
  legalComments: "none",
  metafile: true,
  write: false,
  logLevel: "warning",
};

/** Builds the files of `dist` and returns their contents by name. */
export async function files() {
  const result = await build(options);
  const scripts = result.outputFiles.map((file) => [file.path.slice(dist.length + 1), file.text]);
  return new Map([
    ...scripts,
    ["index.html", await readFile(join(here, "src/index.html"), "utf8")],
    ["icon.svg", await readFile(join(here, "src/icon.svg"), "utf8")],
    ["pages.txt", await pageNames()],
    ["licenses.txt", await licenses(Object.keys(result.metafile.inputs))],
  ]);
}

/** Compiles a TypeScript module and imports it into the build. */
async function importSource(path) {
  const result = await build({ ...options, entryPoints: [path], metafile: false });
  return import(`data:text/javascript,${encodeURIComponent(result.outputFiles[0].text)}`);
}

/** Returns the paths of the pages, one per line. The server creates a route for each. */
async function pageNames() {
  const { PAGES } = await importSource("src/pages.ts");
  return PAGES.map((page) => `${page.path}\n`).join("");
}

/** Returns the licences of all packages that are bundled into the scripts. */
async function licenses(inputs) {
  const folders = new Set(inputs.map((input) => /^node_modules\/(@[^/]+\/)?[^/]+/.exec(input)?.[0]).filter(Boolean));
  const texts = await Promise.all([...folders].sort().map(async (folder) => {
    const about = JSON.parse(await readFile(join(here, folder, "package.json"), "utf8"));
    const names = (await readdir(join(here, folder))).filter((name) => /^(licen[cs]e|notice)/i.test(name)).sort();
    const found = await Promise.all(names.map((name) => readFile(join(here, folder, name), "utf8")));
    return `${about.name} ${about.version}, ${about.license}\n\n${found.join("\n").trim()}\n`;
  }));
  return texts.join(`\n${"-".repeat(80)}\n\n`);
}

async function main() {
  const built = await files();
  const compressed = (name) => gzipSync(built.get(name)).length;
  const first = ["index.html", "style.css", ...SCRIPTS.map((name) => `${name}.js`)].map(compressed).reduce((sum, size) => sum + size);
  if (first > FIRST_PAGE_BYTES_MAX) throw new Error(`the first page is ${first} bytes compressed, which exceeds the limit of ${FIRST_PAGE_BYTES_MAX}`);
  if (process.argv.includes("--check")) {
    const old = await readdir(dist).catch(() => []);
    const same = await Promise.all([...built].map(async ([name, text]) => (await readFile(join(dist, name), "utf8").catch(() => "")) === text));
    const stale = [...built.keys()].filter((_, at) => !same[at]).concat(old.filter((name) => !built.has(name)));
    if (stale.length) throw new Error(`ui/dist is out of date with ui/src: ${stale.join(", ")}. Run \`npm run build\` in ui/ and commit the result.`);
  } else {
    await rm(dist, { recursive: true, force: true });
    await mkdir(dist);
    await Promise.all([...built].map(([name, text]) => writeFile(join(dist, name), text)));
  }
  console.log(`the first page is ${Math.round(first / 1000)} kB compressed`);
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  await main().catch((error) => {
    console.error(error.message);
    process.exitCode = 1;
  });
}
