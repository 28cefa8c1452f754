/** What a version of a key has encrypted and nobody has encrypted anew since: counted from the log, by the digests of ciphertexts. */

import { ENCRYPTING } from '../../../policy/operations.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { KeyVersion } from '../key-catalog.ts';

/** The log, asked newest first. */
export interface LoggedUses {
  /** Those whose entries retention has taken away; undefined: none. */
  prunedCiphertexts?(
    key: string,
    version: number,
  ): { readonly count: number; readonly lastAt: string } | undefined;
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
    /** Undefined: there are none before these. */
    readonly continueBefore: number | undefined;
  }>;
}

export interface Outstanding {
  /** Ciphertexts and wrapped data keys. */
  readonly total: number;
  /** The most first. */
  readonly byWorkload: readonly OutstandingOfWorkload[];
  /** In a cluster: so many were encrypted anew at another broker than had made them, and are among `total` all the same. */
  readonly movedElsewhere?: number;
}

/** What the log of one broker of a cluster says. A set of digests is told by its sum modulo 2^256, in hexadecimal. */
interface OutstandingPart {
  readonly byWorkload: OutstandingOfWorkload[];
  readonly digests: string;
  /** Were encrypted anew here, and made elsewhere. */
  readonly moved: number;
  readonly movedDigests: string;
}

interface OutstandingOfWorkload {
  /** SPIFFE ID; empty: all beyond the first thousand of them; `(pruned entries)`: nobody knows any more. */
  readonly workload: string;
  readonly ciphertexts: number;
  /** RFC 3339: when the last of these was made. */
  readonly lastAt: string;
}

const PAGE = 1000;
const MAX_WORKLOADS = 1000;
/** Digests that are held at a time: some 30 MiB. */
const MAX_HELD = 262_144;

/**
 * Memory is bounded whatever the log has: where more was encrypted anew than can be held, the log is read once for each share of
 * the digests. What cannot be told counts as outstanding.
 *
 * @throws what the log throws: where a part of it is missing nobody knows how many there are
 */
export async function outstandingOf(
  log: LoggedUses,
  version: Pick<KeyVersion, 'name' | 'version' | 'purpose'> &
    Partial<Pick<KeyVersion, 'spec' | 'provenance'>>,
  signal: AbortSignal,
  maxHeld: number = MAX_HELD,
): Promise<Outstanding> {
  if (version.purpose !== 'encrypt') return { total: 0, byWorkload: [] };
  const count = await countAll(log, version, signal, maxHeld, () => new Count());
  const pruned = log.prunedCiphertexts?.(version.name, version.version);
  // Where all its ciphertexts were made here, one that was encrypted anew without an entry of its making is a pruned one.
  const { spec, provenance } = version;
  const isAllSeen =
    spec !== undefined && provenance !== undefined && unseenOf({ ...version, spec, provenance }) === '';
  if (pruned !== undefined)
    count.addPruned(pruned.count - (isAllSeen ? count.movedOfUnknownMaking : 0), pruned.lastAt);
  return count.result();
}

/** For `outstandingInAll`. @param named so many workloads; the others are one @throws as `outstandingOf` */
export async function partOfOutstanding(
  log: LoggedUses,
  version: Pick<KeyVersion, 'name' | 'version'>,
  signal: AbortSignal,
  named: number = MAX_WORKLOADS,
): Promise<OutstandingPart> {
  const count = await countAll(log, version, signal, MAX_HELD, () => new SummingCount());
  const pruned = log.prunedCiphertexts?.(version.name, version.version);
  if (pruned !== undefined) count.addPruned(pruned.count, pruned.lastAt);
  const rows = count.result().byWorkload.map((row, i) => (i < named ? row : { ...row, workload: '' }));
  return {
    byWorkload: [...joined(rows).byWorkload],
    digests: sumOf([count.digests]),
    moved: count.movedOfUnknownMaking,
    movedDigests: sumOf([count.movedDigests]),
  };
}

/**
 * What one broker has made, another may have encrypted anew. Where these are the very same ciphertexts, nothing is outstanding.
 * Otherwise none is taken off: one may have been encrypted anew at two brokers, and counts alone would then hide another.
 */
export function outstandingInAll(parts: readonly OutstandingPart[]): Outstanding {
  const all = joined(parts.flatMap(({ byWorkload }) => byWorkload));
  const moved = parts.reduce((sum, part) => sum + part.moved, 0);
  const sum = (of: 'digests' | 'movedDigests') => sumOf(parts.map((part) => BigInt(`0x${part[of]}`)));
  const isAllMoved = all.total === moved && sum('digests') === sum('movedDigests');
  return isAllMoved || all.total === 0 ? { total: 0, byWorkload: [] } : { ...all, movedElsewhere: moved };
}

function sumOf(numbers: readonly bigint[]): string {
  return BigInt.asUintN(
    256,
    numbers.reduce((sum, one) => sum + one, 0n),
  ).toString(16);
}

function joined(rows: readonly OutstandingOfWorkload[]): Outstanding {
  const count = new Count();
  for (const { workload, ciphertexts, lastAt } of rows) count.addMany(workload, ciphertexts, lastAt);
  return count.result();
}

async function countAll<C extends Count>(
  log: LoggedUses,
  version: Pick<KeyVersion, 'name' | 'version'>,
  signal: AbortSignal,
  maxHeld: number,
  newCount: () => C,
): Promise<C> {
  for (let shares = 1; ; shares *= 2) {
    const count = newCount();
    let isWhole = true;
    for (let share = 0; share < shares && isWhole; share++)
      isWhole = await countShare(log, version, signal, count, maxHeld, (digest) => {
        return Buffer.from(digest, 'base64url').readUInt32BE() % shares === share;
      });
    if (isWhole) return count;
  }
}

/** False: more was encrypted anew than can be held. */
async function countShare(
  log: LoggedUses,
  { name, version }: Pick<KeyVersion, 'name' | 'version'>,
  signal: AbortSignal,
  count: Count,
  maxHeld: number,
  isInShare: (digest: string) => boolean,
): Promise<boolean> {
  // Newest first: what was encrypted anew is known before the entry that tells of its making.
  const moved = new Map<string, 'making seen' | 'making not seen'>();
  let before: number | undefined;
  do {
    const page = await log.queryPage(
      {
        key: name,
        kind: 'key-use',
        decision: 'allow',
        limit: PAGE,
        before,
        isVisible: ({ operation }) => ENCRYPTING.has(operation),
      },
      signal,
    );
    for (const { entry } of page.entries) {
      const made = entry.output?.sha256;
      if (entry.version === version && made !== undefined && isInShare(made)) {
        if (moved.has(made)) moved.set(made, 'making seen');
        else count.add(entry, made);
      }
      const opened = entry.input?.sha256;
      const isAnew = entry.operation === 're-encrypt' && made !== undefined;
      if (!isAnew || opened === undefined || entry.inputs?.['pinned'] !== version || !isInShare(opened))
        continue;
      if (!moved.has(opened)) moved.set(opened, 'making not seen');
      if (moved.size > maxHeld) return false;
    }
    before = page.continueBefore;
  } while (before !== undefined);
  for (const [digest, making] of moved) if (making === 'making not seen') count.addMoved(digest);
  return true;
}

class Count {
  movedOfUnknownMaking = 0;
  readonly #byWorkload = new Map<string, { ciphertexts: number; lastAt: string }>();

  add({ subject, time }: Entry, _digest: string): void {
    this.addMany(subject, 1, time);
  }

  addMoved(_digest: string): void {
    this.movedOfUnknownMaking++;
  }

  addMany(subject: string, more: number, time: string): void {
    const workload = this.#byWorkload.has(subject) || this.#byWorkload.size < MAX_WORKLOADS ? subject : '';
    const { ciphertexts, lastAt } = this.#byWorkload.get(workload) ?? { ciphertexts: 0, lastAt: '' };
    this.#byWorkload.set(workload, {
      ciphertexts: ciphertexts + more,
      lastAt: time > lastAt ? time : lastAt,
    });
  }

  addPruned(ciphertexts: number, lastAt: string): void {
    if (ciphertexts > 0) this.#byWorkload.set('(pruned entries)', { ciphertexts, lastAt });
  }

  result(): Outstanding {
    const byWorkload = [...this.#byWorkload].map(([workload, of]) => ({ workload, ...of }));
    return {
      total: byWorkload.reduce((sum, { ciphertexts }) => sum + ciphertexts, 0),
      byWorkload: byWorkload.sort((one, other) => other.ciphertexts - one.ciphertexts),
    };
  }
}

class SummingCount extends Count {
  digests = 0n;
  movedDigests = 0n;

  override add(entry: Entry, digest: string): void {
    super.add(entry, digest);
    this.digests += asNumber(digest);
  }

  override addMoved(digest: string): void {
    super.addMoved(digest);
    this.movedDigests += asNumber(digest);
  }
}

const asNumber = (digest: string): bigint => BigInt(`0x${Buffer.from(digest, 'base64url').toString('hex')}`);

/** Why there may be more that this log does not know, in words; empty: all there is was made through this broker. */
export function unseenOf({
  purpose,
  spec,
  provenance,
  name,
}: Pick<KeyVersion, 'purpose' | 'spec' | 'provenance' | 'name'>): string {
  if (purpose !== 'encrypt') return '';
  if (spec.type === 'rsa') return `whoever has the public half of ${name} encrypts without asking`;
  return provenance === 'bound' || provenance === 'imported' ? `${name} was used elsewhere before` : '';
}
