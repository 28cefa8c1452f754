/** Hands out each key of a pool at most once, and takes it out of use when its claimant releases it. */

import { canonicalAlgorithmName } from '../../../hsm-adapters/algorithms.ts';
import {
  isPoolKeyName,
  POOL_KEY_TYPES,
  poolKeyName,
  poolKeyType,
} from '../../../policy/names/pool-key-name.ts';
import { operationsReturning } from '../../../policy/operations.ts';
import { auditFailure } from '../../audit/entry/audit-failure.ts';
import { auditedChange } from '../../audit/entry/audited-change.ts';
import { commandName } from '../../common/command-hint.ts';
import { denied, Failure } from '../../common/errors/failure.ts';
import { SerialWork } from '../../common/serial-work.ts';
import type { Caller } from '../../identity/caller.ts';
import { actsFor } from '../../identity/caller-facts.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import { CLAIM_OPERATION } from '../../keys/pools/key-pools.ts';
import type { PoolClaim } from '../../state/tables/pool-claim-rows.ts';
import { nothingToShow } from '../content-for-approvers.ts';
import type { Call } from '../idempotency/call.ts';
import { beginUse } from '../steps/begin.ts';
import { conclude, failed } from '../steps/conclude.ts';
import { decide, evaluate, hasRuleFor } from '../steps/decide.ts';
import type { StepParts } from '../steps/parts.ts';
import { permit } from '../steps/permit.ts';
import { recheck } from '../steps/recheck.ts';
import { audited } from '../steps/refuse.ts';
import { reserve } from '../steps/reserve.ts';
import { validateRequest } from '../steps/validate.ts';
import { type CompletedUse, type KeyPermitted, Refused, type Use } from '../use.ts';
import { baseUseEntry } from '../use-entry.ts';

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

/** The request lost a race for its key, and tries another. */
class LostRace extends Failure {}

export class KeyClaims {
  readonly #parts: StepParts;
  /** Serializes the claims on each pool, which would otherwise all race for its newest key. */
  readonly #work = new SerialWork();

  constructor(parts: StepParts) {
    this.#parts = parts;
  }

  /** @throws Failure, already audited */
  serve(caller: Caller, call: Call, request: ClaimRequest): Promise<Claimed> {
    return audited(this.#parts, async () => {
      const done = await (request.release === ''
        ? this.#claim(caller, call, request)
        : this.#release(caller, call, request));
      await this.#parts.keyPools.propagated();
      return done;
    });
  }

  #claim(caller: Caller, call: Call, request: ClaimRequest): Promise<Claimed> {
    const parts = this.#parts;
    const { pool } = request;
    const algorithm = canonicalAlgorithmName(request.algorithm);
    const type = poolKeyType(algorithm, request.rsaBits);
    // The policy decides before any key is looked up, so it first sees the name of a key number 0.
    const key = type === undefined || pool === '' ? pool : poolKeyName({ pool, type, number: 0 });
    const use = beginUse(parts, caller, call, {
      operation: 'claim-key',
      request: { key, algorithm },
      content: 'none',
      bytes: 0,
    });
    validateRequest(parts, use, () => (type === undefined ? POOL_KEY_TYPES : claimProblem(request)));
    this.#authorise(use);
    if (!this.#maySign(use)) {
      const why = 'no rule lets the workload sign with the keys of this pool';
      throw new Refused(use, denied(), decide(parts, use), {}, why);
    }
    return this.#work.inTurn(key, () => this.#claimNext(use, request, type ?? ''));
  }

  /** A claim outlasts a delegation, so a workload claims and releases only as itself. @throws Refused */
  #authorise(use: Use): void {
    const decision = decide(this.#parts, use);
    if (actsFor(use.caller.identity) !== undefined) {
      throw new Refused(use, denied(), decision, {}, 'a key cannot be claimed on behalf of a subject');
    }
    try {
      this.#parts.keyPools.requireSupport();
    } catch (error) {
      throw error instanceof Failure ? new Refused(use, error, decision) : error;
    }
  }

  #maySign({ caller, key }: Use): boolean {
    const allowed = this.#parts.policy().usableOperations(caller.identity.spiffeId.id, key);
    return allowed.some((operation) => SIGNING.has(operation));
  }

  async #claimNext(use: Use, request: ClaimRequest, type: string): Promise<Claimed> {
    const { keyPools } = this.#parts;
    const claimant = claimantOf(use.caller, request);
    const candidates = keyPools.unclaimed(request.pool, type);
    for (;;) {
      // After a lost race, the winner may be another try of this request.
      const earlier = keyPools.claimOfRequest(claimant.workload, claimant.request);
      if (earlier !== undefined) return this.#repeat(use, earlier, claimant);
      const next = candidates.next();
      if (next.done === true) throw new Refused(use, emptyPool(request), decide(this.#parts, use));
      const permitted = this.#permitted(use, next.value);
      if (permitted === undefined) continue;
      const claimed = await this.#take(permitted, claimant);
      if (claimed !== undefined) return claimed;
    }
  }

  /** Returns undefined if the caller could not use this key, such as for a deny rule or its algorithms. */
  #permitted(use: Use, { name, version }: KeyVersion): KeyPermitted | undefined {
    const ofKey = { ...use, key: name };
    if (!this.#maySign(ofKey)) return undefined;
    const refusals: Refused[] = [];
    const permitted = permit(this.#parts, ofKey, version, (refused) => void refusals.push(refused));
    return refusals.length === 0 ? permitted : undefined;
  }

  /** Returns undefined if the key was taken or restricted meanwhile. */
  async #take(permitted: KeyPermitted, claimant: Claimant): Promise<Claimed | undefined> {
    const parts = this.#parts;
    const { key } = permitted;
    const { version } = permitted.version;
    const claim: PoolClaim = { key, state: 'claimed', version, ...claimant };
    const reservation = await reserve(parts, permitted, nothingToShow);
    const reserved = { permitted, reservation, attempts: [], input: undefined };
    try {
      await this.#change(claim, async () => {
        const change = recheck(parts, permitted, reservation);
        if (change instanceof Failure) throw change.reason === 'KEY_UNUSABLE' ? lostRace() : change;
        if (change !== undefined) throw new Failure('BUSY', 'the policy has just changed: try again');
        if (!(await parts.keyPools.take(claim))) throw lostRace();
      });
    } catch (error) {
      if (error instanceof LostRace) {
        await reservation.settle('no');
        return undefined;
      }
      throw await failed(parts, reserved, error instanceof Failure ? error : auditFailure(error, 'no'));
    }
    const leafIndex = await conclude(parts, reserved, undefined, { id: claim.id, label: claim.label });
    return { key, version, leafIndex };
  }

  /** Answers a retry from the stored claim, and charges nothing. */
  async #repeat(first: Use, earlier: PoolClaim, { id, label }: Claimant): Promise<Claimed> {
    const parts = this.#parts;
    const { key, version } = earlier;
    const isSameKind = key.replace(/\d+$/, '') === first.key.replace(/\d+$/, '');
    if (!isSameKind || earlier.id !== id || earlier.label !== label) {
      throw new Refused(
        first,
        new Failure('REQUEST_INVALID', 'this request_id was used for a different claim'),
      );
    }
    const use = { ...first, key };
    const decision = decide(parts, use);
    if (earlier.state === 'released') {
      const text = 'the key that this request_id claimed has been released: send a new request_id';
      throw new Refused(use, new Failure('KEY_UNUSABLE', text), decision);
    }
    try {
      const { leafIndex } = await parts.audit.append({
        ...baseUseEntry(use, parts.generation(), 'allow'),
        version,
        performed: 'no',
        rule: decision.rule,
        policy: decision.policyHash,
      });
      return { key, version, leafIndex };
    } catch (error) {
      throw auditFailure(error, 'yes');
    }
  }

  async #release(caller: Caller, call: Call, request: ClaimRequest): Promise<Claimed> {
    const parts = this.#parts;
    const key = request.release;
    const use = beginUse(parts, caller, call, {
      operation: 'claim-key',
      recordedAs: 'release-key',
      request: { key, algorithm: '' },
      content: 'none',
      bytes: 0,
    });
    validateRequest(parts, use, () => releaseProblem(request));
    // A release ends a key's use for good, so it needs the same identity and conditions as a claim.
    const algorithms = hasRuleFor(parts, caller, key)
      ? (parts.catalog.versions(key)[0]?.algorithms ?? [])
      : [];
    const uses = algorithms.map((algorithm) => ({ ...use, algorithm }));
    const allowed = uses.find((one) => evaluate(parts, one, one.decisionInputs).effect === 'allow');
    this.#authorise(allowed ?? use);
    const found = parts.keyPools.stateOf(key);
    if (!('workload' in found) || found.workload !== caller.identity.spiffeId.id) {
      throw new Refused(
        use,
        new Failure('KEY_UNUSABLE', 'only the workload that claimed a key can release it'),
      );
    }
    const leafIndex = await this.#change({ ...found, state: 'released' }, () =>
      parts.keyPools.release(found),
    );
    return { key, version: found.version, leafIndex };
  }

  /** Runs a change between two audit entries, so that no crash leaves a claim that the audit log lacks. */
  async #change({ key, workload, ...detail }: PoolClaim, run: () => Promise<void>): Promise<number> {
    const { leafIndex } = await auditedChange(
      this.#parts.audit,
      { kind: 'method', subject: workload, operation: CLAIM_OPERATION, key, decision: 'allow', detail },
      run,
    );
    return leafIndex;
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

function lostRace(): Failure {
  return new LostRace('CONFLICT', 'the key is no longer unused');
}

function emptyPool({ pool, algorithm, rsaBits }: ClaimRequest): Failure {
  const kind = rsaBits === 0 ? algorithm : `${rsaBits}-bit ${algorithm}`;
  return new Failure(
    'KEY_UNUSABLE',
    `the pool ${pool} has no unused ${kind} key that this workload may use: ask an operator to run ${commandName('keys pool fill')}`,
  );
}
