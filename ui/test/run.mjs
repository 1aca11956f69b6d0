// Runs `*.test.ts` with the Node.js test runner.
import { build } from "esbuild";
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { spawnSync } from "node:child_process";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

const here = dirname(fileURLToPath(import.meta.url));
const outdir = await mkdtemp(join(tmpdir(), "pharos-pages-"));
const entryPoints = (await readdir(here)).filter((name) => name.endsWith(".test.ts")).map((name) => join(here, name));
// Resolve packages to the same files as the browser build does.
await build({ entryPoints, outdir, bundle: true, platform: "node", mainFields: ["module", "main"], format: "esm", outExtension: { ".js": ".mjs" }, logLevel: "warning" });
const tests = (await readdir(outdir)).map((name) => join(outdir, name));
const { status } = spawnSync(process.execPath, ["--test", "--test-reporter=dot", ...tests], { stdio: "inherit", cwd: dirname(here) });
await rm(outdir, { recursive: true });
process.exitCode = status ?? 1;
