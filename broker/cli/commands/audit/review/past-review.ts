/** Implements `lastmile audit access-review --at`, which runs a review on the access of a past time. */

import { hash as digest } from 'node:crypto';
import {
  type AccessFact,
  administratorFacts,
  freezeFacts,
  policyFacts,
} from '../../../../../policy/diff/access-facts.ts';
import { loadPolicy, MAX_POLICY_BYTES } from '../../../../../policy/load/load.ts';
import type { Freeze } from '../../../../../policy/review/frozen.ts';
import type { Gap } from '../../../../audit/history/verdict.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { formatTime } from '../../../../evidence/document/format.ts';
import type { Access } from '../../../../evidence/query/active-policy.ts';
import type { OpenHistory } from '../../../../evidence/query/open-log.ts';
import { type Unknown, unknown } from '../../../../evidence/reports/access-history/evidence.ts';
import { accessAt, type PastAccess } from '../../../../evidence/reports/access-history/past-access.ts';
import { writtenPolicyOf } from '../../../../evidence/reports/access-history/past-policies.ts';
import { storedPolicy } from '../../../../evidence/reports/stored-policy.ts';
import { readFileBytes } from '../../../input/files.ts';
import { incompleteSummary } from '../../../investigation/query/gap-output.ts';
import type { CliContext } from '../../../shared/context.ts';
import { list, paragraph } from '../../../shared/layout.ts';

interface Asked {
  readonly at: string;
  readonly key?: string | undefined;
  readonly since?: string | undefined;
  /** Supplies the text of that time's policy. */
  readonly policy?: string | undefined;
}

/** What a review reads in place of a broker's present access. */
export interface PastInputs extends Access, Pick<PastAccess, 'restoredAt'> {}

export interface PastReview {
  readonly at: string;
  /** The parts that `gaps` names. */
  readonly unknown: readonly Unknown['part'][];
  readonly gaps: readonly Gap[];
  /** What is known of the model. The `differences` of `audit report` turn one time's facts into another's. */
  readonly facts: readonly AccessFact[];
}

/** Stands in for a review if the policy is not known, so that no answer says that nobody had access. */
export interface WithoutPolicy extends PastReview {
  /** Its hash, if the log has it. */
  readonly policy: string | null;
  readonly hasPolicy: false;
  readonly administrators: readonly string[];
  readonly frozen: readonly Freeze[];
}

export async function reviewAt<Review extends object>(
  context: CliContext,
  asked: Asked,
  opened: OpenHistory,
  review: (access: PastInputs) => Promise<Review>,
): Promise<WithoutPolicy | (Review & PastReview)> {
  const { at } = asked;
  const present = await opened.client?.audit('GetAccess', {});
  requirePast(asked, present?.now);
  const past = await accessAt(opened.history, at, present, asked.key);
  const { administrators, frozen } = past;
  const facts = [...administratorFacts(administrators), ...freezeFacts(frozen)];
  const text = await policyText(context, asked, opened, past);
  const written = text && isLoadable(text, past) ? writtenPolicyOf(text) : undefined;
  if (text === undefined || written === undefined) {
    const gaps = [...missingText(past, text), ...past.unknowns];
    const known = { policy: past.policy ?? null, administrators, frozen };
    return { at, unknown: partsOf(gaps), gaps, ...known, hasPolicy: false, facts };
  }
  const found = await review({
    policy: Buffer.from(text),
    administrators: [...administrators],
    abilities: past.abilities.map((ability) => ({
      ...ability,
      algorithms: [...ability.algorithms],
      held: false,
    })),
    frozen: [...frozen],
    granted: [],
    risks: [],
    // Which overlaps lasted then is not known, so the upper bound is that all did.
    lastingOverlaps: (written.rules ?? []).map(({ id }) => id),
    settings: {},
    now: at,
    restoredAt: past.restoredAt,
  });
  const gaps = [...past.unknowns, ...('gaps' in found ? (found.gaps as Gap[]) : [])];
  return { at, unknown: partsOf(gaps), ...found, gaps, facts: [...facts, ...policyFacts(written)] };
}

/** Opens the text of a review. */
export function pastHeading({ at }: PastReview): string {
  return paragraph('', `Access as it was at ${formatTime(at, 'second')}.`);
}

export function pastCaveats({ gaps }: PastReview): string {
  return incompleteSummary(gaps, 0);
}

export function withoutPolicyText(report: WithoutPolicy): string {
  const lists = Object.entries({
    'Administrators:': report.administrators,
    'Frozen:': report.frozen.map(({ kind, subject }) => `${kind} ${subject}`),
  }).filter(([, items]) => items.length > 0);
  const conclusion = paragraph('Conclusion: ', 'Without the policy, it is not known who had access.');
  return [conclusion, ...lists.map(([title, items]) => list(title, items))].join('\n');
}

/** Either clock may be ahead of the other. */
function requirePast({ at, since }: Asked, brokerTime = ''): void {
  if (at > new Date().toISOString() && at > brokerTime) {
    throw new CliError(EXIT.usage, `--at ${at} is in the future`, {
      advice: 'omit --at to review the present access',
    });
  }
  if (since !== undefined && since >= at) {
    throw new CliError(EXIT.usage, `--since ${since} is not before --at ${at}`);
  }
}

async function policyText(
  context: CliContext,
  { at, policy: file }: Asked,
  { brokers }: OpenHistory,
  { policy }: PastAccess,
): Promise<Uint8Array | undefined> {
  if (policy === undefined) return undefined;
  if (file === undefined) return await storedPolicy(brokers, policy);
  const bytes = await readFileBytes(context, file, MAX_POLICY_BYTES);
  if (`sha256:${digest('sha256', bytes)}` === policy) return bytes;
  throw new CliError(EXIT.usage, `${file} is not the policy that was active at ${at}, which is ${policy}`, {
    advice: 'with --at, --policy supplies a text that no broker has stored: give the file with that hash',
  });
}

function isLoadable(text: Uint8Array, { administrators }: PastAccess): boolean {
  return loadPolicy(text, { administrators, isInForce: true }).issues.length === 0;
}

function missingText({ policy }: PastAccess, text: Uint8Array | undefined): Unknown[] {
  if (policy === undefined) return [];
  if (text !== undefined) {
    return [unknown('policy', `this release cannot load ${policy}, the policy of that time`)];
  }
  const message = `no broker that was asked has the text of ${policy}, the policy of that time: give it with --policy FILE, from a backup or version control`;
  return [unknown('policy', message)];
}

function partsOf(gaps: readonly (Gap | Unknown)[]): Unknown['part'][] {
  return [...new Set(gaps.flatMap((gap) => ('part' in gap ? gap.part : [])))];
}
