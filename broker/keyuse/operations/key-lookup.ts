/** Lists the keys that a caller may use and returns their public keys. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { PolicySet } from '../../../policy/decision.ts';
import { isReservedKeyName } from '../../../policy/names/key-name.ts';
import { parsePoolKeyName } from '../../../policy/names/pool-key-name.ts';
import type { Operation } from '../../../policy/operations.ts';
import { denied, Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import { everyObject, type KeyCatalog, type KeyVersion, type PublishedKey } from '../../keys/key-catalog.ts';
import { holdFailure } from '../../keys/key-hold.ts';
import { newestOwn } from '../../keys/new-key-request.ts';
import { acceptedJwks } from '../../keys/publication/key-set.ts';
import type { Call } from '../idempotency/call.ts';
import { hasRuleFor, noneActive } from '../key-checks.ts';
import { acceptsProblem } from '../request-validation.ts';
import type { OperationParts } from '../steps/operation.ts';
import { Refused, type Use } from '../use.ts';
import { mayConfirm } from './key-confirmation.ts';
import { publishedKeysOf } from './key-watch.ts';
import {
  candidateNames,
  ITEMS_PER_TURN,
  isOutsideNetworks,
  lookupIntent,
  namesProblem,
  operationsOn,
} from './usable-keys.ts';

export interface Published {
  readonly version: KeyVersion;
  /** Has several elements if the version has a different key on each token. */
  readonly keys: readonly [PublishedKey, ...PublishedKey[]];
  /** The pre-active version, if the caller named no version. */
  readonly next: { readonly version: number; readonly keys: readonly PublishedKey[] } | undefined;
  /** Only for a passive request. */
  readonly rotation?: {
    readonly activeVersions: number[];
    readonly needs: string;
    readonly mayConfirm: boolean;
  };
}

interface KeySet {
  readonly jwks: readonly object[];
  /** Undefined if no version is active. */
  readonly active: Published | undefined;
}

interface PublicKeyRequest {
  readonly key: string;
  readonly version: number;
  readonly accepts?: readonly string[];
  /** Older clients ignore `next`, so only callers that set this count as having seen the next version. */
  readonly withNext?: boolean;
  /** The caller is no verifier, so rotations ignore this call. */
  readonly passive?: boolean;
  readonly holder?: string;
}

interface UsableKey {
  readonly version: KeyVersion;
  readonly operations: readonly Operation[];
  readonly pool: PoolKeyView | undefined;
}

/** A pool key as one workload sees it. Another workload's claim looks like any spent key. */
interface PoolKeyView {
  readonly name: string;
  readonly state: 'unclaimed' | 'claimed' | 'spent';
  readonly version?: number;
  readonly id?: Buffer;
  readonly label?: Buffer;
}

/** Reveals nothing about keys for which the caller has no rule, not even their existence. Only refusals are audited. */
export class KeyLookup {
  readonly #parts: OperationParts;

  constructor(parts: OperationParts) {
    this.#parts = parts;
  }

  /** If the public keys differ per token, each verifies only some of the version's signatures. */
  publicKey(caller: Caller, call: Call, request: PublicKeyRequest): Promise<Published> {
    return this.#parts.useKey(caller, call, {
      intent: lookupIntent('get-public-key', request.key, request.version),
      problem: () => publicKeyProblem(request),
      answer: (use) => this.#noteLookup(caller, request, this.#published(use, request)),
    });
  }

  /** Also answers while no version is active, or a verifier would keep its cached set after a compromise. */
  keySet(caller: Caller, call: Call, request: PublicKeyRequest): Promise<KeySet> {
    return this.#parts.useKey(caller, call, {
      intent: lookupIntent('get-public-key', request.key, request.version),
      problem: () => keySetProblem(request),
      answer: (use) => {
        const jwks = this.#acceptedJwks(use);
        const { catalog } = this.#parts;
        const active = catalog.find(use.key, 0);
        if (active === undefined || active.hold !== undefined) return { jwks, active: undefined };
        if (distrustOf(active, catalog) !== undefined) return { jwks, active: undefined };
        return { jwks, active: this.#noteLookup(caller, request, this.#published(use, request)) };
      },
    });
  }

  #isVisible({ caller, key }: Use): boolean {
    return hasRuleFor(this.#parts.policy(), caller, key) && !isReservedKeyName(key);
  }

  /** @throws Refused */
  #acceptedJwks(use: Use): readonly object[] {
    const { catalog } = this.#parts;
    const versions = this.#isVisible(use) ? catalog.versions(use.key) : [];
    if (versions.length === 0) throw new Refused(use, denied());
    const signing = versions.filter(({ purpose }) => purpose === 'sign');
    if (signing.length === 0) {
      throw new Refused(use, new Failure('REQUEST_INVALID', 'only a signing key has a key set'));
    }
    return acceptedJwks(signing, catalog.compromised);
  }

  /** @throws Refused */
  #published(use: Use, request: PublicKeyRequest): Published {
    const { catalog } = this.#parts;
    if (!this.#isVisible(use)) throw new Refused(use, denied());
    const version = catalog.find(use.key, request.version);
    if (version === undefined) throw new Refused(use, this.#notFound(use.key, request.version));
    const [first, ...rest] = publishedKeysOf(version);
    if (first === undefined) {
      throw new Refused(use, new Failure('REQUEST_INVALID', 'this key has no public key'));
    }
    const distrust = distrustOf(version, catalog);
    if (distrust !== undefined && request.passive !== true) {
      const message = `${version.id} is ${distrust}, so verifiers must not trust its public key`;
      throw new Refused(use, new Failure('KEY_UNUSABLE', message));
    }
    const held = holdFailure(version);
    if (held !== undefined) throw new Refused(use, held);
    const newest = newestOwn(catalog.versions(version.name));
    const next =
      request.version === 0 && newest?.state === 'pre-activation' && newest.hold === undefined
        ? { version: newest.version, keys: publishedKeysOf(newest) }
        : undefined;
    return { version, keys: [first, ...rest], next };
  }

  #notFound(key: string, version: number): Failure {
    if (version !== 0 || this.#parts.catalog.versions(key).length === 0) return denied();
    // A pool's rule covers other workloads' keys too.
    if (parsePoolKeyName(key) !== undefined) return denied();
    return noneActive();
  }

  /** Tells rotations which version the caller now knows. A passive caller gets the rotation's state instead. */
  #noteLookup(caller: Caller, request: PublicKeyRequest, published: Published): Published {
    const { accepts = [], withNext = false, holder = '' } = request;
    const { version, next } = published;
    const { policy, catalog, consumers } = this.#parts;
    const known = withNext ? (next ?? version) : version;
    const workload = caller.identity.spiffeId.id;
    const key = version.name;
    const needs = policy().keyTerms(key)?.rotation.needs ?? '';
    if (request.passive === true) {
      if (holder !== '' && needs === '' && !isOutsideNetworks(this.#parts, caller)) {
        consumers.leased(workload, caller, key, known.version, holder);
      }
      const activeVersions = catalog
        .versions(key)
        .flatMap((one) => (one.state === 'active' ? one.version : []));
      return {
        ...published,
        rotation: { activeVersions, needs, mayConfirm: mayConfirm(policy(), caller, key) },
      };
    }
    if (isOutsideNetworks(this.#parts, caller)) return published;
    if (holder === '') consumers.looked(workload, caller, key, known.version, accepts);
    else consumers.held(workload, caller, key, known.version, holder, needs === '');
    return published;
  }

  /** An empty `named` lists all usable keys. */
  usableKeys(caller: Caller, call: Call, named: readonly string[] = []): Promise<readonly UsableKey[]> {
    return this.#parts.useKey(caller, call, {
      intent: lookupIntent('list-keys'),
      problem: () => namesProblem(named),
      answer: async (use, access) => {
        for (;;) {
          const policy = this.#parts.policy();
          const usable = await this.#usableUnder(policy, caller, named);
          // A freeze or a new policy may have arrived during a long listing.
          access.revalidate(use);
          if (policy === this.#parts.policy()) return usable;
        }
      },
    });
  }

  async #usableUnder(policy: PolicySet, caller: Caller, named: readonly string[]): Promise<UsableKey[]> {
    const usable: UsableKey[] = [];
    const { catalog } = this.#parts;
    let items = 0;
    for (const name of candidateNames(policy, catalog, caller, named)) {
      if (++items % ITEMS_PER_TURN === 0) await nextTurn();
      const operations = operationsOn(policy, catalog, caller, name);
      if (operations.length === 0) continue;
      const pool = this.#poolKeyView(caller, name);
      // A claimed key is listed even while it is suspended, because a signer replaces a key that it cannot find.
      const version = catalog.find(name, pool?.version ?? 0);
      if (version !== undefined && version.state !== 'destroyed') usable.push({ version, operations, pool });
    }
    return usable;
  }

  #poolKeyView({ identity }: Caller, key: string): PoolKeyView | undefined {
    const name = parsePoolKeyName(key)?.pool;
    if (name === undefined) return undefined;
    const found = this.#parts.keyPools.stateOf(key);
    if (found.state === 'unclaimed' || found.state === 'unavailable') return { name, state: 'unclaimed' };
    if (found.state !== 'claimed' || found.workload !== identity.spiffeId.id) return { name, state: 'spent' };
    const { state, version, id, label } = found;
    return { name, state, version, id: Buffer.from(id, 'hex'), label: Buffer.from(label, 'hex') };
  }
}

/** A retired or destroyed version stays available, because its signatures remain genuine. */
function distrustOf(version: KeyVersion, { compromised }: Pick<KeyCatalog, 'compromised'>) {
  if (compromised.hasAny(everyObject(version))) return 'compromised';
  return version.state === 'suspended' ? 'suspended' : undefined;
}

function keySetProblem(request: PublicKeyRequest): string | undefined {
  if (request.version !== 0) return 'a key set has every accepted version: do not name a version';
  return publicKeyProblem(request);
}

function publicKeyProblem({
  version,
  accepts = [],
  withNext = false,
  holder = '',
}: PublicKeyRequest): string | undefined {
  if (withNext && version !== 0) {
    return 'the next version is returned only with the active one: do not name a version';
  }
  if (!/^[a-z\d]{0,32}$/i.test(holder)) return 'holder must be at most 32 letters and digits';
  return acceptsProblem(accepts);
}
