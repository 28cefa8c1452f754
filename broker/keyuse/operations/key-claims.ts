/** Hands out each key of a pool at most once, and takes it out of use when its claimant releases it. */

import { canonicalAlgorithmName } from '../../../hsm-adapters/algorithms.ts';
import {
  isPoolKeyName,
  POOL_KEY_TYPES,
  poolKeyName,
  poolKeyType,
} from '../../../policy/names/pool-key-name.ts';
import { operationsReturning } from '../../../policy/operations.ts';
import { commandName } from '../../base/command-hint.ts';
import { SerialWork } from '../../base/serial-work.ts';
import { denied, Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import { actsFor } from '../../identity/caller-facts.ts';
import { CLAIM_OPERATION } from '../../keys/pools/key-pools.ts';
import type { PoolClaim } from '../../state/tables/pool-claim-rows.ts';
import type { Call } from '../idempotency/call.ts';
import { hasRuleFor } from '../key-checks.ts';
import type { OperationParts, RecordAccess } from '../steps/operation.ts';
import { type CompletedUse, Refused, type Use } from '../use.ts';
import { lookupIntent } from './usable-keys.ts';

const MAX_ID_BYTES = 128;
const MAX_LABEL_BYTES = 255;
const SIGNING = operationsReturning('signature');

export interface ClaimRequest {
  readonly pool: string;
  readonly algorithm: string;
  readonly rsaBits: number;
  readonly id: Uint8Array;
  readonly label: Uint8Array;
  readonly release: string;
  readonly requestId: Uint8Array;
}

interface Claimed extends CompletedUse {
  readonly key: string;
}

/** The fields of a claim that the request determines. */
type Claimant = Pick<PoolClaim, 'workload' | 'request' | 'id' | 'label'>;

export class KeyClaims {
  readonly #parts: OperationParts;
  /** Serializes the claims on each pool, which would otherwise all race for its newest key. */
  readonly #work = new SerialWork();

  constructor(parts: OperationParts) {
    this.#parts = parts;
  }

  /** @throws Failure, already audited */
  async serve(caller: Caller, call: Call, request: ClaimRequest): Promise<Claimed> {
    const done = await (request.release === ''
      ? this.#claim(caller, call, request)
      : this.#release(caller, call, request));
    await this.#parts.keyPools.propagated();
    return done;
  }

  #claim(caller: Caller, call: Call, request: ClaimRequest): Promise<Claimed> {
    const { pool } = request;
    const algorithm = canonicalAlgorithmName(request.algorithm);
    const type = poolKeyType(algorithm, request.rsaBits);
    // The policy decides before any key is looked up, so it first sees the name of a key number 0.
    const key = type === undefined || pool === '' ? pool : poolKeyName({ pool, type, number: 0 });
    return this.#parts.useKey(caller, call, {
      intent: { operation: 'claim-key', request: { key, algorithm }, content: 'none', bytes: 0 },
      problem: () => (type === undefined ? POOL_KEY_TYPES : claimProblem(request)),
      answer: (use, access) => {
        this.#authorise(use, access);
        if (!this.#maySign(use)) {
          const why = 'no rule lets the workload sign with the keys of this pool';
          throw new Refused(use, denied(), access.decide(use), {}, why);
        }
        return this.#work.inTurn(key, () => this.#claimNext(use, access, request, type ?? ''));
      },
    });
  }

  /** A claim outlasts a delegation, so a workload claims and releases only as itself. @throws Refused */
  #authorise(use: Use, access: RecordAccess): void {
    const decision = access.decide(use);
    if (actsFor(use.caller.identity) !== undefined) {
      throw new Refused(use, denied(), decision, {}, 'a key cannot be claimed on behalf of a subject');
    }
  }

  #maySign({ caller, key }: Use): boolean {
    const allowed = this.#parts.policy().usableOperations(caller.identity.spiffeId.id, key);
    return allowed.some((operation) => SIGNING.has(operation));
  }

  async #claimNext(use: Use, access: RecordAccess, request: ClaimRequest, type: string): Promise<Claimed> {
    const { keyPools } = this.#parts;
    const claimant = claimantOf(use.caller, request);
    const candidates = keyPools.unclaimed(request.pool, type);
    for (;;) {
      // After a lost race, the winner may be another try of this request.
      const earlier = keyPools.claimOfRequest(claimant.workload, claimant.request);
      if (earlier !== undefined) return this.#repeat(use, access, earlier, claimant);
      const next = candidates.next();
      if (next.done === true) throw new Refused(use, emptyPool(request), access.decide(use));
      const { name: key, version } = next.value;
      const ofKey = { ...use, key };
      if (!this.#maySign(ofKey)) continue;
      const claim: PoolClaim = { key, state: 'claimed', version, ...claimant };
      const leafIndex = await access.claim(ofKey, claim, changeOf(claim));
      if (leafIndex !== undefined) return { key, version, leafIndex };
    }
  }

  /** Answers a retry from the stored claim. */
  async #repeat(
    first: Use,
    access: RecordAccess,
    earlier: PoolClaim,
    { id, label }: Claimant,
  ): Promise<Claimed> {
    const { key, version } = earlier;
    const isSameKind = key.replace(/\d+$/, '') === first.key.replace(/\d+$/, '');
    if (!isSameKind || earlier.id !== id || earlier.label !== label) {
      throw new Refused(
        first,
        new Failure('REQUEST_INVALID', 'this request_id was used for a different claim'),
      );
    }
    const use = { ...first, key };
    const decision = access.decide(use);
    if (earlier.state === 'released') {
      const text = 'the key that this request_id claimed has been released: send a new request_id';
      throw new Refused(use, new Failure('KEY_UNUSABLE', text, { because: 'key-pool' }), decision);
    }
    return { key, version, leafIndex: await access.repeat(use, decision, version) };
  }

  #release(caller: Caller, call: Call, request: ClaimRequest): Promise<Claimed> {
    const { useKey, keyPools } = this.#parts;
    const key = request.release;
    return useKey(caller, call, {
      intent: { ...lookupIntent('release-key', key), operation: 'claim-key' },
      problem: () => releaseProblem(request),
      answer: async (use, access) => {
        const authorise = (): PoolClaim => this.#releasable(use, access);
        const claim = authorise();
        const change = changeOf({ ...claim, state: 'released' });
        const leafIndex = await access.change(use, change, authorise, () => keyPools.release(claim));
        return { key, version: claim.version, leafIndex };
      },
    });
  }

  /** A release permanently ends a key's use, so it needs the same identity and conditions as a claim. @throws Refused */
  #releasable(use: Use, access: RecordAccess): PoolClaim {
    const { policy, catalog, keyPools } = this.#parts;
    const { caller, key } = use;
    const algorithms = hasRuleFor(policy(), caller, key) ? (catalog.versions(key)[0]?.algorithms ?? []) : [];
    const uses = algorithms.map((algorithm) => ({ ...use, algorithm }));
    const allowed = uses.find((one) => access.isAllowed(one));
    this.#authorise(allowed ?? use, access);
    const found = keyPools.stateOf(key);
    if ('workload' in found && found.workload === caller.identity.spiffeId.id) return found;
    throw new Refused(
      use,
      new Failure('KEY_UNUSABLE', 'only the workload that claimed a key can release it', {
        because: 'key-pool',
      }),
    );
  }
}

function claimProblem({ id, label, requestId }: ClaimRequest): string | undefined {
  if (id.length > MAX_ID_BYTES) return `id must be at most ${MAX_ID_BYTES} bytes`;
  if (label.length > MAX_LABEL_BYTES) return `label must be at most ${MAX_LABEL_BYTES} bytes`;
  if (requestId.length === 0) return undefined;
  return requestId.length >= 16 && requestId.length <= 64 ? undefined : 'request_id must be 16 to 64 bytes';
}

function releaseProblem({ release, pool, algorithm, rsaBits, id, label }: ClaimRequest): string | undefined {
  if (!isPoolKeyName(release)) return 'release must name a pool key';
  const hasClaim = pool !== '' || algorithm !== '' || rsaBits !== 0 || id.length > 0 || label.length > 0;
  return hasClaim
    ? 'a request either claims or releases: with release, leave the other fields empty'
    : undefined;
}

function claimantOf({ identity }: Caller, { requestId, id, label }: ClaimRequest): Claimant {
  const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
  return { workload: identity.spiffeId.id, request: hex(requestId), id: hex(id), label: hex(label) };
}

function changeOf({ key: _key, workload: _workload, ...detail }: PoolClaim) {
  return { operation: CLAIM_OPERATION, detail };
}

function emptyPool({ pool, algorithm, rsaBits }: ClaimRequest): Failure {
  const kind = rsaBits === 0 ? algorithm : `${rsaBits}-bit ${algorithm}`;
  return new Failure(
    'KEY_UNUSABLE',
    `the pool ${pool} has no unused ${kind} key that this workload may use: ask an operator to run ${commandName('keys pool fill')}`,
    { because: 'key-pool' },
  );
}
