// The package's public names. Messages and services are in `bascule-client/v1/FILE`, `…/admin/v1/FILE` and `…/iam/v1/FILE`.
export { Client, type ClientOptions } from "./client.js";
export type { ConsumeOptions, Handler } from "./consumer.js";
export { type Context, loadContext } from "./context.js";
export type { PutOptions } from "./entry.js";
export { BasculeError, type ErrorKind } from "./error.js";
export { type Backoff, GiveUp, RetryAfter } from "./failure.js";
export type { JsonMessage, ReceivedMessage } from "./message.js";
export type { Operations } from "./operations.js";
export type { Publisher, PublisherOptions } from "./publisher.js";
export type { Delay, When } from "./reminders.js";
export type { RequestOf } from "./request.js";
export type { Repeat } from "./retry.js";
export type { SubscribeOptions, Subscription } from "./subscription.js";
