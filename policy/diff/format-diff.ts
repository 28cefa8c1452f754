/** Formats a policy diff as text, for `policy diff`, approval documents and audit entries. */

import { changedValueLines, replacementLine } from './changed-values.ts';
import type { PolicyDiff } from './diff.ts';
import { type AccessChange, foundChanges } from './diff-access.ts';
import type { FieldChange, PartChange } from './diff-parts.ts';
import { endingOverlapLine } from './lasting-overlaps.ts';
import { peopleFirst } from './logged-lines.ts';
import { quorumLines } from './quorum-lines.ts';
import type { Rename } from './renamed-rules.ts';

export const INCOMPLETE =
  'incomplete: the policies are too intricate to compare in full, so assume gains that are not listed here';
export const RAW_SIGNING_OPENS =
  ': raw signing is no longer refused, because no typed signing rule remains, unless the key has made a typed signature';
const MAX_SHORT_LINES = 50;
/** The diff searches these parts for gains, but not for losses. */
const PEOPLE_PARTS: ReadonlySet<string> = new Set(['role', 'tenant', 'group', 'approver']);
const LIFECYCLE_REMOVED = ': its methods run without approval, unless another lifecycle rule covers them';
const LOST_VOTES = 'open approvals lose the votes made with a removed key, and keep the others';

/** Takes a passkey's `publicKey`. The caller supplies it because this module has no cryptography. */
type Fingerprint = (publicKey: string) => string;

export function diffLines(diff: PolicyDiff, fingerprint?: Fingerprint): string[] {
  const { afresh = [], kept = [] } = diff.counts ?? {};
  // An audit entry has room only for the first lines, and must show a fresh start.
  return [...afresh, ...withEndingOverlaps(diff, fingerprint), ...kept];
}

function withEndingOverlaps(diff: PolicyDiff, fingerprint?: Fingerprint): string[] {
  const lines = changeLines(diff, fingerprint);
  const ending = new Set(diff.endingOverlaps?.map(endingOverlapLine));
  if (ending.size === 0) return lines;
  // They come early, because only the start of a long diff is shown.
  const rest = lines.filter((line) => line !== noGainLine(diff.parts));
  const start = diff.isCut ? 1 : 0;
  return [...rest.slice(0, start), ...ending, ...rest.slice(start)];
}

function changeLines(diff: PolicyDiff, fingerprint?: Fingerprint): string[] {
  const { parts, otherGains = [], voids = [], movedKeys = [], unanimous = [] } = diff;
  const access = foundChanges(diff);
  const edits = [...peopleFirst(parts.flatMap((part) => partLines(part, fingerprint))), ...movedKeys];
  const voided = voids.length > 0 ? [voidWarning(voids)] : [];
  const warnings = [...unanimous, ...voided].map((text) => `warning: ${text}`);
  if (!diff.isCut && access.length === 0 && otherGains.length === 0)
    return [...edits, noGainLine(parts), ...warnings];
  const caveat = diff.isCut ? [INCOMPLETE] : [];
  const others = otherGains.map(otherGainLine);
  if (edits.length + access.length <= MAX_SHORT_LINES)
    return [...caveat, ...edits, ...access.map((one) => accessLine(one)), ...others, ...warnings];
  // Audit entries, responses and pages show only the start of a long diff, so its gains come first.
  const gains = mergedLines(access.filter(({ change }) => change === 'gains'));
  const rest = mergedLines(access.filter(({ change }) => change !== 'gains'));
  return [...caveat, ...others, ...gains, ...warnings, ...edits, ...rest];
}

export function otherGainLine(item: string): string {
  return `somebody may gain by the change to ${item}`;
}

function noGainLine(parts: readonly PartChange[]): string {
  if (parts.length === 0) return 'no difference';
  // New governance gives its approvers a vote, and whoever could change the policy alone loses that power.
  const addsGovernance = parts.some(({ part, change }) => part === 'governance' && change === 'added');
  const who = addsGovernance ? 'no workload' : 'nobody';
  const mayLose = parts.some(({ part, change }) => change !== 'added' && PEOPLE_PARTS.has(part));
  return mayLose ? `${who} gains anything` : `${who} gains or loses anything`;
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
export function mergedLines(access: readonly AccessChange[]): string[] {
  const alike = Map.groupBy(access, (one) => accessLine(one, ''));
  return [...alike.values()].flatMap((group) => {
    const operations = group.map(({ operation }) => operation).join(', ');
    return group.slice(0, 1).map((first) => accessLine(first, operations));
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
