/** Verifies a bundle in one pass, with memory independent of its entry count (docs/reference/bundle-format.md). */

import { logsServing, type OriginList, verifyOriginList } from '../heads/origins.ts';
import { parseVerifierKey } from '../note.ts';
import type { WitnessPolicy } from '../witness/policy.ts';
import {
  BundleError,
  type BundlePart,
  type Chunks,
  type Claim,
  checkBundlePart,
  decodeText,
  RecordReader,
} from './records.ts';
import { type EntryChecks, Section, type SectionReport } from './section.ts';
import { readSignedTree, type SignedTree } from './signed-tree.ts';

/** The verifier's trust anchors and choices. None of them comes from the bundle. */
export interface BundleTrust {
  /** Verifier keys of logs. A log without a key here is verified with its key from the list of origins. */
  readonly verifierKeys?: readonly string[] | undefined;
  /** Verifier keys for the list of origins. If omitted, a list in the bundle is ignored. */
  readonly originsKeys?: readonly string[] | undefined;
  readonly witnessPolicy?: WitnessPolicy | undefined;
  /** Accepts withheld entries, evidence and approvals. A missing log still makes the bundle incomplete. */
  readonly acceptsWithheld?: boolean | undefined;
}

export interface BundledLog extends Omit<SignedTree, 'rootHash'>, SectionReport {
  /** Base64. */
  readonly rootHash: string;
}

/**
 * A bundle whose contents all verified. It is `incomplete` if it lacks a log, a possible key use, evidence or an
 * approval. It need not have policy texts or runtime manifests, which a workload's owner may not read.
 */
export interface ProvenBundle extends Claim {
  readonly verdict: 'sound' | 'incomplete';
  readonly logs: readonly BundledLog[];
  /** Set if a list of origins was verified. `missing` names the period's logs that the bundle lacks. */
  readonly origins: (Omit<OriginList, 'logs'> & { readonly missing: readonly string[] }) | undefined;
}

/** The first verification failure. */
interface RejectedBundle {
  readonly verdict: 'changed';
  readonly part: BundlePart;
  /** The 1-based line at which it was detected. */
  readonly line: number;
  readonly message: string;
}

export type BundleReport = ProvenBundle | RejectedBundle;

/** Returns verification failures in the report. Propagates errors from reading `chunks`. */
export async function verifyBundle(
  chunks: Chunks,
  trust: BundleTrust,
  checks: EntryChecks,
): Promise<BundleReport> {
  const records = new RecordReader(chunks);
  try {
    return await verifyRecords(records, trust, checks);
  } catch (error) {
    if (!(error instanceof BundleError)) throw error;
    return { verdict: 'changed', part: error.part, line: records.line, message: error.message };
  } finally {
    await records.close();
  }
}

async function verifyRecords(
  records: RecordReader,
  trust: BundleTrust,
  checks: EntryChecks,
): Promise<ProvenBundle> {
  const claim = await readClaim(records);
  const list = await readOrigins(records, trust.originsKeys);
  const pinned = (trust.verifierKeys ?? []).map(parseVerifierKey);
  const listed = (list?.logs ?? []).map(({ verifierKey }) => parseVerifierKey(verifierKey));
  const keysOf = (origin: string) =>
    (pinned.some(({ name }) => name === origin) ? pinned : listed).filter(({ name }) => name === origin);

  const logs: BundledLog[] = [];
  const has = (origin: string): boolean => logs.some((log) => log.origin === origin);
  do {
    const tree = await readSignedTree(records, keysOf, trust.witnessPolicy, claim.to);
    if (has(tree.origin)) throw new BundleError('origins', `the bundle has ${tree.origin} twice`);
    const section = await new Section(records, claim, tree, checks).verify();
    logs.push({ ...tree, rootHash: tree.rootHash.toBase64(), ...section });
  } while ((await records.peek()) !== 'end');
  await records.end();

  const origins = list && {
    issued: list.issued,
    expires: list.expires,
    missing: logsServing(list, claim.from, claim.to).flatMap(({ origin }) => (has(origin) ? [] : origin)),
  };
  const isWhole =
    (trust.acceptsWithheld === true || !logs.some(withholdsActivity)) &&
    (origins === undefined || (origins.missing.length === 0 && origins.expires >= claim.to));
  return { verdict: isWhole ? 'sound' : 'incomplete', ...claim, logs, origins };
}

/** True if the section may withhold a key use, or withholds evidence or approvals. */
export function withholdsActivity(section: SectionReport): boolean {
  return possibleUses(section) > 0 || section.lacking.evidence > 0 || section.lacking.approval > 0;
}

/** Returns the number of withheld entries that may be key uses. */
export function possibleUses({ withheld, withheldNonUses = 0 }: SectionReport): number {
  return withheld - withheldNonUses;
}

async function readClaim(records: RecordReader): Promise<Claim> {
  const [version] = await records.take('lastmile-audit-bundle');
  if (version !== 'v1') throw new BundleError('file', 'this verifier supports only version 1 bundles');
  const [subject = ''] = await records.take('subject');
  // Reject non-ASCII subjects. A bundle could validly prove that a look-alike name has no entries.
  if (!/^[!-~]{1,2048}$/.test(subject)) throw new BundleError('file', 'the subject must be printable ASCII');
  const [from = '', to = ''] = await records.take('period');
  if (![from, to].every((time) => /^[1-9]/.test(time) && new Date(time).toJSON() === time) || from >= to)
    throw new BundleError(
      'period',
      'the period must be two times like 2026-03-01T12:00:00.000Z, the earlier first',
    );
  return { subject, from, to };
}

async function readOrigins(
  records: RecordReader,
  vkeys: readonly string[] | undefined,
): Promise<OriginList | undefined> {
  const [note] = (await records.peek()) === 'origins' ? await records.take('origins') : [];
  if (vkeys === undefined) return undefined;
  if (note === undefined) throw new BundleError('origins', 'the bundle has no list of origins');
  return checkBundlePart('origins', () => verifyOriginList(decodeText(note), vkeys.map(parseVerifierKey)));
}
