// Numbers that read the same in English and in German, where 1.234 is above a thousand and 1,234 is below two.

export interface Bounds {
  min?: number;
  max?: number;
}

// allDigits writes any number exactly.
export const allDigits = 17;

const grouped = new Intl.NumberFormat("en", { maximumSignificantDigits: allDigits, useGrouping: "min2" });

// written has no sign for -0.
const written = (n: number): string => (n !== 0 && (Math.abs(n) >= 1e15 || Math.abs(n) < 1e-6) ? n.toExponential() : grouped.format(n === 0 ? 0 : n).replaceAll(",", "\u202f"));

// threeDecimals matches what looks like a group of thousands. 0.125 does not.
const threeDecimals = /^[-+]?0*[1-9][\d\u202f]*\.\d{3}(?!\d)/;

// rounded keeps all digits before the point, and takes a fourth decimal rather than three.
function rounded(n: number, digits: number): number {
  const size = Math.abs(n);
  const r = size >= 10 ** digits && size < 1e15 ? Math.round(n) : Number(n.toPrecision(digits));
  return threeDecimals.test(written(r)) ? Number(n.toPrecision(digits + 1)) : r;
}

export const figure = (n: number, digits = allDigits): string => written(rounded(n, digits)).replace(threeDecimals, "$&0");

// sideOf is -1 below the bounds, 1 above them, and otherwise 0.
export const sideOf = (n: number, { min = -Infinity, max = Infinity }: Bounds = {}): number => Number(n > max) - Number(n < min);

const usualDigits = 6;

// readingText rounds a number, but never across one of its limits. text is what the device has sent, unless that was a
// bare number. It stays as it is, since 1.20 may be a version, unless it could be misread.
export function readingText(n: number, text?: string, bounds?: Bounds): string {
  if (text !== undefined) return text.includes(",") || threeDecimals.test(text.trim()) ? text.trim().replace(/^[-+\d.,e]+/i, figure(n)) : text;
  let digits = usualDigits;
  while (digits < allDigits && sideOf(rounded(n, digits), bounds) !== sideOf(n, bounds)) digits++;
  return figure(n, digits);
}

export const boundsText = ({ min, max }: Bounds): string =>
  (min === undefined ? (max === undefined ? "" : `≤\u00a0${figure(max)}`) : max === undefined ? `≥\u00a0${figure(min)}` : `${figure(min)} to ${figure(max)}`);
