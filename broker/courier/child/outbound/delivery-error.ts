/** How the courier tells of a failed attempt, whoever the receiver is. */

/** Why a delivery failed. The message is bounded and holds nothing that the other side said. */
export class DeliveryError extends Error {
  override readonly name = 'DeliveryError';
  /** What the receiver asked for (`Retry-After`), milliseconds. */
  readonly retryAfterMs: number | undefined;

  constructor(message: string, retryAfterMs?: number) {
    super(message);
    this.retryAfterMs = retryAfterMs;
  }
}

const MAX_RETRY_AFTER_S = 3_600;

export function reasonOf(error: NodeJS.ErrnoException): string {
  if (error.name === 'AbortError' || error.name === 'TimeoutError') return 'no answer in time';
  // Codes are of a closed kind; messages may quote certificates.
  return /^[A-Z0-9_]{1,64}$/.test(error.code ?? '') ? (error.code ?? '') : error.name.slice(0, 64);
}

/** `Retry-After` in milliseconds. */
export function retryAfter(header: string | undefined): number | undefined {
  if (header === undefined || !/^\d{1,6}$/.test(header)) return undefined;
  return Math.min(Number(header), MAX_RETRY_AFTER_S) * 1000;
}
