/** Formats a policy diff as text, for `policy diff`, approval documents and audit entries. */

import { escapeHidden } from '../names/display-text.ts';
import { changedValueLines, replacementLine } from './changed-values.ts';
import type { PolicyDiff } from './diff.ts';
import { type AccessChange, foundChanges } from './diff-access.ts';
import type { FieldChange, PartChange } from './diff-parts.ts';
import { type Gain, markedLine } from './gain-ranks.ts';
import { endingOverlapLine } from './lasting-overlaps.ts';
import { peopleFirst } from './logged-lines.ts';
import { quorumLines } from './quorum-lines.ts';
import type { Rename } from './renamed-rules.ts';

export const INCOMPLETE =
  'incomplete: the policies are too intricate to compare in full, so assume gains that are not listed here';
export const RAW_SIGNING_OPENS =
  ': raw signing is no longer refused, because no typed signing rule remains, unless the key has made a typed signature';
/** The diff searches these parts for gains, but not for losses. */
const PEOPLE_PARTS: ReadonlySet<string> = new Set(['role', 'tenant', 'group', 'approver']);
const LIFECYCLE_REMOVED = ': its methods run without approval, unless another lifecycle rule covers them';
const LOST_VOTES = 'open approvals lose the votes made with a removed key, and keep the others';

/** Takes a passkey's `publicKey`. The caller supplies it because this module has no cryptography. */
type Fingerprint = (publicKey: string) => string;

/** The lines of a diff, by subject. */
interface Sections {
  readonly caveats: readonly string[];
  /** The counts that start afresh, and the overlaps that end. */
  readonly notices: readonly string[];
  readonly warnings: readonly string[];
  /** The changed items and fields, and who loses what. */
  readonly edit: readonly string[];
}

/** Audit entries, responses and pages show only the start of a long diff, so the most dangerous lines come first. */
export function diffLines(diff: PolicyDiff, fingerprint?: Fingerprint): string[] {
  const { caveats, notices, warnings, edit } = sectionsOf(diff, fingerprint);
  const { gains = [], parts, counts } = diff;
  const { wider = [], worse = [] } = Object.groupBy(gains, ({ rank }) =>
    rank === 'wider access' ? 'wider' : 'worse',
  );
  const saysNobody = isWithoutGain(diff) && foundChanges(diff).length === 0;
  return [
    ...caveats,
    ...worse.map(gainLine),
    ...notices,
    ...wider.map(gainLine),
    ...warnings,
    ...edit,
    ...(saysNobody ? [noGainLine(parts)] : []),
    ...(counts?.kept ?? []),
  ];
}

/** Splits the same lines for approvers, who read `summary` first. Each is escaped, so that no value starts a line. */
export function requestParts(diff: PolicyDiff, fingerprint: Fingerprint): Record<'summary' | 'edit', string> {
  const { caveats, notices, warnings, edit } = sectionsOf(diff, fingerprint);
  const gains = isWithoutGain(diff) ? ['nobody gains anything'] : (diff.gains ?? []).map(markedLine);
  const textOf = (lines: readonly string[]): string => lines.map((line) => escapeHidden(line)).join('\n');
  return {
    summary: textOf([...caveats, ...gains, ...notices, ...warnings]),
    edit: textOf([...edit, ...(diff.counts?.kept ?? [])]),
  };
}

function sectionsOf(diff: PolicyDiff, fingerprint?: Fingerprint): Sections {
  const { parts, voids = [], movedKeys = [], unanimous = [], counts, endingOverlaps = [] } = diff;
  const voided = voids.length > 0 ? [voidWarning(voids)] : [];
  const losses = mergedChanges(foundChanges(diff).filter(({ change }) => change !== 'gains'));
  return {
    caveats: diff.isCut ? [INCOMPLETE] : [],
    notices: [...(counts?.afresh ?? []), ...new Set(endingOverlaps.map(endingOverlapLine))],
    warnings: [...unanimous, ...voided].map((text) => `warning: ${text}`),
    edit: [
      ...peopleFirst(parts.flatMap((part) => partLines(part, fingerprint))),
      ...movedKeys,
      ...losses.map(({ text }) => text),
    ],
  };
}

function isWithoutGain({ isCut, gains = [], otherGains = [], endingOverlaps = [] }: PolicyDiff): boolean {
  return !isCut && gains.length + otherGains.length + endingOverlaps.length === 0;
}

/** A workload's gain has no mark, because every reader of audit entries finds it by its first word. */
function gainLine(gain: Gain): string {
  return gain.item === undefined ? gain.text : markedLine(gain);
}

function noGainLine(parts: readonly PartChange[]): string {
  if (parts.length === 0) return 'no difference';
  const mayLose = parts.some(({ part, change }) => change !== 'added' && PEOPLE_PARTS.has(part));
  return mayLose ? 'nobody gains anything' : 'nobody gains or loses anything';
}

function partLines(changed: PartChange, fingerprint?: Fingerprint): string[] {
  const { change, part, id, fields } = changed;
  const title = `${part}${id === '' ? '' : ` ${id}`} ${change}${consequence(changed)}`;
  if (change === 'removed') return [title];
  return [
    title,
    ...fields.flatMap((field) => fieldLines(changed, field, fingerprint)).map((line) => `  ${line}`),
  ];
}

/** Gives one line to changes that differ only in their operation. */
export function mergedChanges(access: readonly AccessChange[]): { first: AccessChange; text: string }[] {
  const alike = Map.groupBy(access, (one) => accessLine(one, ''));
  return [...alike.values()].flatMap((group) => {
    const operations = group.map(({ operation }) => operation).join(', ');
    return group.slice(0, 1).map((first) => ({ first, text: accessLine(first, operations) }));
  });
}

export function voidWarning(rules: readonly string[]): string {
  return `this change voids any open requests and unused approvals under ${rules.join(', ')}: they need new votes`;
}

function consequence(changed: PartChange): string {
  const { part, change } = changed;
  if (part === 'key') return publicationConsequence(changed) + retirementConsequence(changed);
  if (part === 'lifecycle' && change === 'removed') return LIFECYCLE_REMOVED;
  if (part !== 'governance' || change === 'changed') return '';
  return change === 'added'
    ? ': from then on a changed file alone changes nothing'
    : ': from then on whoever can write the policy file changes the policy, and nobody has to agree';
}

/** Describes a change to `publish`. External verifiers get no notification; their URL just starts or stops working. */
function publicationConsequence({ fields }: PartChange): string {
  const publish = fields.find(({ field }) => field === 'publish');
  const [old, next] = [pathOf(publish?.before), pathOf(publish?.after)];
  if (old === next) return '';
  if (old === undefined) return `: verifiers find its keys below /${next}`;
  const where = next === undefined ? '' : `, and below /${next} instead`;
  return `: verifiers find its keys below /${old} no more${where}`;
}

function retirementConsequence({ fields }: PartChange): string {
  const retire = fields.find(({ field }) => field === 'retire')?.after;
  if (retire === undefined) return '';
  const { destroy } = JSON.parse(retire) as { readonly destroy?: boolean };
  return `; old signing versions, including existing ones, will be ${destroy ? 'destroyed' : 'unpublished'}`;
}

function pathOf(publish: string | undefined): string | undefined {
  return publish === undefined ? undefined : (JSON.parse(publish) as { readonly as?: string }).as;
}

function fieldLines(
  { part, change, id }: PartChange,
  { field, before, after }: FieldChange,
  fingerprint?: Fingerprint,
): string[] {
  // List group members and approver keys one per line, so that reviewers notice an addition.
  if ((part === 'group' && field === 'entries') || (part === 'approver' && field === 'keys')) {
    const [old, next] = [items(before), items(after)];
    const what = part === 'group' ? '' : 'the key ';
    const lost = old.filter((item) => !next.includes(item));
    const gains = (item: string): string[] => {
      const { method, publicKey } = part === 'approver' ? JSON.parse(item) : ({} as Record<string, string>);
      const digest = method === 'webauthn' && fingerprint?.(publicKey);
      return [`gains ${what}${item}`, ...(digest ? [`  fingerprint (SHA-256 of publicKey): ${digest}`] : [])];
    };
    return [
      ...next.filter((item) => !old.includes(item)).flatMap(gains),
      ...lost.map((item) => `loses ${what}${item}`),
      ...(part === 'approver' && lost.length > 0 ? [LOST_VOTES] : []),
    ];
  }
  const old = before === undefined ? undefined : JSON.parse(before);
  const next = after === undefined ? undefined : JSON.parse(after);
  const isQuorum = field === 'quorum' || field === 'governance';
  if (isQuorum) return quorumLines(field, old, next);
  // A new item replaces no default.
  if (change === 'added' && id !== '') return [replacementLine(field, undefined, after)];
  return changedValueLines(field, old, next);
}

function items(list: string | undefined): string[] {
  if (list === undefined) return [];
  return (JSON.parse(list) as unknown[]).map((item) =>
    typeof item === 'string' ? item : JSON.stringify(item),
  );
}

export function accessLine(access: AccessChange, operations: string = access.operation): string {
  const { change, workloads, keys, algorithms, rules, isTypedKey, isConditional, widenedBy } = access;
  const what = `${operations}${keys === '' ? '' : ` with ${keys}`}${algorithms.length === 0 ? '' : ` (${algorithms.join(', ')})`}`;
  const by = rules.length === 0 ? '' : `by ${rules.join(', ')}`;
  const ifExempt = isTypedKey ? ', if the key was created with --raw-signing' : '';
  switch (change) {
    case 'gains':
      if (widenedBy) {
        return `${workloads} gains wider ${what}${approvalNote(access)}, ${by}${ifExempt}: ${causeOfWidening(access, widenedBy)}`;
      }
      return `${workloads} gains ${what}, ${by}${isConditional ? ' and its conditions' : ''}${ifExempt}${causeOfGain(access)}`;
    case 'loses':
      if (isTypedKey) {
        const makes = rules.length === 1 ? 'makes' : 'make';
        return `${workloads} loses ${what}: ${rules.join(', ')} ${makes} that a key for typed signing, which signs bare bytes only where it was made with --raw-signing`;
      }
      return `${workloads} loses ${what}${by === '' ? ': no rule allows it' : `: denied ${by}`}`;
    case 'conditions':
      return `${workloads} keeps ${what}, ${by}, ${isConditional ? 'under other conditions' : 'now without conditions'}`;
    default:
      return change satisfies never;
  }
}

function approvalNote({ isWithoutApproval }: AccessChange): string {
  return isWithoutApproval ? ' without approval' : '';
}

function causeOfWidening({ renames, afterDryRuns }: AccessChange, terms: readonly string[]): string {
  const cause = renames?.map(renameNote).join('; ') ?? `the change to ${terms.join(', ')} may allow more`;
  return afterDryRuns ? `${cause}, but ${dryRunNote(afterDryRuns)}` : cause;
}

function causeOfGain({ opensRawSigning, afterDryRuns }: AccessChange): string {
  if (opensRawSigning) return RAW_SIGNING_OPENS;
  return afterDryRuns ? `: ${dryRunNote(afterDryRuns)}` : '';
}

function renameNote({ from, to, restartsDormancy }: Rename): string {
  const dormancy = restartsDormancy ? ', and its `dormant-after` starts again' : '';
  return `if ${from} is frozen, its new id ${to} is not${dormancy}`;
}

function dryRunNote({ rules, from }: NonNullable<AccessChange['afterDryRuns']>): string {
  const which = rules.length === 1 ? 'the dry run' : 'the first of the dry runs';
  return `only from ${from}, when ${which} ${rules.join(', ')} is enforced`;
}
