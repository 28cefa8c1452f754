/** Tracks the freezes of workloads, keys and the other `FREEZE_KINDS`. */

import type { AppraisedEvidence } from '../../policy/names/attested.ts';
import { claimSubject } from '../../policy/names/claim-name.ts';
import { wholeListDigest } from '../../policy/names/partial-list.ts';
import { parseSpiffeId } from '../../policy/names/spiffe-id.ts';
import { type CUT_OFF, type CutOff, parseCutOff } from './cut-offs.ts';
import type { RestrictionWrites } from './restriction-writes.ts';
import type { FreezeRow, FreezeStore } from './tables/freeze-rows.ts';

/** Omits the cut-off: a new kind here changes the log's format, which ends every rollback. */
export const FREEZE_KINDS = [
  'workload',
  'key',
  'token',
  'trust-domain',
  'credential',
  'approver',
  'issuer',
  'subject',
  'rule',
  'claim',
] as const;
export type FreezeKind = (typeof FREEZE_KINDS)[number] | typeof CUT_OFF;

/** The subject of the `rule` freeze with which a restore stops all key use. It is a rule id, so that every release can lift it. */
export const ALL_AFTER_RESTORE = 'all-after-restore';

const NO_CUT_OFFS: readonly CutOff[] = [];

/** The author of an anomaly detector's freeze, and the start of its reason. */
export const DETECTOR = { by: 'lastmile', reason: 'anomaly finding ' } as const;

/**
 * The key of a frozen credential is a second `credential` row, `FINGERPRINT/key/DIGEST`, which applies while the
 * fingerprint is frozen. Replication, replay and restore treat it like any freeze.
 */
const KEY_SEPARATOR = '/key/';

export function keySubject(fingerprint: string, key: string): string {
  return `${fingerprint}${KEY_SEPARATOR}${key}`;
}

export function parseKeyRow({ kind, subject }: FreezeRow): { fingerprint: string; key: string } | undefined {
  if (kind !== 'credential') return undefined;
  const [fingerprint = '', key] = subject.split(KEY_SEPARATOR);
  return key === undefined ? undefined : { fingerprint, key };
}

/** Identifies the list in `ISSUER:NAME=[…]`, whichever of its items were recorded. Undefined for other claims. */
function listKey(subject: string): string | undefined {
  const start = subject.indexOf('=[') + 1;
  if (start === 0) return undefined;
  return subject.slice(0, start) + wholeListDigest(subject.slice(start));
}

/**
 * Freezes are persisted but checked in memory, so a key use never waits for the store. A freeze is active from the call
 * to `put` until the store confirms its removal. Every operation checks again just before it goes to a token.
 */
export class Freezes {
  readonly #store: FreezeStore;
  readonly #writes: RestrictionWrites;
  readonly #rows = new Map<string, FreezeRow>();
  readonly #listeners: (() => void)[] = [];
  readonly #rules = new Set<string>();
  readonly #keysByFingerprint = new Map<string, Set<string>>();
  readonly #fingerprintsByKey = new Map<string, Set<string>>();
  /** By workload, then by the row's subject. */
  readonly #cutOffs = new Map<string, Map<string, CutOff>>();
  /** Lets key uses skip the lookup if no token has ever been frozen. */
  #hasHadTokens = false;
  #hasHadClaims = false;
  /** The subjects of freezes of list claims, by `listKey`. Some may have been lifted. */
  readonly #frozenLists = new Map<string, Set<string>>();
  /** Returns the serials of a configured token's current and former devices. A freeze on any of them applies. */
  serialsOf: (token: string) => readonly string[] = () => [];

  constructor(store: FreezeStore, writes: RestrictionWrites, rows: readonly FreezeRow[]) {
    this.#store = store;
    this.#writes = writes;
    for (const row of rows) this.#activate(row);
  }

  #activate(row: FreezeRow): void {
    this.#rows.set(subjectOf(row), row);
    this.#hasHadTokens ||= row.kind === 'token';
    this.#hasHadClaims ||= row.kind === 'claim';
    if (row.kind === 'rule') this.#rules.add(row.subject);
    const list = row.kind === 'claim' ? listKey(row.subject) : undefined;
    if (list !== undefined) this.#frozenLists.getOrInsert(list, new Set()).add(row.subject);
    const cutOff = parseCutOff(row);
    if (cutOff !== undefined) this.#cutOffs.getOrInsert(cutOff.workload, new Map()).set(row.subject, cutOff);
    for (const listener of this.#listeners) listener();
    const link = parseKeyRow(row);
    if (link === undefined) return;
    const { fingerprint, key } = link;
    this.#keysByFingerprint.set(fingerprint, new Set(this.#keysByFingerprint.get(fingerprint)).add(key));
    this.#fingerprintsByKey.set(key, new Set(this.#fingerprintsByKey.get(key)).add(fingerprint));
  }

  #deactivate(row: FreezeRow): void {
    this.#rows.delete(subjectOf(row));
    if (row.kind === 'rule') this.#rules.delete(row.subject);
    const cutOff = parseCutOff(row);
    if (cutOff !== undefined) this.#cutOffs.get(cutOff.workload)?.delete(row.subject);
    const link = parseKeyRow(row);
    if (link === undefined) return;
    this.#keysByFingerprint.get(link.fingerprint)?.delete(link.key);
    this.#fingerprintsByKey.get(link.key)?.delete(link.fingerprint);
  }

  /** Replaces all active freezes. If two rows have the same subject, the later one wins. */
  protected replaceActive(rows: readonly FreezeRow[]): void {
    this.#rows.clear();
    this.#rules.clear();
    this.#cutOffs.clear();
    this.#keysByFingerprint.clear();
    this.#fingerprintsByKey.clear();
    for (const row of rows) this.#activate(row);
  }

  /** Calls `listener` whenever a freeze becomes active, including a peer's. */
  onFreeze(listener: () => void): void {
    this.#listeners.push(listener);
  }

  get rules(): ReadonlySet<string> {
    return this.#rules;
  }

  static async open(store: FreezeStore, writes: RestrictionWrites): Promise<Freezes> {
    return new Freezes(store, writes, await store.all());
  }

  isFrozen(kind: FreezeKind, subject: string): boolean {
    if (this.#rows.size === 0) return false;
    if (kind === 'credential' && this.frozenWithKey(subject).length > 0) return true;
    return kind === 'token' ? this.ofToken(subject) !== undefined : this.#rows.has(`${kind} ${subject}`);
  }

  cutOffsOf(workload: string): readonly CutOff[] {
    const own = this.#cutOffs.get(workload);
    return own === undefined ? NO_CUT_OFFS : [...own.values()];
  }

  /** False once an operator has repeated the freeze. */
  isFrozenByDetector(workload: string): boolean {
    const row = this.get('workload', workload);
    return row?.by === DETECTOR.by && row.reason.startsWith(DETECTOR.reason);
  }

  /** Returns the frozen fingerprints that keep this public key frozen. */
  frozenWithKey(key: string): string[] {
    return [...(this.#fingerprintsByKey.get(key) ?? [])].filter((one) => this.#rows.has(`credential ${one}`));
  }

  /** Returns the public keys that a freeze of this fingerprint covers. */
  keysFrozenWith(fingerprint: string): string[] {
    return [...(this.#keysByFingerprint.get(fingerprint) ?? [])];
  }

  /** True if `sub` or a recorded claim of the evidence is frozen. */
  hasFrozenClaim({ issuer, sub, claims }: AppraisedEvidence): boolean {
    return (
      this.#hasHadClaims &&
      Object.entries({ ...claims, sub }).some(([name, value]) =>
        this.#isClaimFrozen(claimSubject(issuer, name, value)),
      )
    );
  }

  #isClaimFrozen(subject: string): boolean {
    if (this.isFrozen('claim', subject)) return true;
    if (this.#frozenLists.size === 0) return false;
    const spellings = this.#frozenLists.get(listKey(subject) ?? '') ?? [];
    return [...spellings].some((one) => this.isFrozen('claim', one));
  }

  ofToken(name: string): FreezeRow | undefined {
    if (!this.#hasHadTokens) return undefined;
    for (const subject of [name, ...this.serialsOf(name)]) {
      const row = this.get('token', subject);
      if (row !== undefined) return row;
    }
    return undefined;
  }

  /** Returns the subject under which to freeze this token. */
  subjectFor(token: { readonly name: string; readonly knownSerial: string | undefined }): string {
    return token.name;
  }

  /** Checks the approver's id, SPIFFE ID and trust domain. An approver without a SPIFFE ID can be frozen only by id. */
  isApproverFrozen({
    id,
    spiffeId,
  }: {
    readonly id: string;
    readonly spiffeId?: string | undefined;
  }): boolean {
    if (this.#rows.size === 0) return false;
    return this.isFrozen('approver', id) || (spiffeId !== undefined && this.isWorkloadFrozen(spiffeId));
  }

  isWorkloadFrozen(spiffeId: string): boolean {
    return (
      this.isFrozen('workload', spiffeId) ||
      this.isFrozen('trust-domain', parseSpiffeId(spiffeId).trustDomain)
    );
  }

  /** Returns true if the freeze is pending replication, and so applies only on this broker. */
  isUnsent(_row: FreezeRow): boolean {
    return false;
  }

  get(kind: FreezeKind, subject: string): FreezeRow | undefined {
    return this.#rows.get(`${kind} ${subject}`);
  }

  /**
   * Activates the freeze even if the promise rejects, so that a full disk cannot block it. @throws Failure if it may
   * not be stored; until a retry succeeds, only the audit entry preserves the freeze across a restart
   */
  put(row: FreezeRow): Promise<void> {
    return this.#writes.restrict({
      about: `freeze ${subjectOf(row)}`,
      outcome: 'frozen',
      apply: () => this.#activate(row),
      write: () => this.#store.put(row),
    });
  }

  /** Returns false if any broker has frozen the subject again since `row` was read. On an error the freeze stays. */
  async lift(row: FreezeRow): Promise<boolean> {
    const subject = subjectOf(row);
    if (this.#rows.get(subject) !== row) return false;
    let newer: FreezeRow | undefined;
    try {
      newer = await this.#writes.allow(`freeze ${subject}`, () => this.#store.remove(row));
    } catch (error) {
      // The removal may have committed although it failed here. Store the freeze again, so that it survives a restart.
      if (this.#rows.get(subject) === row)
        this.#writes.scheduleRetry(`freeze ${subject}`, () => this.#store.put(row));
      throw error;
    }
    // A new freeze may have been added during the await, and must stay.
    if (this.#rows.get(subject) !== row) return false;
    this.#deactivate(row);
    if (newer !== undefined) this.#activate(newer);
    return newer === undefined;
  }

  /** Lists a credential and its keys as one freeze. */
  list(): readonly (FreezeRow & { readonly credentialKeys?: readonly string[] })[] {
    return this.activeRows().flatMap((row) => {
      if (row.kind !== 'credential') return row;
      if (parseKeyRow(row) !== undefined) return [];
      const credentialKeys = this.keysFrozenWith(row.subject);
      return credentialKeys.length === 0 ? row : { ...row, credentialKeys };
    });
  }

  protected activeRows(): readonly FreezeRow[] {
    return [...this.#rows.values()];
  }
}

export function subjectOf({ kind, subject }: FreezeRow): string {
  return `${kind} ${subject}`;
}
