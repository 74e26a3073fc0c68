// The error for a value that does not fit its field.
import { types } from "node:util";

/** `found` describes the value, as `kindOf` does. */
export function misfit(field: string, found: string, wanted: string): TypeError {
  return new TypeError(`${field} is ${found}; set it to ${wanted}`);
}

/** Describes a value. It shows no text, which could be a secret. */
export function kindOf(value: unknown): string {
  if (value === undefined || value === null || typeof value === "boolean") return String(value);
  if (typeof value === "number") return Number.isFinite(value) ? `the number ${value}` : String(value);
  if (typeof value === "bigint") return `the bigint ${value.toString()}`;
  if (typeof value !== "object") return `a ${typeof value}`;
  if (types.isDate(value)) return Number.isNaN(value.getTime()) ? "an invalid Date" : "a Date";
  if (Array.isArray(value)) return "an array";
  return isRecord(value) ? "an object" : `an instance of ${tagOf(value)}`;
}

/** Whether a value keeps its content in its properties, unlike a Map or a Date. */
export function isRecord(value: unknown): value is Record<string, unknown> {
  return tagOf(value) === "Object" || types.isModuleNamespaceObject(value);
}

/** A misspelt option would otherwise be ignored, and an event could go to the wrong bus. */
export function checkOptions(options: unknown, known: readonly string[], field?: string): void {
  if (!isRecord(options)) throw misfit(field ?? "options", kindOf(options), "an object");
  const unknown = Object.keys(options).find((key) => !known.includes(key));
  if (unknown === undefined) return;
  throw new TypeError(`${field ? `${field}.` : "the option "}${unknown} is unknown; use ${known.join(", ")}`);
}

function tagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}
