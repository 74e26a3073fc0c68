// Decides which messages a subscription asks for, hands out, extends and returns, without I/O. `now` is in milliseconds.

export const CREDITS_MAX_COUNT = 1_000;
const CHANGES_MAX_COUNT = 16;
const VISIBILITY_ASSUMED_SECONDS = 30;
export const VISIBILITY_MAX_SECONDS = 43_200;
const MARGIN_MAX_SECONDS = 30;
const STUCK_MIN_MS = 5_000;
const STALL_MS = 1_000;
const RETRY_PAUSE_MS = 500;

/** A message that is hidden for this subscription. */
export interface Lease<T> {
  readonly message: T;
  /** When exactly one visibility timeout was left, or will be. */
  fullAt: number;
  extendUntil: number;
  retryAt: number;
  changing: boolean;
}

/** A change of visibility to send. With 0 seconds it returns an unread message. */
export interface Change<T> {
  lease: Lease<T>;
  seconds: number;
  sent: number;
}

/** The messages and the credit of one subscription. Call `tick` several times a second. */
export class Inbox<T> {
  /** In seconds. */
  visibility: number | undefined;
  /** Whether the current stream must end. Its unused credit would fetch the returned messages again. */
  ending = false;
  denied = false;
  /** The last time that this process did not run. */
  stall = { start: 0, end: 0 };
  readonly #limit: number;
  readonly #unread = new Set<Lease<T>>();
  readonly #running = new Set<Lease<T>>();
  readonly #returning = new Set<Lease<T>>();
  #prefetch: boolean;
  #streaming = false;
  #granted = 0;
  #readers = 0;
  #changes = 0;
  /** A reader that only polls must get a message too, so its demand outlasts its wait. */
  #asked = false;
  #takesBeforePrefetch = 0;
  #idleSince = 0;
  #awake = 0;
  #late = 0;

  constructor(limit: number, prefetch: boolean) {
    this.#limit = limit;
    this.#prefetch = prefetch;
  }

  get room(): number {
    const demand = this.#prefetches ? Infinity : Math.max(this.#readers, Number(this.#asked));
    return Math.min(this.#limit, demand) - this.#unread.size;
  }

  get hasReturnedAll(): boolean {
    return !this.#streaming && this.#unread.size + this.#returning.size === 0;
  }

  get isEmpty(): boolean {
    return this.hasReturnedAll && this.#running.size === 0;
  }

  /** Returns the credit of a new stream. An invalid limit is left for the server to refuse. */
  startStream(now: number): number {
    const isValid = Number.isInteger(this.#limit) && this.#limit >= 1 && this.#limit <= CREDITS_MAX_COUNT;
    this.#streaming = true;
    this.#awake = now;
    this.#granted = isValid ? Math.max(1, this.room) : this.#limit;
    return this.#granted;
  }

  endStream(): void {
    this.#streaming = this.ending = false;
    this.#granted = this.#late = 0;
  }

  /** Returns the credit to send now. A prefetch waits until half of the limit is free, which saves requests. */
  grant(): number {
    const free = this.room - this.#granted;
    if (free <= 0 || !this.#streaming || this.ending || (this.#prefetches && free * 2 < this.#limit)) return 0;
    this.#granted += free;
    return free;
  }

  /** Ignores a message beyond the credit, so that a server cannot fill the memory. */
  add(message: T, now: number): void {
    this.#noticeStall(now);
    if (this.#granted === 0) return;
    const fullAt = this.#late > 0 && now - this.stall.end < STALL_MS ? this.stall.start : now;
    this.#granted -= 1;
    this.#late = Math.max(0, this.#late - 1);
    if (this.#unread.size === 0) this.#idleSince = now;
    const leases = this.ending ? this.#returning : this.#unread;
    leases.add({ message, fullAt, extendUntil: Infinity, retryAt: 0, changing: false });
  }

  addReader(): void {
    this.#readers += 1;
    this.#asked = true;
  }

  removeReader(): void {
    this.#readers -= 1;
  }

  /** Skips a message that is being extended, because that could undo the reader's own change. */
  take(now: number): Lease<T> | undefined {
    this.#noticeStall(now);
    for (const lease of this.#unread) {
      if (lease.changing || this.#used(lease, now) > (this.denied ? 0.5 : 0.1)) continue;
      this.#unread.delete(lease);
      this.#idleSince = now;
      this.#asked = false;
      this.#takesBeforePrefetch = Math.max(0, this.#takesBeforePrefetch - 1);
      return lease;
    }
    return undefined;
  }

  /** Goes on extending a message that was taken. */
  hold(lease: Lease<T>, until: number): void {
    lease.extendUntil = until;
    // The real timeout may be shorter than the assumed one, so the first extension is due at once.
    if (this.visibility === undefined) lease.fullAt -= (VISIBILITY_ASSUMED_SECONDS * 1_000) / 2;
    this.#running.add(lease);
  }

  forget(lease: Lease<T>): void {
    for (const leases of [this.#running, this.#returning, this.#unread]) leases.delete(lease);
  }

  forgetRunning(): void {
    this.#running.clear();
  }

  tick(now: number): void {
    this.#noticeStall(now);
    const stuckAfterMs = Math.max(2 * this.#timeout * 1_000, STUCK_MIN_MS);
    if (this.denied && [...this.#unread].some((lease) => this.#used(lease, now) > 0.5)) {
      this.#prefetch = false;
      this.giveUp();
    } else if (this.#unread.size > 0 && this.#readers === 0 && now - this.#idleSince > stuckAfterMs) {
      this.#takesBeforePrefetch = this.#limit;
      this.giveUp();
    }
  }

  /** Returns the unread messages, once the stream has ended. */
  giveUp(): void {
    if (!this.denied) for (const lease of this.#unread) this.#returning.add(lease);
    this.#unread.clear();
    this.#asked = false;
    this.ending = this.#streaming;
  }

  /** Returns a change that is due. Report its result to `finishChange`. */
  nextChange(now: number): Change<T> | undefined {
    if (this.#changes >= CHANGES_MAX_COUNT) return undefined;
    // With the margin, a message can be handed out at any time without another call.
    const extension = Math.min(this.#timeout + this.#margin, VISIBILITY_MAX_SECONDS);
    return (
      this.#claim(this.#running, 1 / 3, extension, now) ??
      this.#claim(this.ending ? [] : this.#returning, -Infinity, 0, now) ??
      this.#claim(this.denied ? [] : this.#unread, 0.05, extension, now)
    );
  }

  /** `reason` is undefined after a success, and empty after a failure without a reason. */
  finishChange({ lease, seconds, sent }: Change<T>, reason: string | undefined, now: number): void {
    lease.changing = false;
    this.#changes -= 1;
    this.denied ||= reason === "ACCESS_DENIED";
    const isHopeless = this.#running.has(lease) ? reason === "ACCESS_DENIED" : this.#used(lease, now) >= 1;
    if (seconds === 0 || reason === "RECEIPT_HANDLE_STALE") this.forget(lease);
    else if (reason === undefined) lease.fullAt = sent + this.#margin * 1_000;
    else if (isHopeless) this.forget(lease);
    else lease.retryAt = now + RETRY_PAUSE_MS;
  }

  #claim(leases: Iterable<Lease<T>>, due: number, seconds: number, now: number): Change<T> | undefined {
    for (const lease of leases) {
      if (lease.changing || now < lease.retryAt || now >= lease.extendUntil || this.#used(lease, now) <= due) continue;
      lease.changing = true;
      this.#changes += 1;
      return { lease, seconds, sent: now };
    }
    return undefined;
  }

  get #prefetches(): boolean {
    return this.#prefetch && this.visibility !== undefined && this.#takesBeforePrefetch === 0;
  }

  get #timeout(): number {
    return this.visibility ?? VISIBILITY_ASSUMED_SECONDS;
  }

  get #margin(): number {
    return Math.min(Math.ceil(this.#timeout / 2), MARGIN_MAX_SECONDS);
  }

  /** The share of the visibility timeout that has passed. */
  #used(lease: Lease<T>, now: number): number {
    return this.#timeout ? (now - lease.fullAt) / (this.#timeout * 1_000) : 0;
  }

  /** While the event loop was blocked, as many messages as were granted may have waited in the socket. */
  #noticeStall(now: number): void {
    if (now - this.#awake > STALL_MS) {
      this.#late = this.#granted;
      this.stall = { start: this.#awake, end: now };
    }
    this.#awake = now;
  }
}
