// Remembers how each endpoint has done lately, and orders the endpoints by it. Times are in milliseconds.

const AVOID_FIRST_MS = 250;
const AVOID_MAX_MS = 4_000;

export class Health {
  callsInFlight = 0;
  #failures = 0;
  #avoidUntil = 0;

  succeeded(): void {
    this.#failures = 0;
  }

  failed(now: number): void {
    this.#avoidUntil = now + Math.min(AVOID_FIRST_MS * 2 ** this.#failures, AVOID_MAX_MS);
    this.#failures += 1;
  }

  avoidForMs(now: number): number {
    return Math.max(0, this.#avoidUntil - now);
  }
}

/**
 * Puts endpoints that failed lately last. Among the others, those with fewer calls in flight come first, so that a
 * stalled node does not get all calls before the first one times out. Equal endpoints take turns.
 */
export function inOrder<T extends { health: Health }>(endpoints: readonly T[], turn: number, now: number): T[] {
  const first = turn % endpoints.length;
  return [...endpoints.slice(first), ...endpoints.slice(0, first)].sort(
    ({ health: a }, { health: b }) => a.avoidForMs(now) - b.avoidForMs(now) || a.callsInFlight - b.callsInFlight,
  );
}
