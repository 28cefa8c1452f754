/** Finds the lasting results of affected uses: exposed data keys, and JWTs and certificates that may still be valid. */

import { ENCRYPTING } from '../../../policy/operations.ts';
import type { DigestedContent } from '../../audit/entry/entry.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { Filter } from '../../audit/query/filter.ts';
import type { CertificateSummary, Revocation } from '../../state/tables/certificate-rows.ts';
import { cite, type EntryWithOrigin, type LogSnapshot, RELEASED } from './log-snapshot.ts';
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
    repeats,
  };
}

function hex(content: DigestedContent | undefined): string | undefined {
  return content?.sha256 && Buffer.from(content.sha256, 'base64url').toString('hex');
}

/** Finds the data keys that affected requests received, by generating them or by decrypting their wrapped form. */
export async function dataKeysOf(
  inquiry: LogSnapshot,
  affected: Filter,
  generated: Listed<Entry>,
  decrypted: Listed<Entry>,
  limit: number,
): Promise<DataKeys> {
  const origins = await originsOf(inquiry, decrypted.listed);
  const firstUnwrappings = new Map<string | undefined, Entry>();
  for (const entry of decrypted.listed) {
    const origin = origins.get(entry)?.entry;
    if (origin?.operation === 'generate-data-key') firstUnwrappings.set(origin.output?.sha256, entry);
  }
  // Skip data keys that an affected request generated, which are already counted.
  for (const output of batchesOf(
    [...firstUnwrappings.values()].map((entry) => origins.get(entry)?.entry.output),
  ))
    for (const { values } of (await inquiry.count([affected, { output }], ['output'])).groups)
      firstUnwrappings.delete(values[0]);
  const unwrapped = [...firstUnwrappings.values()];
  const shown = [...generated.listed, ...unwrapped]
    .sort((one, other) => other.leaf - one.leaf)
    .slice(0, limit);
  const wrappedIn = (entry: Entry) => (origins.has(entry) ? entry.input : entry.output);

  const opened = new Map<string | undefined, Citation>();
  for (const input of batchesOf(shown.map(wrappedIn))) {
    const { groups } = await inquiry.count(
      [{ input, operation: ['decrypt', 're-encrypt'], not: affected }, RELEASED],
      ['input'],
    );
    for (const { values, lastLeaf, lastAt } of groups)
      opened.set(values[0], { leaf: lastLeaf, time: lastAt });
  }
  return {
    count: generated.count + unwrapped.length,
    generated: generated.count,
    unwrapped: unwrapped.length,
    untraced: decrypted.count - origins.size,
    listed: shown.map((entry) => {
      const maker = origins.get(entry);
      const last = opened.get(wrappedIn(entry)?.sha256);
      return {
        ...useOf(entry),
        wrapped: hex(wrappedIn(entry)),
        generated: maker && { ...cite(maker.entry, maker.origin), workload: maker.entry.subject },
        lastOpened: last !== undefined && last.leaf > entry.leaf ? last : undefined,
      };
    }),
  };
}

/** Traces each decryption, through any re-encryptions, to the entry that first encrypted its plaintext. */
async function originsOf(
  inquiry: LogSnapshot,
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
    for (const output of batchesOf(open.map(({ at }) => at.input))) {
      for (const maker of await inquiry.everywhere([{ output, operation: [...ENCRYPTING] }]))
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

function* batchesOf(contents: readonly (DigestedContent | undefined)[]): Generator<string[]> {
  const digests = [...new Set(contents.flatMap((content) => content?.sha256 ?? []))];
  while (digests.length > 0) yield digests.splice(0, DIGESTS_PER_QUERY);
}

/**
 * A JWT or certificate without a recorded expiry counts as valid. `now` is in Unix milliseconds.
 * @param withdrawn key versions whose output counts as revoked
 */
export async function stillValid(
  inquiry: LogSnapshot,
  made: Listed<Entry>,
  now: number,
  limit: number,
  withdrawn: readonly AffectedKey[] = [],
): Promise<Expiring> {
  const live = made.listed
    .map((entry) => {
      const certificate = entry.detail?.['certificate'] as CertificateSummary | undefined;
      const expires = certificate?.notAfter ?? entry.inputs?.['expires'];
      return { entry, certificate, expires: typeof expires === 'number' ? new Date(expires) : undefined };
    })
    .filter(({ expires }) => expires === undefined || !(expires.getTime() < now));
  const revoked = live.some(({ certificate }) => certificate)
    ? await revokedCertificates(inquiry)
    : new Set();
  const trusted = live.filter(
    ({ entry }) => !withdrawn.some(({ key, version }) => key === entry.key && version === entry.version),
  );
  if (trusted.length < live.length)
    inquiry.notes.add(
      'JWTs of a withdrawn key count as revoked, but verifiers that cache the key accept them',
    );
  const valid = trusted.filter(
    ({ certificate }) => !revoked.has(`${certificate?.authorityKeyId} ${certificate?.serial}`),
  );
  return {
    count: valid.length,
    expired: made.listed.length - live.length,
    revoked: live.length - valid.length,
    unexamined: made.count - made.listed.length,
    listed: valid.slice(0, limit).map(({ entry, certificate, expires }) => ({
      ...useOf(entry),
      expiresAt: expires?.toJSON(),
      serial: (certificate ?? (entry.detail?.['sshCertificate'] as { serial: string } | undefined))?.serial,
    })),
  };
}

async function revokedCertificates(inquiry: LogSnapshot): Promise<ReadonlySet<string>> {
  const entries = await inquiry.everywhere([
    { kind: 'method', operation: 'Admin.RevokeCertificates', performed: 'yes' },
  ]);
  return new Set(
    entries
      .flatMap(({ entry: { detail } }) =>
        Object.entries((detail?.['revocation'] as Revocation | undefined)?.serials ?? {}),
      )
      .flatMap(([keyId, serials]) => serials.map((serial) => `${keyId} ${serial}`)),
  );
}
