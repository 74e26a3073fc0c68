// Writes an event's detail or a reminder's body as JSON, and refuses what `JSON.stringify` would change or leave out.
import { types } from "node:util";
import { isRecord, kindOf, misfit } from "./misfit.js";

/** A string is taken as JSON text, which the server checks. */
export function detailText(detail: unknown): string {
  if (typeof detail === "string") return detail;
  const text = isRecord(detail) ? jsonText("detail", detail) : "";
  if (!text.startsWith("{")) throw misfit("detail", kindOf(detail), "a plain object, or to JSON text");
  return text;
}

export function jsonText(field: string, value: unknown): string {
  return JSON.stringify(value, strictReplacer(field));
}

function strictReplacer(field: string): (this: Record<string, unknown>, key: string, value: unknown) => unknown {
  /** The objects that enclose the current value, outermost first. */
  const parents: { object: unknown; path: string }[] = [];
  return function (key, value) {
    while (parents.length > 0 && parents.at(-1)?.object !== this) parents.pop();
    const parent = parents.at(-1);
    const path = !parent ? field : Array.isArray(this) ? `${parent.path}[${key}]` : `${parent.path}.${key}`;
    // `value` has been through `toJSON`, which hides these two.
    const original = this[key];
    if (Buffer.isBuffer(original) || (types.isDate(original) && value === null)) throw notJson(path, original);
    if (isRecord(value) || Array.isArray(value)) {
      const first = parents.find((it) => it.object === value);
      if (first) throw new TypeError(`${path} refers back to ${first.path}; JSON cannot hold a cycle, so remove it`);
      parents.push({ object: value, path });
      return value;
    }
    // An undefined property is an absent one, but in an array it would become null.
    const isAbsent = value === undefined && parent !== undefined && !Array.isArray(this);
    if (isAbsent || isScalar(value)) return value;
    throw notJson(path, value);
  };
}

function isScalar(value: unknown): boolean {
  return value === null || typeof value === "string" || typeof value === "boolean" || Number.isFinite(value);
}

function notJson(path: string, value: unknown): TypeError {
  return misfit(path, kindOf(value), "a string, finite number, boolean, null, valid Date, array or plain object");
}
