// Turns a gRPC status, with its `google.rpc` details, into an error.
import { fromBinary } from "@bufbuild/protobuf";
import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { AnySchema, DurationSchema } from "@bufbuild/protobuf/wkt";
import { status, type StatusObject } from "@grpc/grpc-js";
import { BasculeError, refusal } from "./error.js";

const DOMAIN = "bascule";

interface Details {
  reason?: string;
  metadata?: Record<string, string>;
  requestId?: string;
  retryAfterMs?: number;
}

/** `sent` says whether the call got as far as a connection. */
export function errorOf(ended: StatusObject, endpoint: string, sent: boolean): BasculeError {
  const message = ended.details;
  const code = isBrokenConnection(ended) ? status.UNAVAILABLE : ended.code;
  const details = readDetails(ended.metadata.get("grpc-status-details-bin")[0]);
  const pushbackMs = readPushback(ended.metadata.get("grpc-retry-pushback-ms")[0]);
  const retryAfterMs = pushbackMs === Infinity ? Infinity : (details.retryAfterMs ?? pushbackMs);
  if (details.reason) return refusal(details.reason, message, { ...details, code, retryAfterMs });
  if (!sent && (code === status.UNAVAILABLE || code === status.DEADLINE_EXCEEDED)) {
    return unreachable(endpoint, message);
  }
  if (code === status.DEADLINE_EXCEEDED) return timedOut(endpoint);
  const text = `the call to ${endpoint} failed with ${status[code]}, and may have taken effect: ${message}`;
  return new BasculeError("transport", text, { code, retryAfterMs });
}

export function unreachable(endpoint: string, why: string): BasculeError {
  const advice = "check that the node runs, and that the context has its address and CA";
  return new BasculeError("unreachable", `cannot connect to ${endpoint} (${why.trim()}); ${advice}`);
}

export function timedOut(endpoint: string): BasculeError {
  const text = `${endpoint} did not respond before the deadline; the call may have taken effect`;
  return new BasculeError("deadline", text, { code: status.DEADLINE_EXCEEDED });
}

/** grpc-js reports some broken connections with other codes than UNAVAILABLE, and only its text tells them apart. */
function isBrokenConnection({ code, details }: StatusObject): boolean {
  if (code === status.CANCELLED) return details === "Call cancelled";
  return code === status.INTERNAL && details.startsWith("Received RST_STREAM");
}

/** Under gRFC A6, a negative or non-numeric value forbids a retry. */
function readPushback(value: string | Buffer | undefined): number | undefined {
  if (value === undefined) return undefined;
  return /^\d+$/.test(value.toString()) ? Number(value.toString()) : Infinity;
}

/** Reads `google.rpc.Status` by field number, which spares a dependency for four small messages. */
function readDetails(encoded: string | Buffer | undefined): Details {
  const found: Details = {};
  if (!Buffer.isBuffer(encoded)) return found;
  try {
    for (const { typeUrl, value } of fields(encoded, 3).map((bytes) => fromBinary(AnySchema, bytes))) {
      if (typeUrl.endsWith("/google.rpc.ErrorInfo") && text(value, 2) === DOMAIN) {
        found.reason = text(value, 1);
        found.metadata = Object.fromEntries(fields(value, 3).map((pair) => [text(pair, 1), text(pair, 2)]));
      } else if (typeUrl.endsWith("/google.rpc.RequestInfo")) {
        found.requestId = text(value, 1);
      } else if (typeUrl.endsWith("/google.rpc.RetryInfo")) {
        found.retryAfterMs = fields(value, 1).map(milliseconds).at(-1);
      }
    }
    return found;
  } catch {
    // Details that cannot be decoded prove nothing, so the status counts as one without a reason.
    return {};
  }
}

/** Rounds up, because a retry that is slightly early would be refused again. */
function milliseconds(duration: Uint8Array): number {
  const { seconds, nanos } = fromBinary(DurationSchema, duration);
  return Math.max(0, Number(seconds) * 1000 + Math.ceil(nanos / 1e6));
}

function text(message: Uint8Array, number: number): string {
  return new TextDecoder().decode(fields(message, number).at(-1));
}

/** Returns the values of a length-delimited field. */
function fields(message: Uint8Array, number: number): Uint8Array[] {
  const reader = new BinaryReader(message);
  const values = [];
  while (reader.pos < reader.len) {
    const [field, type] = reader.tag();
    if (field === number && type === WireType.LengthDelimited) values.push(reader.bytes());
    else reader.skip(type, field);
  }
  return values;
}
