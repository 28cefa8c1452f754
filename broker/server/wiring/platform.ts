/** Defines what a broker takes from its surroundings, so that the simulator can run several in one process. */

import type { createTokenAdapter } from '../../../hsm-adapters/supervisor/token-supervisor.ts';
import type { SignatureVerifier } from '../../common/crypto/signature-verifier.ts';
import type { HostClock } from '../../keyuse/enforcement/stored-clock.ts';
import type { ResponseCacheLimits } from '../../keyuse/idempotency/response-cache.ts';
import type { ConnectJournal } from '../cluster/membership.ts';
import type { readPolicy } from '../policy/reader.ts';

/** Each part defaults to the real one. Only a caller of `openCore` can replace one: no setting or variable does. */
export interface Platform {
  /** The clock that decisions and audit entries use. */
  readonly clock?: HostClock;
  readonly connectJournal?: ConnectJournal;
  readonly createTokenAdapter?: typeof createTokenAdapter;
  /** The broker closes it. The real one starts threads. */
  readonly verifier?: SignatureVerifier;
  /** The real one starts a thread for each call. */
  readonly readPolicy?: typeof readPolicy;
  /** With small limits, a few requests evict a response. */
  readonly responseCacheLimits?: Partial<ResponseCacheLimits> | undefined;
}
