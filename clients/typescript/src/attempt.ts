// Sends one request, or starts one stream, on the connection to one endpoint.
import {
  create,
  type DescMessage,
  type DescMethod,
  type DescMethodUnary,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import {
  CallCredentials,
  type Client,
  type ClientDuplexStream,
  Metadata,
  status,
  type StatusObject,
} from "@grpc/grpc-js";
import type { BasculeError } from "./error.js";
import { messageOf } from "./request.js";
import { errorOf } from "./status.js";

const HEALTH_CHECK = "/grpc.health.v1.Health/Check";

/** Encodes a message before gRPC gets it, so that a value out of range is not mistaken for a transport error. */
export function encode<D extends DescMessage>(schema: D, message: MessageInitShape<D>): Buffer {
  return Buffer.from(toBinary(schema, messageOf(schema, message)));
}

export class Attempt {
  readonly #client: Client;
  #sent = false;
  // grpc-js asks for a call's credentials once it has a connection for the call. If it never asks, nothing was sent.
  readonly #credentials = CallCredentials.createFromMetadataGenerator((_, done) => {
    this.#sent = true;
    done(null, new Metadata());
  });

  constructor(
    client: Client,
    readonly endpoint: string,
    readonly limitMs: number,
  ) {
    this.#client = client;
  }

  unary<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
  ): Promise<MessageShape<O>> {
    const options = { credentials: this.#credentials, deadline: Date.now() + this.limitMs };
    const decode = (bytes: Buffer) => fromBinary(method.output, bytes);
    return new Promise((resolve, reject) => {
      const encoded = encode(method.input, request);
      this.#client.makeUnaryRequest(pathOf(method), unchanged, decode, encoded, options, (error, response) => {
        if (error) reject(this.errorOf(error));
        else resolve(response ?? create(method.output));
      });
    });
  }

  /** Fails if the node is silent. A health check needs no rights, and any answer shows that the node runs. */
  probe(): Promise<void> {
    const options = { credentials: this.#credentials, deadline: Date.now() + this.limitMs };
    return new Promise((resolve, reject) => {
      this.#client.makeUnaryRequest(HEALTH_CHECK, unchanged, unchanged, Buffer.alloc(0), options, (error) => {
        if (error && (error.code === status.DEADLINE_EXCEEDED || !this.#sent)) reject(this.errorOf(error));
        else resolve();
      });
    });
  }

  /** Starts a stream without a deadline. Its requests must be encoded. */
  stream<O extends DescMessage>(method: DescMethod & { output: O }): ClientDuplexStream<Buffer, MessageShape<O>> {
    const decode = (bytes: Buffer) => fromBinary<O>(method.output, bytes);
    return this.#client.makeBidiStreamRequest(pathOf(method), unchanged, decode, { credentials: this.#credentials });
  }

  errorOf(ended: StatusObject): BasculeError {
    return errorOf(ended, this.endpoint, this.#sent);
  }
}

function pathOf(method: Pick<DescMethod, "parent" | "name">): string {
  return `/${method.parent.typeName}/${method.name}`;
}

function unchanged(bytes: Buffer): Buffer {
  return bytes;
}
