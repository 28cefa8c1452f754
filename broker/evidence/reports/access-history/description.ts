/** Describes one change of access: its differences, their dangers, and the same in sentences. */

import { hash } from 'node:crypto';
import { deserialize, serialize } from 'node:v8';
import { LRUCache } from 'lru-cache';
import { byRank, markedGain } from '../../../../policy/diff/gain-ranks.ts';
import { isCaveat, loggedGains } from '../../../../policy/diff/logged-lines.ts';
import { type RankedDifference, rankChange } from '../../../../policy/diff/ranked-change.ts';
import { authorshipOf, overriddenRules } from '../../../audit/entry/policy-author.ts';
import { type Change, describeChange, listOf } from '../log-records.ts';
import {
  caveatRisks,
  DANGER_OF_RANK,
  type Danger,
  type Risk,
  risk,
  riskOf,
  trustRisks,
} from './change-danger.ts';
import { MANIFEST } from './deployments.ts';
import { type Comparison, compareModels } from './differences.ts';
import { loggedAdministrators, loggedPolicyRisks } from './logged-risks.ts';
import type { PastPolicies } from './past-policies.ts';
import { CAUGHT_UP, FIRST_POLICY, isCatchUp, policyLines } from './policy-changes.ts';
import { beneficiariesOf, GainingWorkloads, Names } from './self-grants.ts';
import { type AccessStep, isFreezeEntry } from './steps.ts';

interface Difference extends RankedDifference {
  /** A sentence, which ends with the marks below. */
  readonly text: string;
  readonly danger: Danger;
  /** True if whoever gains by it made, announced or proposed the change, under any of their linked names. */
  readonly isSelfGrant: boolean;
  /** True if whoever gains by it is among the change's approvers. */
  readonly isSelfApproved: boolean;
}

/** What `rankChange` says of a change, with the marks of who gains by their own act. */
interface Marked {
  readonly differences: readonly Difference[];
  readonly risks: readonly Risk[];
}

export interface Description {
  /** For people, most dangerous first. Never empty. */
  readonly sentences: readonly string[];
  /** What turns the access model before the change into the one after it. Null if one of them is not known. */
  readonly differences: readonly Difference[] | null;
  /** As `policy diff` and `config diff` print them, with keys and JSON. An indented line is a field of the item above it. */
  readonly lines: readonly string[];
  /** Most dangerous first. */
  readonly risks: readonly Risk[];
  /** If false, one of the `lines` says what is missing. */
  readonly isComplete: boolean;
}

export interface FoundChange {
  readonly change: Change;
  /** Undefined for a change outside the access model, such as that of a cluster's members. */
  readonly step?: AccessStep | undefined;
}

export const SELF_GRANT = 'a grant to oneself';
const SELF_APPROVED = 'approved by whoever gains by it';
const FROM_LINES = "these are the logged lines: without the policies' texts, no grant to oneself is marked";
const WORKLOAD_LINE = /^spiffe:\S+ /;
const KEEPS_LINE = /^spiffe:\S+ keeps /;

const MAX_KEPT_BYTES = 32 * 1024 * 1024;

/** The console describes the same changes for every page. Serialised, so that each caller gets its own copy. */
const kept = new LRUCache<string, Buffer>({
  maxSize: MAX_KEPT_BYTES,
  sizeCalculation: ({ length }) => length,
});

export async function describeChangeOfAccess(
  found: FoundChange,
  approvedBy: readonly string[],
  policies: PastPolicies,
): Promise<Description> {
  const key = await digestOfInputs(found, approvedBy, policies);
  if (key === undefined) return await describe(found, approvedBy, policies);
  const known = kept.get(key);
  if (known !== undefined) return deserialize(known) as Description;
  const description = await describe(found, approvedBy, policies);
  kept.set(key, serialize(description));
  return description;
}

/**
 * Covers all that `describe` reads for a change of only the policy. It includes both texts, so the broker must have
 * given them to this caller just now. Undefined for any other change, which is cheap to describe.
 */
async function digestOfInputs(
  { change, step }: FoundChange,
  approvedBy: readonly string[],
  policies: PastPolicies,
): Promise<string | undefined> {
  if (step === undefined) return undefined;
  const { before, after, ...entries } = step;
  if (before.policy === undefined || after.policy === undefined) return undefined;
  if (before.policy === after.policy) return undefined;
  if (before.administrators !== after.administrators || before.freezes !== after.freezes) return undefined;
  const old = await policies.bytes(before.policy);
  const next = old && (await policies.bytes(after.policy));
  if (old === undefined || next === undefined) return undefined;
  const texts = [before.policy, after.policy, hash('sha256', old), hash('sha256', next)];
  return hash('sha256', JSON.stringify([change, entries, approvedBy, texts]));
}

async function describe(
  { change, step }: FoundChange,
  approvedBy: readonly string[],
  policies: PastPolicies,
): Promise<Description> {
  if (step === undefined) {
    return { sentences: [describeChange(change)], differences: [], lines: [], risks: [], isComplete: true };
  }
  const isFiles = step.cause.kind === MANIFEST.kind;
  const lines = isFiles ? listOf(change.detail['lines']).map(String) : await policyLines(step, policies);
  const comparison = await compareModels(step, policies);
  const ranked = comparison && (await marked(comparison, { change, step, lines, approvedBy }, policies));
  const { risks, sentences } = (isFiles ? describeFiles : describePolicy)(step, lines, ranked);
  const overrides = overrideRisks(change);
  const all = [...new Set([...textsOf(overrides), ...sentences])];
  return {
    sentences: all.length > 0 ? all : [noDifference(change)],
    differences: ranked?.differences ?? null,
    lines,
    risks: isBeginning(step) ? [] : [...overrides, ...risks].sort(byRank),
    isComplete: !lines.some(isCaveat),
  };
}

function overrideRisks({ detail }: Change): Risk[] {
  const rules = overriddenRules(detail);
  if (rules.length === 0) return [];
  return [risk('weaker control', `an override skipped the votes for ${rules.join(', ')}`)];
}

/** The first policy and the first administrators of a deployment replace nothing, so they raise no concern. */
function isBeginning({ before, after }: AccessStep): boolean {
  if (before.policy === undefined && after.policy !== undefined) return true;
  if (before.policy !== after.policy) return before.policy === '';
  return before.administrators.size === 0 && after.administrators.size > 0;
}

async function marked(
  comparison: Comparison,
  made: { change: Change; step: AccessStep; lines: readonly string[]; approvedBy: readonly string[] },
  policies: PastPolicies,
): Promise<Marked> {
  const { change, step, lines, approvedBy } = made;
  const { written } = comparison;
  const found = loggedGains(lines);
  const { differences, gains } = rankChange(written, found, comparison.differences);
  const workloads = new GainingWorkloads(found);
  const beneficiaries = differences.map((difference) =>
    beneficiariesOf(difference, workloads, written.after),
  );
  const authorIds = authorsOf(change);
  const needsLinks =
    authorIds.length + approvedBy.length > 0 && beneficiaries.some((names) => names.length > 0);
  const directories = needsLinks ? await directoriesOf(step, policies) : [];
  const authors = new Names(authorIds, directories);
  const approvers = new Names(approvedBy, directories);
  const withMarks = differences.map((difference, i): Difference => {
    const isSelfGrant = beneficiaries[i]?.some((name) => authors.has(name)) === true;
    const isSelfApproved = beneficiaries[i]?.some((name) => approvers.has(name)) === true;
    const marks = [...(isSelfGrant ? [SELF_GRANT] : []), ...(isSelfApproved ? [SELF_APPROVED] : [])];
    const text = difference.text + (marks.length > 0 ? ` (${marks.join('; ')})` : '');
    const rank = isBeginning(step) ? 'other' : difference.rank;
    return { ...difference, text, rank, danger: DANGER_OF_RANK[rank], isSelfGrant, isSelfApproved };
  });
  const markedForms = new Map<object, Difference | undefined>(
    differences.map((one, i) => [one, withMarks[i]]),
  );
  const risks = isBeginning(step) ? [] : gains.map((gain) => riskOf(markedForms.get(gain) ?? gain));
  return { differences: withMarks, risks };
}

/** Whoever reloads a file did not necessarily edit it, and a member that catches up knows only the last author. */
function authorsOf(change: Change): string[] {
  if (isCatchUp(change)) return [];
  const { by, editors } = authorshipOf(change.detail);
  const names = isFreezeEntry(change) ? [change.by] : [by, ...editors, change.proposedBy ?? ''];
  return names.filter((name) => name.startsWith('spiffe://'));
}

async function directoriesOf({ before, after }: AccessStep, policies: PastPolicies) {
  const directories = [];
  for (const hash of new Set([before.policy, after.policy])) {
    directories.push(await policies.people(hash ?? ''));
  }
  return directories.filter((people) => people !== undefined);
}

function describePolicy(step: AccessStep, lines: readonly string[], ranked: Marked | undefined) {
  const caveats = lines.filter((line) => isCaveat(line) || line === FIRST_POLICY);
  const notes = lines.filter((line) => line === CAUGHT_UP);
  if (ranked === undefined) {
    const risks = isBeginning(step) ? [] : loggedPolicyRisks(lines);
    const titles = lines
      .filter((line) => !line.startsWith(' '))
      .map((line) => markedGain(line)?.text ?? line);
    return {
      risks,
      sentences: [...caveats, ...textsOf(risks), ...titles, ...(caveats.length > 0 ? [] : [FROM_LINES])],
    };
  }
  const { differences } = ranked;
  const risks = [...ranked.risks, ...caveatRisks(lines)];
  // A summary shows only the first sentence. That a workload keeps its access is a side effect of a difference.
  const keeping = lines.filter((line) => KEEPS_LINE.test(line));
  const ofWorkloads = lines.filter((line) => WORKLOAD_LINE.test(line) && !KEEPS_LINE.test(line));
  return {
    risks,
    sentences: [...caveats, ...textsOf(risks), ...ofWorkloads, ...textsOf(differences), ...keeping, ...notes],
  };
}

function describeFiles(step: AccessStep, lines: readonly string[], ranked: Marked | undefined) {
  const known = new Set(ranked?.differences.map(({ who }) => who));
  const added = loggedAdministrators(lines, '+').filter((who) => !known.has(who));
  const removed = loggedAdministrators(lines, '-').filter((who) => !known.has(who));
  const settings = lines.filter((line) => !line.startsWith('administrators: ')).map(settingSentence);
  if (ranked === undefined) {
    const risks = added.map((who): Risk => {
      return { ...risk('new administrator', `${who} became an administrator`), who, role: 'administrators' };
    });
    const removals = removed.map((who) => `${who} was removed from the administrators of ${step.member}`);
    return {
      risks: [...risks, ...trustRisks(lines)],
      sentences: [...textsOf(risks), ...removals, ...settings],
    };
  }
  const sentences = [
    ...textsOf(ranked.differences),
    ...added.map((who) => `${who}, an administrator of another member, now also administers ${step.member}`),
    ...removed.map(
      (who) => `${who} no longer administers ${step.member}, but is still an administrator of another member`,
    ),
    ...settings,
  ];
  return { risks: [...ranked.risks, ...trustRisks(lines)], sentences };
}

/** Leaves out the values, which are JSON. */
function settingSentence(line: string): string {
  const [, key] = /^(\S+): /.exec(line) ?? [];
  return key === undefined || isCaveat(line) ? line : `the setting ${key} changed`;
}

function textsOf(items: readonly { readonly text: string }[]): string[] {
  return items.map(({ text }) => text);
}

function noDifference(change: Change): string {
  if (change.kind === 'policy') return "the policy's text changed, but not what it allows";
  return describeChange(change);
}
