// Turns a caller's object into a message. The protobuf library would convert a misfit silently: a Date to 1970, an
// object to "[object Object]", a string to a list of its characters.
import { types } from "node:util";
import {
  create,
  type DescField,
  type DescMessage,
  type DescOneof,
  isMessage,
  type MessageInitShape,
  type MessageShape,
  ScalarType,
} from "@bufbuild/protobuf";
import { type Timestamp, timestampFromDate, TimestampSchema } from "@bufbuild/protobuf/wkt";
import { isRecord, kindOf, misfit } from "./misfit.js";

type WithDates<T> = T extends Timestamp
  ? T | Date
  : T extends Uint8Array
    ? T
    : T extends object
      ? { [K in keyof T]: WithDates<T[K]> }
      : T;

/** The fields of a request. A `Date` can stand for any `Timestamp`. */
export type RequestOf<D extends DescMessage> = MessageInitShape<D> | WithDates<MessageInitShape<D>>;

/** Text of this form is a time or a number, and so no secret. */
const TIME_TEXT = /^[\d:.+/TZ -]{0,35}$/;

/** Returns a copy. Throws a `TypeError` that names the field which does not fit. */
export function messageOf<D extends DescMessage>(schema: D, request: RequestOf<D> | undefined): MessageShape<D> {
  return checkMessage(schema, request ?? {}, "") as MessageShape<D>;
}

function checkMessage(schema: DescMessage, value: unknown, path: string): object {
  if (schema.typeName === TimestampSchema.typeName) return checkTime(value, path);
  if (!isRecord(value)) throw misfit(path || "the request", kindOf(value), `an object with fields of ${schema.name}`);
  const fields: Record<string, unknown> = {};
  for (const member of schema.members) {
    const given = value[member.localName];
    if (given === undefined || given === null) continue;
    const at = path ? `${path}.${member.localName}` : member.localName;
    fields[member.localName] = member.kind === "oneof" ? checkOneof(member, given, at) : checkField(member, given, at);
  }
  const message = create(schema, fields);
  if (isMessage(value, schema) && value.$unknown) message.$unknown = value.$unknown;
  return message;
}

function checkOneof(oneof: DescOneof, given: unknown, path: string): unknown {
  if (isRecord(given)) {
    const field = oneof.fields.find((it) => it.localName === given.case);
    if (field) return { case: given.case, value: checkItem(field, given.value, `${path}.value`) };
    if (Object.values(given).every((it) => it === undefined || it === null)) return undefined;
  }
  const cases = oneof.fields.map((it) => it.localName).join(", ");
  throw misfit(path, `${kindOf(given)} without a known case`, `{ case, value }, with one of the cases ${cases}`);
}

function checkField(field: DescField, given: unknown, path: string): unknown {
  if (field.fieldKind === "list") {
    if (!Array.isArray(given)) throw misfit(path, kindOf(given), "an array");
    return Array.from(given, (item, at) => checkItem(field, item, `${path}[${at}]`));
  }
  if (field.fieldKind !== "map") return checkItem(field, given, path);
  if (!isRecord(given)) throw misfit(path, kindOf(given), "a plain object");
  return Object.fromEntries(Object.entries(given).map(([key, it]) => [key, checkItem(field, it, `${path}.${key}`)]));
}

function checkItem(field: DescField, value: unknown, path: string): unknown {
  if (field.message) return checkMessage(field.message, value, path);
  return field.scalar === ScalarType.STRING ? checkText(value, path) : value;
}

/** Also takes what has a text of its own, such as a number, a URL or a Buffer. */
function checkText(value: unknown, path: string): string {
  if (typeof value === "string") return value;
  if (typeof value === "number" || typeof value === "bigint" || typeof value === "boolean") return String(value);
  const isList = Array.isArray(value) || (ArrayBuffer.isView(value) && !Buffer.isBuffer(value));
  if (typeof value === "object" && value !== null && "toString" in value && !isList) {
    const text = typeof value.toString === "function" && (value as { toString(): unknown }).toString();
    if (typeof text === "string" && !/^\[object \w+\]$/.test(text)) return text;
  }
  throw misfit(path, kindOf(value), "a string; for JSON, use JSON.stringify");
}

function checkTime(value: unknown, path: string): Timestamp {
  if (types.isDate(value) && !Number.isNaN(value.getTime())) return timestampFromDate(value);
  if (isRecord(value) && isTimestamp(value)) {
    return create(TimestampSchema, { seconds: value.seconds as bigint, nanos: value.nanos as number });
  }
  const found = typeof value === "string" && TIME_TEXT.test(value) ? `the string "${value}"` : kindOf(value);
  throw misfit(path, found, "a valid Date, or a Timestamp with whole seconds");
}

/** The objects of date libraries have other fields, private ones, or a method called `seconds`. */
function isTimestamp(value: Record<string, unknown>): boolean {
  const { seconds } = value;
  if (typeof seconds === "string") return /^-?\d+$/.test(seconds);
  if (seconds !== undefined) return typeof seconds === "bigint" || Number.isInteger(seconds);
  return value.constructor === Object && Object.keys(value).every((key) => key === "nanos");
}
