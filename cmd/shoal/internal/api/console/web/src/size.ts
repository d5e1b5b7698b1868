// Sizes in forms. They are read as the commands read them, in Size of package value.
import { amountText, type Units } from "./range.ts";

const sizeForm = /^\+?((?:\d[\d_]*(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?)\s*(?:([kmgt])(i?)(b?)|b|bytes?)?$/i;
// grouped is a thousand times as much in many countries.
const grouped = /^[1-9]\d{0,2}(\.\d{3})+$/;

// parseSize returns the bytes of a text such as 5GB or 1.5GiB. Its error begins with the label of the field.
export function parseSize(label: string, text: string): number {
  const [, digits = "", prefix = "", binary, b] = sizeForm.exec(text.trim()) ?? [];
  const n = Number(digits.replaceAll("_", ""));
  const fail = (reason: string): never => {
    throw new Error(`${label}: ${text.trim()} ${reason}`);
  };
  if (!digits || (!prefix && !Number.isInteger(n))) fail("is not a size such as 500MiB or 5GB");
  if (grouped.test(digits)) fail("is ambiguous: write no separator between thousands");
  if (!binary && !b && /[mgt]/.test(prefix)) fail(`is ambiguous: write ${digits}${prefix.toUpperCase()}iB or ${digits}${prefix.toUpperCase()}B`);
  if (!binary && b === "b" && /[KMGT]/.test(prefix)) fail(`may mean bits: write ${digits}${prefix}B for bytes`);
  const size = n * (binary ? 1024 : 1000) ** (prefix ? 1 + "kmgt".indexOf(prefix.toLowerCase()) : 0);
  // A binary fraction may lie just below the decimal one.
  return size <= Number.MAX_SAFE_INTEGER ? Math.floor(size * (1 + Number.EPSILON)) : fail("is too large");
}

const units: Units = [
  ["TiB", 2 ** 40], ["TB", 1e12], ["GiB", 2 ** 30], ["GB", 1e9], ["MiB", 2 ** 20], ["MB", 1e6], ["KiB", 2 ** 10], ["kB", 1000], ["B", 1],
];

// sizeText is exact, so parseSize reads it as the same size.
export const sizeText = (n: number): string => amountText(n, units);
