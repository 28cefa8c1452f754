/** Writes rejected client certificates to the operational log, with rate limits. */

import { hostOfPeer } from '../../../policy/names/peer-address.ts';
import type { RefusedPeer } from '../../api/gateway/protocol.ts';
import type { Clock } from '../../audit/write/clock.ts';
import type { Log } from '../../common/telemetry/log.ts';

const WINDOW_MS = 60_000;
const MAX_LINES = 30;
const MAX_LINES_PER_ADDRESS = 10;

/**
 * Unauthenticated peers can cause any number of rejections, so repeats are logged once a minute, and lines are
 * limited per address and in total. A summary line counts the suppressed ones.
 */
export class RefusedHandshakeLogger {
  readonly #log: Log;
  readonly #clock: Clock;
  readonly #logged = new Set<string>();
  readonly #linesByAddress = new Map<string, number>();
  #lines = 0;
  #suppressed = 0;
  #cancelTimer: (() => void) | undefined;

  constructor(log: Log, clock: Clock) {
    this.#log = log;
    this.#clock = clock;
  }

  note(refused: RefusedPeer): void {
    const { reason, why, peer, certificate, claimedSpiffeId } = refused;
    const address = hostOfPeer(peer);
    const what = `${reason} ${certificate} ${address}`;
    if (this.#logged.has(what)) return;
    this.#cancelTimer ??= this.#clock.after(WINDOW_MS, () => this.#nextWindow());
    const ofAddress = this.#linesByAddress.get(address) ?? 0;
    if (this.#lines >= MAX_LINES || ofAddress >= MAX_LINES_PER_ADDRESS) {
      this.#suppressed += 1;
      return;
    }
    this.#logged.add(what);
    this.#linesByAddress.set(address, ofAddress + 1);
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
    this.#cancelTimer?.();
    this.#nextWindow();
  }

  #nextWindow(): void {
    this.#cancelTimer = undefined;
    if (this.#suppressed > 0)
      this.#log('warn', 'more clients were refused in the TLS handshake, without a line for each', {
        count: this.#suppressed,
      });
    this.#logged.clear();
    this.#linesByAddress.clear();
    this.#lines = 0;
    this.#suppressed = 0;
  }
}
