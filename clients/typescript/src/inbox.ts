// Holds a subscription's unread messages and counts its credit, without I/O.

export class Inbox<T> {
  readonly #limit: number;
  readonly #unread: T[] = [];
  /** How many more messages the server may send on the current stream. */
  #granted = 0;

  constructor(limit: number) {
    this.#limit = limit;
  }

  get room(): number {
    return this.#limit - this.#unread.length;
  }

  /** Returns the credit of a new stream. The credit of the old one ended with it. */
  startStream(): number {
    this.#granted = this.room;
    return this.#granted;
  }

  /** Messages beyond the limit are dropped. The queue delivers them again after their visibility timeout. */
  add(messages: readonly T[]): void {
    this.#granted = Math.max(0, this.#granted - messages.length);
    this.#unread.push(...messages.slice(0, this.room));
  }

  take(): T | undefined {
    return this.#unread.shift();
  }

  /** Returns the credit to send now: 0 until half of the limit is free, which saves requests. */
  grant(): number {
    const free = this.room - this.#granted;
    if (free * 2 < this.#limit) return 0;
    this.#granted += free;
    return free;
  }
}
