/** Decides whether a line of renewals has ended, and notices the use of its superseded certificates. */

import { hash, type X509Certificate } from 'node:crypto';
import { BoundedMap } from '../../../policy/names/bounded-map.ts';
import { RENEWAL_CA_KEY } from '../../../policy/names/key-name.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import type { RenewalLine, WorkloadIdentity } from '../../identity/identity.ts';
import type { IdentityFreezes } from '../../identity/origin.ts';
import { isCreatedByInit } from '../../identity/x509/bootstrap-root.ts';
import type { TrustBundle } from '../../identity/x509/trust-bundle.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { LineId } from '../../state/records/namespaces.ts';
import type { LineHistory, Successors } from './successors.ts';
import { SupersededUses } from './superseded-uses.ts';

const REREAD_MS = 60_000;
const MAX_CACHED_KEYS = 10_000;

export interface RenewalSettings {
  readonly workloads: readonly string[];
  readonly lifetimeMs: number;
  readonly graceMs: number;
  readonly moveFrom: string | undefined;
  readonly moveTo: string | undefined;
}

/** Evidence that two parties hold one line. Either of them may be the owner. */
export interface Copy extends LineId {
  readonly caller: Caller;
  readonly sign: 'second-key' | 'superseded';
}

interface LinesOptions {
  readonly settings: () => RenewalSettings;
  readonly tls: { readonly bundle: TrustBundle };
  readonly catalog: Pick<KeyCatalog, 'find'>;
  readonly freezes: IdentityFreezes;
  readonly successors: Successors;
  readonly clock: { now(): number };
}

export class RenewalLines implements Disposable {
  /** Called about once a minute while a copy is in use. It must not throw. */
  onCopy: (copy: Copy) => void = () => undefined;
  readonly #options: LinesOptions;
  readonly #recent = new BoundedMap<string, { history: LineHistory; readAt: number }>(MAX_CACHED_KEYS);
  readonly #roots = new WeakMap<TrustBundle, ReadonlyMap<string, { readonly notAfter: number }>>();
  readonly #superseded: SupersededUses;

  constructor(options: LinesOptions) {
    this.#options = options;
    this.#superseded = new SupersededUses(options.clock);
  }

  [Symbol.dispose](): void {
    this.#superseded[Symbol.dispose]();
  }

  /** False for every workload until the renewal CA exists. */
  isOptedIn(workload: string): boolean {
    return this.#options.tls.bundle.renewal?.workloads.has(workload) === true;
  }

  bootstrapRoots(): X509Certificate[] {
    return this.#options.tls.bundle.roots.filter(isCreatedByInit);
  }

  /** True if an unexpired bootstrap root in the bundle has the public key with this hex SHA-256. */
  isRootTrusted(keyDigest: string): boolean {
    const { tls, clock } = this.#options;
    let roots = this.#roots.get(tls.bundle);
    if (roots === undefined) {
      roots = new Map(
        this.bootstrapRoots().map((root) => [keyDigestOf(root), { notAfter: root.validToDate.getTime() }]),
      );
      this.#roots.set(tls.bundle, roots);
    }
    return clock.now() < (roots.get(keyDigest)?.notAfter ?? 0);
  }

  /** The last check of `CallerValidator`, so that a caller who is refused anyway raises no alert. */
  check(caller: Caller): Failure | undefined {
    const { spiffeId, credential } = caller.identity;
    const first = credential.lineage?.origin[0];
    if (first?.line === undefined && !this.isOptedIn(spiffeId.id)) return undefined;
    const end = first?.line && this.#endOf(first.id, first.line);
    if (end !== undefined) {
      return new Failure(
        'SVID_UNTRUSTED',
        `your line of renewals has ended, because ${end}: ask an operator for a certificate for a new key`,
        { because: 'renewal-ended' },
      );
    }
    if (credential.keySha256 === undefined) return undefined;
    return this.#checkHistory(caller, credential.keySha256);
  }

  #endOf(workload: string, { root, versions }: RenewalLine): string | undefined {
    if (!this.isOptedIn(workload)) return `\`renewal.workloads\` no longer lists ${workload}`;
    if (!this.isRootTrusted(root)) return 'its bootstrap root was removed or has expired';
    if (versions.some((version) => this.#options.catalog.find(RENEWAL_CA_KEY, version)?.compromisedAt)) {
      return 'a compromised version of the renewal CA signed a part of it';
    }
    return undefined;
  }

  #checkHistory(caller: Caller, key: string): Failure | undefined {
    const { settings, successors, clock } = this.#options;
    const { graceMs } = settings();
    const now = clock.now();
    const line = lineIdOf(caller.identity, key);
    const name = nameOf(line, key);
    const recent = this.#recent.get(name);
    const isFresh = recent !== undefined && Math.abs(now - recent.readAt) < Math.min(REREAD_MS, graceMs / 2);
    const history = isFresh ? recent.history : successors.historyOf(line);
    // A renewal judges its own retries, and must not use up the turn in which another request would be reported.
    const isJudged = !isFresh && caller.isRenewing !== true;
    if (isJudged) this.#recent.set(name, { history, readAt: now });
    // An origin has room for only the latest keys, so quick renewals would otherwise escape a freeze.
    if (this.#hasFrozenKey(history)) {
      return new Failure(
        'CREDENTIAL_FROZEN',
        'a key in your line of renewals is frozen: ask your security team',
        { because: 'credential-frozen' },
      );
    }
    const renewal = history.get(key);
    if (!isJudged || renewal === undefined) return undefined;
    const isSuccessorUsed = history.has(renewal.newKey) || this.#hasMadeRequest(line, renewal.newKey);
    this.#superseded.judge({ name, supersededAt: renewal.at, graceMs, isSuccessorUsed }, () =>
      this.onCopy({ ...line, caller, sign: 'superseded' }),
    );
    return undefined;
  }

  #hasMadeRequest(line: LineId, key: string): boolean {
    return this.#recent.has(nameOf(line, key));
  }

  /** Records that the holder of both keys has repeated a renewal. One who already uses `newKey` gains no time by that. */
  recordRetry(line: LineId, oldKey: string, newKey: string): void {
    if (!this.#hasMadeRequest(line, newKey)) this.#superseded.recordRetry(nameOf(line, oldKey));
  }

  #hasFrozenKey(history: LineHistory): boolean {
    const { freezes } = this.#options;
    for (const [key, { newKey }] of history) {
      if (freezes.isFrozen('credential', key) || freezes.isFrozen('credential', newKey)) return true;
    }
    return false;
  }
}

/** A credential that derives from no renewal is the start of its own line. */
export function lineIdOf({ spiffeId, credential }: WorkloadIdentity, ownKey: string): LineId {
  const first = credential.lineage?.origin[0];
  if (first?.line === undefined || first.key === undefined) {
    return { workload: spiffeId.id, firstKey: ownKey };
  }
  return { workload: first.id, firstKey: first.key };
}

function nameOf({ workload, firstKey }: LineId, key: string): string {
  return `${workload} ${firstKey} ${key}`;
}

function keyDigestOf({ publicKey }: X509Certificate): string {
  return hash('sha256', publicKey.export({ type: 'spki', format: 'der' }));
}
