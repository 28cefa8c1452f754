/** Finds the lasting results of affected uses: exposed data keys, and JWTs and certificates that may still be valid. */

import { ENCRYPTING } from '../../../policy/operations.ts';
import { prehashOf } from '../../audit/entry/digests.ts';
import type { DigestedContent } from '../../audit/entry/entry.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { Filter } from '../../audit/query/filter.ts';
import type { CertificateSummary, Revocation } from '../../state/tables/certificate-rows.ts';
import type { Examination } from './examination.ts';
import { cite, DECRYPTING, type EntryWithOrigin, type LogSnapshot, RELEASED } from './log-snapshot.ts';
import type { AffectedKey, Citation, DataKeys, Expiring, Listed, Use } from './report.ts';

const DIGESTS_PER_QUERY = 1000;

export function useOf(entry: Entry): Use {
  const { subject: workload, attested, credential, peer, operation, key, version, rule, repeats } = entry;
  const who = { workload, onBehalfOf: attested?.onBehalfOf?.subject, credential, peer };
  return {
    ...cite(entry),
    ...who,
    operation,
    key,
    version,
    rule,
    input: hex(entry.input),
    output: hex(entry.output),
    prehash: prehashOf(entry.input),
    repeats,
  };
}

export function hex(content: DigestedContent | undefined): string | undefined {
  return content?.sha256 && Buffer.from(content.sha256, 'base64url').toString('hex');
}

export interface AcrossLogs {
  readonly affected: ReadonlyMap<LogSnapshot, Filter>;
  readonly unwrapped: ReadonlyMap<LogSnapshot, Unwrapped>;
}

type UnwrappedKey = Omit<DataKeys['listed'][number], 'lastOpened'>;

export interface Unwrapped {
  /** By the digest of the wrapped key as it was generated. */
  readonly keys: Map<string | undefined, UnwrappedKey>;
  readonly untraced: number;
}

/** Finds the data keys among the decryptions. Of this log and the `others`, only the first to unwrap a key keeps it. */
export async function unwrappedIn(
  snapshot: LogSnapshot,
  decrypted: Examination,
  others: Iterable<Unwrapped>,
): Promise<Unwrapped> {
  // The earliest decryption comes last, and is kept.
  const unwrapped = new Map<string | undefined, UnwrappedKey>();
  let untraced = decrypted.unexamined;
  for await (const batch of decrypted.batches) {
    const origins = await originsOf(snapshot, batch);
    untraced += batch.length - origins.size;
    for (const entry of batch) {
      const maker = origins.get(entry);
      if (maker?.entry.operation !== 'generate-data-key') continue;
      unwrapped.set(maker.entry.output?.sha256, {
        ...useOf(entry),
        wrapped: hex(entry.input),
        generated: { ...cite(maker.entry, maker.origin), workload: maker.entry.subject },
      });
    }
  }
  for (const { keys } of others)
    for (const [digest, { time }] of keys) {
      const own = unwrapped.get(digest);
      if (own !== undefined && own.time < time) keys.delete(digest);
      else unwrapped.delete(digest);
    }
  return { keys: unwrapped, untraced };
}

/** Finds the data keys that affected requests received, by generating them or by decrypting their wrapped form. */
export async function dataKeysOf(
  snapshot: LogSnapshot,
  shared: AcrossLogs,
  generated: Listed<Entry>,
  limit: number,
): Promise<DataKeys> {
  const { keys: unwrapped, untraced } = shared.unwrapped.get(snapshot)!;
  // Skip data keys that an affected request generated, which are already counted.
  for (const output of batchesOf([...unwrapped.keys()]))
    for (const [log, filter] of shared.affected)
      for (const { values } of (await log.count([filter, { output }], ['output'])).groups)
        unwrapped.delete(values[0]);
  const shown = [
    ...generated.listed.map((entry) => ({
      ...useOf(entry),
      wrapped: hex(entry.output),
      generated: undefined,
    })),
    ...unwrapped.values(),
  ]
    .sort((one, other) => other.leaf - one.leaf)
    .slice(0, limit);
  const digests = shown.map(({ wrapped }) => wrapped && Buffer.from(wrapped, 'hex').toString('base64url'));

  const opened = new Map<string | undefined, Citation>();
  for (const input of batchesOf(digests))
    for (const [origin, log] of [[undefined, snapshot] as const, ...snapshot.others]) {
      const affected = shared.affected.get(log)!;
      const { groups } = await log.count(
        [{ input, operation: [...DECRYPTING, 're-encrypt'], not: affected }, RELEASED],
        ['input'],
      );
      for (const { values, lastLeaf, lastAt } of groups)
        if (lastAt > (opened.get(values[0])?.time ?? ''))
          opened.set(values[0], cite({ leaf: lastLeaf, time: lastAt }, origin));
    }
  return {
    count: generated.count + unwrapped.size,
    generated: generated.count,
    unwrapped: unwrapped.size,
    untraced,
    listed: shown.map((key, i) => {
      const last = opened.get(digests[i]);
      if (last === undefined) return { ...key, lastOpened: undefined };
      const isLater = last.origin === undefined ? last.leaf > key.leaf : last.time >= key.time;
      return { ...key, lastOpened: isLater ? last : undefined };
    }),
  };
}

/** Traces each decryption, through any re-encryptions, to the entry that first encrypted its plaintext. */
async function originsOf(
  snapshot: LogSnapshot,
  decryptions: readonly Entry[],
): Promise<ReadonlyMap<Entry, EntryWithOrigin>> {
  const origins = new Map<Entry, EntryWithOrigin>();
  // `leaves` holds the last leaf index that the trace visited in each log.
  let open = decryptions.map((entry) => ({
    entry,
    at: entry,
    leaves: new Map<string | undefined, number>([[undefined, entry.leaf]]),
  }));
  while (open.length > 0) {
    const makers = new Map<string | undefined, EntryWithOrigin>();
    for (const output of batchesOf(open.map(({ at }) => at.input?.sha256))) {
      for (const maker of await snapshot.everywhere([{ output, operation: [...ENCRYPTING] }]))
        makers.set(maker.entry.output?.sha256, maker);
    }
    open = open.flatMap(({ entry, at, leaves }) => {
      const maker = makers.get(at.input?.sha256);
      // Only move backwards in each log, because a forged copy could contain a cycle.
      if (maker === undefined || maker.entry.leaf >= (leaves.get(maker.origin) ?? Number.POSITIVE_INFINITY))
        return [];
      if (maker.entry.operation === 're-encrypt')
        return { entry, at: maker.entry, leaves: leaves.set(maker.origin, maker.entry.leaf) };
      origins.set(entry, maker);
      return [];
    });
  }
  return origins;
}

export function* batchesOf(all: readonly (string | undefined)[]): Generator<string[]> {
  const digests = [...new Set(all.flatMap((digest) => digest ?? []))];
  while (digests.length > 0) yield digests.splice(0, DIGESTS_PER_QUERY);
}

/**
 * A JWT or certificate without a recorded expiry counts as valid. `now` is in Unix milliseconds.
 * @param withdrawn key versions whose output counts as revoked
 */
export async function stillValid(
  snapshot: LogSnapshot,
  made: Examination,
  now: number,
  limit: number,
  withdrawn: readonly AffectedKey[] = [],
): Promise<Expiring> {
  const counts = { count: 0, expired: 0, revoked: 0, unexamined: made.unexamined };
  const listed: Expiring['listed'][number][] = [];
  let revoked: ReadonlyMap<string, unknown> | undefined;
  for await (const batch of made.batches)
    for (const entry of batch) {
      const certificate = entry.detail?.['certificate'] as CertificateSummary | undefined;
      const expiry = certificate?.notAfter ?? entry.inputs?.['expires'];
      const expires = typeof expiry === 'number' ? new Date(expiry) : undefined;
      if (certificate) revoked ??= await revokedCertificates(snapshot);
      if (expires !== undefined && expires.getTime() < now) counts.expired++;
      else if (withdrawn.some(({ key, version }) => key === entry.key && version === entry.version)) {
        counts.revoked++;
        snapshot.notes.add(
          'JWTs of a withdrawn key count as revoked, but verifiers that cache the key accept them',
        );
      } else if (revoked?.has(`${certificate?.authorityKeyId} ${certificate?.serial}`)) counts.revoked++;
      else if (counts.count++ < limit) {
        const serial = (certificate ?? (entry.detail?.['sshCertificate'] as { serial: string } | undefined))
          ?.serial;
        listed.push({ ...useOf(entry), expiresAt: expires?.toJSON(), serial });
      }
    }
  return { ...counts, listed };
}

/**
 * Returns the entries that revoked each certificate, by `AUTHORITY-KEY-ID SERIAL`.
 * @param outcome selects the entries that count
 */
export async function revokedCertificates(
  snapshot: LogSnapshot,
  outcome: Filter = { performed: 'yes' },
): Promise<ReadonlyMap<string, readonly Citation[]>> {
  const entries = await snapshot.everywhere([
    { kind: 'method', operation: 'Admin.RevokeCertificates' },
    outcome,
  ]);
  const revoked = new Map<string, Citation[]>();
  for (const { entry, origin } of entries) {
    const revocation = entry.detail?.['revocation'] as Revocation | undefined;
    for (const [keyId, serials] of Object.entries(revocation?.serials ?? {})) {
      for (const serial of serials) revoked.getOrInsert(`${keyId} ${serial}`, []).push(cite(entry, origin));
    }
  }
  return revoked;
}
