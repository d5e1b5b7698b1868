// Builds ../assets, which the program embeds, and ../licences, which make notice reads.
import { createHash } from "node:crypto";
import { copyFileSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { build } from "esbuild";

process.chdir(import.meta.dirname);
const assets = "../assets";
const licences = "../licences";
for (const dir of [assets, licences]) {
  rmSync(dir, { recursive: true, force: true });
  mkdirSync(dir);
}

const { metafile } = await build({
  entryPoints: { console: "src/main.jsx" },
  outdir: assets,
  bundle: true,
  minify: true,
  metafile: true,
  format: "esm",
  target: "es2022",
  jsx: "automatic",
  jsxImportSource: "preact",
  legalComments: "none", // NOTICE has the licences
  logLevel: "info",
});
for (const name of ["index.html", "icon.svg"]) copyFileSync(`src/${name}`, `${assets}/${name}`);

const packages = new Set(Object.keys(metafile.inputs).map((path) => path.match(/^node_modules\/([^/]+)/)?.[1]));
packages.delete(undefined);
for (const name of packages) {
  mkdirSync(`${licences}/${name}`);
  copyFileSync(`node_modules/${name}/LICENSE`, `${licences}/${name}/LICENSE`);
}

// TestAssetsAreCurrent computes the same hash: all sources by name.
const sources = ["build.mjs", "package-lock.json", "package.json", ...readdirSync("src").map((f) => `src/${f}`)].sort();
const hash = createHash("sha256");
for (const name of sources) hash.update(`${name}\n`).update(readFileSync(name));
writeFileSync("../sources.sha256", `${hash.digest("hex")}\n`);
