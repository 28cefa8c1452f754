/** Reads an earlier posture report, and compares rows with it by check and subject. */

import { z } from 'zod';
import { escapeHidden } from '../../../../policy/names/display-text.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { withJsonMistake } from '../../../base/pasted.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { CHECKS, isJudged, type PostureRow } from './checks.ts';
import { isEarlierOrigin, type Lineage, NO_LINEAGE } from './lineage.ts';
import { checksumOf, SNAPSHOT } from './snapshot.ts';

const SCHEMA = z.object({
  origins: z.array(z.string()).min(1),
  checks: z.array(z.string()).min(1),
  rows: z.array(
    z.object({
      check: z.string(),
      subject: z.string(),
      result: z.enum(['pass', 'fail', 'unknown']),
      detail: z.string(),
    }),
  ),
  /** Absent in a baseline that holds only the results of its checks. */
  snapshot: SNAPSHOT.optional(),
});
export type Baseline = z.infer<typeof SCHEMA>;

/** Accepts one from before a restore or a change of members. @throws CliError for a damaged file or another deployment's report */
export function parseBaseline(
  text: string,
  file: string,
  origins: readonly string[],
  lineage: Lineage = NO_LINEAGE,
): Baseline {
  const refusal = (why: string): CliError =>
    new CliError(EXIT.usage, escapeHidden(`${file} ${why}`), {
      advice: `${lastmile`audit posture --out posture.json`} writes a baseline`,
    });
  let document: unknown;
  try {
    document = JSON.parse(text);
  } catch {
    throw refusal(withJsonMistake('is not a posture report in JSON', text));
  }
  const parsed = SCHEMA.safeParse(document);
  if (!parsed.success) {
    const path = parsed.error.issues[0]?.path.join('.');
    throw refusal(`is not a posture report in JSON${path ? `: \`${path}\` is missing or invalid` : ''}`);
  }
  const baseline = parsed.data;
  const { snapshot, checks } = baseline;
  if (snapshot === undefined && checks.includes('policy-drift'))
    throw refusal('is damaged: `snapshot` is missing');
  if (snapshot !== undefined && snapshot.checksum !== checksumOf(snapshot))
    throw refusal('is damaged: `snapshot` does not match its checksum');
  if (!baseline.origins.some((origin) => origins.includes(origin) || isEarlierOrigin(origin, lineage))) {
    throw refusal(`is the baseline of ${baseline.origins.join(', ')}, not of ${origins.join(', ')}`);
  }
  return baseline;
}

const idOf = ({ check, subject }: PostureRow): string => `${check} ${subject}`;
const failures = (rows: readonly PostureRow[]) =>
  rows.filter((row) => isJudged(row) && row.result === 'fail');

/** Each row of these checks is an event of its own, so accepting one accepts no other. */
const EVENT_CHECKS = ['open-finding', 'accepted-gap'];

/**
 * Only a failure in the baseline accepts a risk; `unknown` does not. It accepts the risk for its own subject and for
 * new ones. A check that the baseline lacks is no regression.
 */
export function compare(rows: readonly PostureRow[], baseline: Baseline, origins: readonly string[]) {
  const earlier = new Map(baseline.rows.map((row) => [idOf(row), row.result]));
  const acceptedKinds = new Set(failures(baseline.rows).map(({ check }) => check));
  const results = new Map(rows.map((row) => [idOf(row), row.result]));
  const incomplete = new Set(rows.filter(({ result }) => result === 'unknown').map(({ check }) => check));
  const {
    newFailures = [],
    knownFailures = [],
    similarFailures = [],
    newChecks = [],
  } = Object.groupBy(failures(rows), (row) => {
    if (earlier.get(idOf(row)) === 'fail') return 'knownFailures';
    if (EVENT_CHECKS.includes(row.check)) return 'newFailures';
    if (!baseline.checks.includes(row.check)) return 'newChecks';
    if (earlier.has(idOf(row))) return 'newFailures';
    return acceptedKinds.has(row.check) ? 'similarFailures' : 'newFailures';
  });
  const unread = baseline.origins.filter((origin) => !origins.includes(origin));
  const fixed = failures(baseline.rows).filter((row) => {
    if (results.has(idOf(row))) return results.get(idOf(row)) === 'pass';
    // A subject that has gone counts as fixed only if its check ran and saw everything.
    if (!Object.hasOwn(CHECKS, row.check) || incomplete.has(row.check)) return false;
    return !unread.some((origin) => row.subject === origin || row.subject.endsWith(` at ${origin}`));
  });
  return { newFailures, fixed, knownFailures, similarFailures, newChecks };
}
