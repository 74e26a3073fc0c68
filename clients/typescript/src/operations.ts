// Offers a service's unary operations by name, and chooses the retry rule that is safe for each.
import type { DescMessage, DescMethod, DescMethodUnary, DescService, Message, MessageShape } from "@bufbuild/protobuf";
import { IDEMPOTENT_REQUESTS } from "./generated/services.js";
import { messageOf, type RequestOf } from "./request.js";
import type { Repeat } from "./retry.js";

/** The unary operations of a service, as in `client.queues.listQueues({})`. */
export type Operations<S extends DescService> = {
  readonly [
    K in keyof S["method"] as S["method"][K] extends { methodKind: "unary" } ? K : never
  ]: S["method"][K] extends { input: infer I extends DescMessage; output: infer O extends DescMessage }
    ? (request?: RequestOf<I>) => Promise<MessageShape<O>>
    : never;
};

const READ = /^(Can|Check|Describe|Explain|Filter|Get|List|Lookup|Peek|Read|Search|Simulate|Test|Try)[A-Z]/;
/** A repeat of these could succeed without the secret that the first response had. */
const RETURN_SECRET_ONCE = new Set([
  "CreateAccessKey",
  "CreateJoinToken",
  "CreateWebhookSource",
  "IssueRegionLinkToken",
]);

/** @internal */
export function bind<S extends DescService>(
  service: S,
  send: (method: DescMethodUnary, request: Message) => Promise<Message>,
): Operations<S> {
  const unary = service.methods.filter((method): method is DescMethodUnary => method.methodKind === "unary");
  const operation = (method: DescMethodUnary) => async (request?: Message) =>
    send(method, messageOf(method.input, request));
  return Object.fromEntries(unary.map((method) => [method.localName, operation(method)])) as Operations<S>;
}

/** @internal */
export function repeatOf(method: Pick<DescMethod, "name" | "input">, request: object): Repeat {
  if (RETURN_SECRET_ONCE.has(method.name)) return "ifRefused";
  // A call that takes a request id has an effect, whatever its name: TestTarget delivers an event.
  if (!("requestId" in method.input.field)) return READ.test(method.name) ? "freely" : "ifRefused";
  const hasId = "requestId" in request && Boolean(request.requestId);
  return hasId && IDEMPOTENT_REQUESTS.has(method.input.typeName) ? "freely" : "ifRefused";
}
