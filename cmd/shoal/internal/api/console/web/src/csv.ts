// CSV for spreadsheets, by the rules of the commands: see Text in package spreadsheet.
import { visible } from "./format.js";

const formulaLike = /^['\s]*[-=+@＝＋－＠]/u;
const valueLike = /^['\s]*([\d#%]|[.,(\p{Sc}] ?\d|(true|false|wahr|falsch)$|(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[-/. ]*\d+$)/iu;

const innerFormula = /;(?=['"\s]*[-=+@＝＋－＠])(?!['"\s]*[-+]\d+([.,]\d+)?($|;))/gu;

// textCell returns a cell that a spreadsheet takes for text, also if it splits at semicolons.
function textCell(text: string): string {
  text = visible(text).replaceAll(innerFormula, ";'");
  return `"${formulaLike.test(text) || valueLike.test(text) ? "'" : ""}${text.replaceAll('"', '""')}"`;
}

const cell = (value: string | number | Date): string => (typeof value === "string" ? textCell(value) : value instanceof Date ? value.toISOString() : String(value));

// csv begins with a byte order mark, without which Excel does not read UTF-8.
export const csv = (head: string[], rows: (string | number | Date)[][]): Blob =>
  new Blob(["\ufeff", ...[head, ...rows.map((row) => row.map(cell))].map((cells) => `${cells.join(",")}\r\n`)], { type: "text/csv" });
