/** Writes rejected client certificates to the operational log, with rate limits. */

import { hostOfPeer } from '../../../policy/names/peer-address.ts';
import type { RefusedPeer } from '../../api/gateway/protocol.ts';
import type { Clock } from '../../audit/write/clock.ts';
import type { Log } from '../../common/telemetry/log.ts';

const WINDOW_MS = 60_000;
const MAX_LINES = 30;
const MAX_LINES_AN_ADDRESS = 10;

/**
 * Logs each rejected certificate's digest, claimed SPIFFE ID, peer address and rejection reason.
 *
 * Unauthenticated peers can cause any number of rejections, so repeats are logged once a minute, and lines are limited
 * per address and in total. A summary line counts the suppressed ones.
 */
export class RefusalNotes {
  readonly #log: Log;
  readonly #clock: Clock;
  readonly #told = new Set<string>();
  readonly #ofAddress = new Map<string, number>();
  #lines = 0;
  #leftOut = 0;
  #callOff: (() => void) | undefined;

  constructor(log: Log, clock: Clock) {
    this.#log = log;
    this.#clock = clock;
  }

  note(refused: RefusedPeer): void {
    const { reason, why, peer, certificate, claimedSpiffeId } = refused;
    const address = hostOfPeer(peer);
    const what = `${reason} ${certificate} ${address}`;
    if (this.#told.has(what)) return;
    this.#callOff ??= this.#clock.after(WINDOW_MS, () => this.#nextWindow());
    const ofAddress = this.#ofAddress.get(address) ?? 0;
    if (this.#lines >= MAX_LINES || ofAddress >= MAX_LINES_AN_ADDRESS) {
      this.#leftOut += 1;
      return;
    }
    this.#told.add(what);
    this.#ofAddress.set(address, ofAddress + 1);
    this.#lines += 1;
    this.#log('warn', 'a client was refused in the TLS handshake', {
      reason,
      why,
      peer,
      ...(certificate === undefined ? {} : { certificateSha256: certificate }),
      ...(claimedSpiffeId === undefined ? {} : { claimedSpiffeId }),
    });
  }

  close(): void {
    this.#callOff?.();
    this.#nextWindow();
  }

  #nextWindow(): void {
    this.#callOff = undefined;
    if (this.#leftOut > 0)
      this.#log('warn', 'more clients were refused in the TLS handshake, without a line for each', {
        count: this.#leftOut,
      });
    this.#told.clear();
    this.#ofAddress.clear();
    this.#lines = 0;
    this.#leftOut = 0;
  }
}
