/** The components that the steps of the request path share. */

import type { PolicySet } from '../../../policy/decision.ts';
import type { AuditLog, EntryDraft } from '../../audit/entry/entry.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { Caller } from '../../identity/caller.ts';
import type { CallerValidator } from '../../identity/caller-validator.ts';
import type { KeyConsumers } from '../../keys/consumers/key-consumers.ts';
import type { RefusedDecryptions } from '../../keys/destruction/refused-decryptions.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { MinDecryptVersions } from '../../keys/lifecycle/min-decrypt-versions.ts';
import type { KeyPools } from '../../keys/pools/key-pools.ts';
import type { TokenKeys } from '../../keys/token-keys.ts';
import type { KnownAnswers } from '../../keys/tokens/known-answers.ts';
import type { MemberFitness } from '../../keys/tokens/member-fitness.ts';
import type { Quarantine } from '../../keys/tokens/quarantine.ts';
import type { TokenPool } from '../../keys/tokens/token-pool.ts';
import type { TypedKeys } from '../../keys/typed-keys.ts';
import type { Freshness } from '../../state/cluster/freshness.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { AuthoriseRetry, UseSnapshots } from '../cached-use.ts';
import type { BrokerClock } from '../enforcement/clock.ts';
import type { Enforcer } from '../enforcement/enforcer.ts';
import type { Stalls } from '../stalls.ts';
import type { SuccessorWait } from '../successor-wait.ts';
import type { TokenRegionFilter } from '../token-region-filter.ts';

export interface StepOptions {
  readonly policy: () => PolicySet;
  /** True while a recovery has left a superseded policy active. That never begins on a running broker. */
  readonly isPolicySuperseded?: () => boolean;
  readonly callerValidator: CallerValidator;
  readonly catalog: KeyCatalog;
  readonly minDecrypt: Pick<MinDecryptVersions, 'rejectionReason'>;
  readonly refusedDecryptions?: Pick<RefusedDecryptions, 'notice' | 'noticeMismatch'>;
  readonly keyPools: KeyPools;
  readonly typedKeys: Pick<TypedKeys, 'has' | 'mark'>;
  readonly keys: TokenKeys;
  readonly pool: TokenPool;
  readonly freezes: Freezes;
  /** Tracks the staleness of the local replica. Undefined on a standalone broker. */
  readonly freshness?: Freshness | undefined;
  /** Undefined on a standalone broker. */
  readonly members?: Pick<MemberFitness, 'all'> | undefined;
  readonly audit: AuditLog;
  readonly sinks?: { readonly isStoppingKeyUse: boolean };
  readonly enforcer: Enforcer;
  /** Announces a use under an emergency rule without a quorum. It never rejects. */
  readonly emergencyUses?: { announce(leafIndex: number, entry: EntryDraft): Promise<void> };
  /** Called for each request of a valid caller that only its address stopped. It must not throw. */
  readonly onWrongNetwork?: (caller: Caller, operation: string) => void;
  readonly consumers: KeyConsumers;
  /** The broker's clock. One that never steps needs only the time and its uncertainty. */
  readonly clock: Pick<BrokerClock, 'now' | 'uncertaintyMs'> &
    Partial<Pick<BrokerClock, 'datingFailure' | 'isMisdated'>>;
  /** Returns the leaf index of the current runtime manifest. */
  readonly generation: () => number;
  readonly log: Log;
}

export interface StepParts extends StepOptions {
  readonly quarantine: Quarantine;
  readonly knownAnswers: KnownAnswers;
  readonly stalls: Stalls;
  readonly regions: TokenRegionFilter;
  readonly successors: SuccessorWait;
  readonly snapshots: UseSnapshots;
  /** One function for all cached responses, which are too many for a closure each. */
  readonly authoriseRetry: AuthoriseRetry;
}
