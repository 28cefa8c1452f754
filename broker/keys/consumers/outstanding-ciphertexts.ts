/** Counts a key version's outstanding ciphertexts, those not yet re-encrypted, by matching digests in the audit log. */

import { ENCRYPTING } from '../../../policy/operations.ts';
import { isSharedDataKey } from '../../audit/entry/entry-details.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { KeyVersion } from '../key-catalog.ts';
import { digestAsNumber, hasSubset, sumOf } from './digest-sums.ts';

/** Reads the audit log, newest entry first. */
export interface LoggedUses {
  /** Counts the ciphertexts whose entries retention has pruned. Undefined if there are none. */
  prunedCiphertexts?(
    key: string,
    version: number,
  ): { readonly count: number; readonly lastAt: string; readonly shared?: number } | undefined;
  queryPage(
    filter: {
      readonly key: string;
      readonly kind: 'key-use';
      readonly decision: 'allow';
      readonly limit: number;
      readonly before: number | undefined;
      readonly isVisible: (entry: Entry) => boolean;
    },
    signal: AbortSignal,
  ): Promise<{
    readonly entries: readonly { readonly entry: Entry }[];
    readonly continueBefore: number | undefined;
  }>;
}

export interface Outstanding {
  /** Includes wrapped data keys. */
  readonly total: number;
  /** Highest count first. */
  readonly byWorkload: readonly OutstandingOfWorkload[];
  /** The re-encryptions that could not be matched with a creation. `total` may be too high by this number. */
  readonly movedElsewhere?: number;
  /** The number of shared data keys, if there are any. `total` is never lower. */
  readonly shared?: number;
  /** The former members whose ciphertexts `total` lacks, if there are any. */
  readonly uncounted?: readonly UncountedMember[];
}

export interface UncountedMember {
  readonly origin: string;
  /** False once an administrator has recorded its log as lost, or as final although it lacks a part. */
  readonly isAwaited: boolean;
}

interface SharedKeys {
  readonly count: number;
  readonly lastAt: string;
}

/** One broker's share of a cluster-wide count. A set of digests is represented by its sum modulo 2^256, in hex. */
export interface OutstandingPart {
  readonly byWorkload: OutstandingOfWorkload[];
  readonly digests: string;
  /** Ciphertexts created elsewhere and re-encrypted here. */
  readonly moved: number;
  readonly movedDigests: string;
  readonly shared?: SharedKeys | undefined;
}

interface OutstandingOfWorkload {
  /** A SPIFFE ID. Empty for all workloads beyond the first 1,000, or else `(pruned entries)` or `(shared data keys)`. */
  readonly workload: string;
  readonly ciphertexts: number;
  /** When the latest one was created (RFC 3339). */
  readonly lastAt: string;
}

/** The digests of re-encrypted ciphertexts, and whether the entry that created each has been read. */
type Moved = Map<string, 'making seen' | 'making not seen'>;

const PAGE = 1000;
const MAX_WORKLOADS = 1000;
/** Maximum digests in memory, about 30 MiB. */
export const MAX_HELD = 262_144;

/**
 * Bounds memory by partitioning the digests and reading the log once per partition. A ciphertext of unknown status
 * counts as outstanding. Throws if part of the log cannot be read.
 */
export async function outstandingOf(
  log: LoggedUses,
  version: Pick<KeyVersion, 'name' | 'version' | 'purpose'> &
    Partial<Pick<KeyVersion, 'spec' | 'provenance'>>,
  signal: AbortSignal,
  maxHeld: number = MAX_HELD,
): Promise<Outstanding> {
  if (version.purpose !== 'encrypt') return { total: 0, byWorkload: [] };
  const count = await countAll(log, version, signal, maxHeld);
  const pruned = log.prunedCiphertexts?.(version.name, version.version);
  // If this broker created every ciphertext, a re-encrypted one with no creation entry must have been pruned.
  const { spec, provenance } = version;
  const isAllSeen =
    spec !== undefined &&
    provenance !== undefined &&
    undercountReason({ ...version, spec, provenance }) === '';
  if (pruned !== undefined) {
    count.addPruned(pruned.count - (isAllSeen ? count.movedOfUnknownMaking : 0), pruned.lastAt);
    count.addShared(pruned.shared ?? 0, pruned.lastAt);
  }
  return withSharedKeys(count.result(), count.shared);
}

/** Returns this broker's input to `combineOutstanding`. Lists `named` workloads and merges the rest. */
export async function partOfOutstanding(
  log: LoggedUses,
  version: Pick<KeyVersion, 'name' | 'version'>,
  signal: AbortSignal,
  named: number = MAX_WORKLOADS,
): Promise<OutstandingPart> {
  const count = await countAll(log, version, signal, MAX_HELD);
  const pruned = log.prunedCiphertexts?.(version.name, version.version);
  if (pruned !== undefined) {
    count.addPruned(pruned.count, pruned.lastAt);
    count.addShared(pruned.shared ?? 0, pruned.lastAt);
  }
  const rows = count.result().byWorkload.map((row, i) => (i < named ? row : { ...row, workload: '' }));
  return { ...count.asPart(), byWorkload: [...joined(rows).byWorkload] };
}

/** A shared data key never leaves the count, because one rewrapped copy does not stand for the others. */
function withSharedKeys(counted: Outstanding, { count, lastAt }: SharedKeys): Outstanding {
  if (count === 0) return counted;
  if (counted.total >= count) return { ...counted, shared: count };
  const rows = [...counted.byWorkload, sharedRow(count - counted.total, lastAt)];
  return { ...counted, ...joined(rows), shared: count };
}

function sharedRow(ciphertexts: number, lastAt: string): OutstandingOfWorkload {
  return { workload: '(shared data keys)', ciphertexts, lastAt };
}

/**
 * One broker may have re-encrypted another's ciphertexts. None are outstanding if the re-encrypted digests add up to
 * the created ones, plus some of `possibleRepeats`. Otherwise nothing is subtracted, because one re-encrypted at two
 * brokers would hide an outstanding one.
 */
export function combineOutstanding(
  parts: readonly OutstandingPart[],
  possibleRepeats: readonly bigint[] = [],
): Outstanding {
  const all = joined(parts.flatMap(({ byWorkload }) => byWorkload));
  const moved = parts.reduce((sum, part) => sum + part.moved, 0);
  const sum = (of: 'digests' | 'movedDigests') => sumOf(parts.map((part) => BigInt(`0x${part[of]}`)));
  const isAllMoved = hasSubset(possibleRepeats, moved - all.total, sum('movedDigests') - sum('digests'));
  const counted =
    isAllMoved || all.total === 0 ? { total: 0, byWorkload: [] } : { ...all, movedElsewhere: moved };
  const count = new Count();
  for (const { shared } of parts) if (shared !== undefined) count.addShared(shared.count, shared.lastAt);
  return withSharedKeys(counted, count.shared);
}

function joined(rows: readonly OutstandingOfWorkload[]): Outstanding {
  const count = new Count();
  for (const { workload, ciphertexts, lastAt } of rows) count.addMany(workload, ciphertexts, lastAt);
  return count.result();
}

async function countAll(
  log: LoggedUses,
  version: Pick<KeyVersion, 'name' | 'version'>,
  signal: AbortSignal,
  maxHeld: number,
): Promise<Count> {
  for (let shares = 1; ; shares *= 2) {
    const count = new Count();
    let isWhole = true;
    for (let share = 0; share < shares && isWhole; share++)
      isWhole = await countPartition(log, version, signal, count, maxHeld, (digest) => {
        return Buffer.from(digest, 'base64url').readUInt32BE() % shares === share;
      });
    if (isWhole) return count;
  }
}

/** Counts one partition. Returns false if it has more than `maxHeld` re-encrypted ciphertexts. */
async function countPartition(
  log: LoggedUses,
  { name, version }: Pick<KeyVersion, 'name' | 'version'>,
  signal: AbortSignal,
  count: Count,
  maxHeld: number,
  isInShare: (digest: string) => boolean,
): Promise<boolean> {
  // The log is read newest first, so a re-encryption appears before the entry that created its input.
  const moved: Moved = new Map();
  for await (const entry of encryptionsOf(log, name, signal)) {
    const made = entry.output?.sha256;
    if (entry.version === version && made !== undefined && isInShare(made)) {
      count.addMade(entry, made, moved);
    }
    const opened = replacedBy(entry, version);
    if (opened === undefined || !isInShare(opened)) continue;
    if (!moved.has(opened)) moved.set(opened, 'making not seen');
    if (moved.size > maxHeld) return false;
  }
  for (const [digest, making] of moved) if (making === 'making not seen') count.addMoved(digest);
  return true;
}

/** Returns the digest of the version's ciphertext that the entry re-encrypted or discarded, if any. */
export function replacedBy(entry: Entry, version: number): string | undefined {
  if (entry.operation !== 're-encrypt' || entry.inputs?.['pinned'] !== version) return undefined;
  return entry.output?.sha256 !== undefined || isDiscard(entry) ? entry.input?.sha256 : undefined;
}

export function isDiscard({ detail }: Entry): boolean {
  return detail?.['discarded'] === true;
}

/** Yields the key's allowed encryptions, data keys and re-encryptions, newest first, among the first `logSize` entries. */
export async function* encryptionsOf(
  log: LoggedUses,
  key: string,
  signal: AbortSignal,
  logSize?: number,
): AsyncGenerator<Entry> {
  const isVisible = ({ operation }: Entry): boolean => ENCRYPTING.has(operation);
  let before = logSize;
  do {
    const page = await log.queryPage(
      { key, kind: 'key-use', decision: 'allow', limit: PAGE, before, isVisible },
      signal,
    );
    for (const { entry } of page.entries) yield entry;
    before = page.continueBefore;
  } while (before !== undefined);
}

export class Count {
  movedOfUnknownMaking = 0;
  digests = 0n;
  movedDigests = 0n;
  shared: SharedKeys = { count: 0, lastAt: '' };
  readonly #byWorkload = new Map<string, { ciphertexts: number; lastAt: string }>();

  /** Counts the entry's ciphertext, unless a later entry has `moved` it. */
  addMade(entry: Entry, digest: string, moved: Moved): void {
    if (isSharedDataKey(entry)) this.addShared(1, entry.time);
    if (moved.has(digest)) moved.set(digest, 'making seen');
    else this.add(entry, digest);
  }

  addShared(more: number, time: string): void {
    if (more === 0) return;
    const { count, lastAt } = this.shared;
    this.shared = { count: count + more, lastAt: time > lastAt ? time : lastAt };
  }

  add({ subject, time }: Pick<Entry, 'subject' | 'time'>, digest: string): void {
    this.addMany(subject, 1, time);
    this.digests += digestAsNumber(digest);
  }

  addMoved(digest: string): void {
    this.movedOfUnknownMaking++;
    this.movedDigests += digestAsNumber(digest);
  }

  addMany(subject: string, more: number, time: string): void {
    const workload = this.#byWorkload.has(subject) || this.#byWorkload.size < MAX_WORKLOADS ? subject : '';
    this.#addToRow(workload, more, time);
  }

  #addToRow(workload: string, more: number, time: string): void {
    const { ciphertexts, lastAt } = this.#byWorkload.get(workload) ?? { ciphertexts: 0, lastAt: '' };
    this.#byWorkload.set(workload, {
      ciphertexts: ciphertexts + more,
      lastAt: time > lastAt ? time : lastAt,
    });
  }

  addPruned(ciphertexts: number, lastAt: string): void {
    if (ciphertexts > 0) this.#addToRow('(pruned entries)', ciphertexts, lastAt);
  }

  asPart(): OutstandingPart {
    return {
      byWorkload: [...this.result().byWorkload],
      digests: sumOf([this.digests]).toString(16),
      moved: this.movedOfUnknownMaking,
      movedDigests: sumOf([this.movedDigests]).toString(16),
      shared: this.shared,
    };
  }

  result(): Outstanding {
    const byWorkload = [...this.#byWorkload].map(([workload, of]) => ({ workload, ...of }));
    return {
      total: byWorkload.reduce((sum, { ciphertexts }) => sum + ciphertexts, 0),
      byWorkload: byWorkload.sort((one, other) => other.ciphertexts - one.ciphertexts),
    };
  }
}

/** Explains why the count cannot reach zero. Empty if the version has no shared data key. */
export function sharingReason({ shared }: Outstanding, abandonCommand: string): string {
  if (shared === undefined) return '';
  return `the log does not show how many values use each shared data key (${shared} in all). Those keys stay in the count: re-encrypt all your data, and then destroy the version with ${abandonCommand}`;
}

/** Explains why data may need the version without any entry in the audit log. Empty if the broker has made all of it. */
export function undercountReason({
  purpose,
  spec,
  provenance,
  name,
}: Pick<KeyVersion, 'purpose' | 'spec' | 'provenance' | 'name'>): string {
  if (provenance === 'bound') return 'it was on its token before, where other applications may still use it';
  if (provenance === 'adopted') return `this version of ${name} was adopted, and its earlier use is unknown`;
  // An imported signing key has an original elsewhere, and its signatures need only the public key.
  if (purpose === 'sign') return '';
  if (spec.type === 'rsa') return `anyone with the public key of ${name} can encrypt without the broker`;
  return provenance === 'imported' ? `${name} was used elsewhere before` : '';
}
