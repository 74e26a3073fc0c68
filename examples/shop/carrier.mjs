// The webhook: verifies the signature of each parcel event, and then ships the parcel or refuses it.
import { Buffer } from "node:buffer";
import console from "node:console";
import { createHmac, timingSafeEqual } from "node:crypto";
import { createServer } from "node:http";
import process from "node:process";
import { text } from "node:stream/consumers";

const MAX_AGE_SECONDS = 300;
const MAX_BODY_BYTES = 65_536;
const key = Buffer.from((process.env.CARRIER_SECRET ?? "").replace("whsec_", ""), "base64");
if (key.length === 0) throw new Error("CARRIER_SECRET is not set");

/**
 * Checks a signature as the Standard Webhooks specification defines it.
 * @param {import("node:http").IncomingHttpHeaders} headers
 * @param {string} body
 * @returns {boolean}
 */
function isSigned(headers, body) {
  const time = Number(headers["webhook-timestamp"]);
  const mac = createHmac("sha256", key).update(`${headers["webhook-id"]}.${time}.${body}`);
  const expected = Buffer.from(`v1,${mac.digest("base64")}`);
  const signatures = `${headers["webhook-signature"]}`.split(" ").map((it) => Buffer.from(it));
  const matches = signatures.some((it) => it.length === expected.length && timingSafeEqual(it, expected));
  return matches && Math.abs(Date.now() / 1000 - time) < MAX_AGE_SECONDS;
}

/**
 * Returns the status and the text of the reply. After a 422, Bascule keeps the event as a dead letter.
 * @param {import("node:http").IncomingMessage} request
 * @returns {Promise<[number, string]>}
 */
async function ship(request) {
  if (!(Number(request.headers["content-length"]) <= MAX_BODY_BYTES)) return [413, "the body is too large"];
  const body = await text(request);
  if (!isSigned(request.headers, body)) return [401, "the signature is wrong"];
  /** @type {{order: number, country: string}} */
  const { order, country } = JSON.parse(body).detail;
  return country === "AQ" ? [422, `cannot ship order ${order} to AQ`] : [200, `shipped order ${order} to ${country}`];
}

createServer(async (request, response) => {
  const [status, reply] = await ship(request).catch(() => /** @type {const} */ ([400, "the body is not a parcel"]));
  console.log(`carrier: ${reply}`);
  response.writeHead(status).end(reply);
}).listen(6480, "127.0.0.1");
