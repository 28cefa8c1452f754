/** Pairs a PKCS#11 session with reusable input and output buffers. */

import type { SessionHandle } from '../cryptoki/cryptoki.ts';

const OUTPUT_BYTES = 2048;

/** A pooled session. Only its current borrower may use the buffers. */
export class WorkerSession {
  readonly handle: SessionHandle;
  /** Allocated outside Node's shared buffer pool, because a pool thread writes to it. */
  readonly output: Buffer = Buffer.allocUnsafeSlow(OUTPUT_BYTES);
  /** Holds the DigestInfo for RS* signatures. */
  readonly input: Buffer = Buffer.allocUnsafeSlow(128);
  /** The epoch of the `Connection` in which the session was last used. Undefined until it has been checked. */
  epoch: number | undefined;

  constructor(handle: SessionHandle) {
    this.handle = handle;
  }
}
