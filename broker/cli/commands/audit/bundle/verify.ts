/** Implements `lastmile audit verify BUNDLE`, which verifies a bundle offline and reports the limits of the proof. */

import { acceptAdvice } from '../../../../audit/history/gap-advice.ts';
import type { LogStart } from '../../../../audit/query/queries.ts';
import type { BundleReport, BundleTrust, ProvenBundle } from '../../../../audit/tlog/bundle/verify-bundle.ts';
import { lastmile } from '../../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { readChunks } from '../../../input/files.ts';
import { readVerifierKeys } from '../../../input/verifier-key.ts';
import { readTrustOptions, type TrustFlags } from '../../../input/witness-policy.ts';
import { requireComplete } from '../../../investigation/query/gap-output.ts';
import type { Answer } from '../../../runner/answer.ts';
import type { CliContext } from '../../../shared/context.ts';
import { fieldsOnTerminal } from '../../../shared/layout.ts';
import { table } from '../../../shared/output.ts';
import { ApprovedUses } from '../approvals/approved-uses.ts';
import { bundleBytes } from './bundle-file.ts';
import { Activity, checkBundle, gapsOfBundle } from './check.ts';
import { type Statements, statementsOf } from './statements.ts';
import { requireCompleteBundle, type WithheldFlags } from './withheld.ts';

interface BundleFlags extends TrustFlags, WithheldFlags {
  readonly originsKey: readonly string[];
  readonly approvals?: boolean;
}

export async function readBundleTrust(context: CliContext, flags: BundleFlags): Promise<BundleTrust> {
  return {
    ...(await readTrustOptions(context, flags)),
    originsKeys: await readVerifierKeys(context, flags.originsKey),
    acceptsWithheld: flags.acceptWithheld,
  };
}

export const hasKeys = (trust: BundleTrust): boolean =>
  (trust.verifierKeys ?? trust.originsKeys) !== undefined;

export async function verifyTrustedBundle(
  context: CliContext,
  file: string,
  flags: BundleFlags,
): Promise<Answer> {
  const trust = await readBundleTrust(context, flags);
  if (!hasKeys(trust))
    throw new CliError(EXIT.usage, 'a bundle can only be verified with a key from a trusted source', {
      advice: `give --verifier-key, which ${lastmile`audit verifier-key`} shows, or --origins-key`,
    });
  return await verifyBundleFile(context, file, flags, trust);
}

/**
 * Uses `namedKeys`, which the brokers reported, only if `trust` has no keys. `starts` is keyed by origin.
 * The verdict is exit code 4 if the bundle is invalid, or 5 if it is incomplete.
 */
export async function verifyBundleFile(
  context: CliContext,
  file: string,
  flags: BundleFlags,
  trust: BundleTrust,
  namedKeys: readonly string[] = [],
  starts?: ReadonlyMap<string, LogStart>,
): Promise<Answer & { readonly isEmpty?: boolean }> {
  const isKeyFromBroker = !hasKeys(trust);
  const activity = new Activity();
  const approved = new ApprovedUses(flags.approvals === true);
  const effectiveTrust = isKeyFromBroker ? { ...trust, verifierKeys: namedKeys } : trust;
  const proven = await checkBundle(
    bundleBytes(readChunks(context, file), file),
    effectiveTrust,
    (entry, approval) => {
      activity.add(entry);
      if (approval !== undefined) approved.add(entry, approval);
    },
  );
  if (proven.verdict === 'changed') return invalidBundle(proven);
  const gaps = gapsOfBundle(proven, starts);
  const report: ProvenBundle = gaps.length === 0 ? proven : { ...proven, verdict: 'incomplete' };
  const statements = statementsOf(report, isKeyFromBroker, gaps, flags.acceptWithheld === true);
  return {
    isEmpty: report.logs.every(({ inPeriod }) => inPeriod === 0),
    json: {
      ...report,
      isKeyFromBroker,
      ...statements,
      activity: activity.rows,
      approvals: approved.groups,
      approvedUsesOmitted: approved.omitted,
    },
    text: () => reportText(report, statements) + activityText(activity) + approved.text(),
    omissions: [
      { what: 'uses of other approvals', count: approved.omitted },
      { what: 'operations, keys and rules of the entries in the * rows', count: activity.merged },
    ],
    verdict() {
      requireComplete(gaps, acceptAdvice);
      requireCompleteBundle(proven, flags);
    },
  };
}

export function invalidBundle(report: Exclude<BundleReport, ProvenBundle>): Answer {
  return {
    json: report,
    text: () =>
      fieldsOnTerminal([
        ['result', 'INVALID'],
        ['part', `${report.part}, at line ${report.line}`],
        ['problem', report.message],
      ]),
    verdict() {
      throw new CliError(EXIT.unverified, 'bundle verification failed: do not rely on its contents', {
        advice: 'check the keys and witnesses that you gave; if they are correct, call the security team',
      });
    },
  };
}

function reportText(
  { subject, from, to, logs, verdict }: ProvenBundle,
  { proves, lacks, notes, doesNotProve }: Statements,
): string {
  return fieldsOnTerminal([
    ['subject', subject],
    ['period', `${from} to ${to}`],
    ['entries', logs.reduce((sum, { inPeriod }) => sum + inPeriod, 0)],
    [
      'checkpoint',
      logs.map(({ origin, treeSize, rootHash }) => `${origin}, size ${treeSize}, root ${rootHash}`),
    ],
    ['result', verdict === 'sound' ? 'valid' : 'INCOMPLETE'],
    ['proves', proves],
    ['lacks', lacks],
    ['notes', notes],
    ['does not prove', doesNotProve],
  ]);
}

function activityText({ rows }: Activity): string {
  const cells = rows.map(({ count, outcome, operation, key, rule }) => [
    count,
    outcome,
    operation,
    key,
    rule,
  ]);
  return rows.length === 0 ? '' : `\n${table(['COUNT', 'OUTCOME', 'OPERATION', 'KEY', 'RULE'], cells)}`;
}
