/** Finds the terms by which one rule may allow more than another. A change counts unless it is known to restrict. */

import type { LoadedRule } from '../load/load-rule.ts';
import type { PolicyDocument, PolicyText } from '../load/policy-text.ts';
import type { Operation } from '../operations.ts';
import type { Branch, Quorum } from '../quorum.ts';
import { matchesPattern } from '../rule/pattern.ts';
import type { WrittenPolicy } from '../schema/schema.ts';
import { isProfileFor } from '../tenant.ts';
import type { WrittenRule } from '../terms/entry.ts';
import { STATE_FIELDS } from '../terms/rule-terms.ts';
import { widenings } from './direction.ts';
import { RULE, type RuleTerms } from './directions.ts';
import { resolvedLimits } from './resolved-limits.ts';

const DECRYPTING: readonly Operation[] = ['decrypt', 'decrypt-raw', 're-encrypt'];

/** Returns the dotted paths of the terms that may allow more in `next`. Both come from `resolvedTerms`. */
export function widerTerms(old: RuleTerms, next: RuleTerms): string[] {
  return widenings(RULE, old, next);
}

/** Returns the document with the types of its schema. The policy must be valid. */
export function writtenPolicy({ document }: PolicyText): WrittenPolicy {
  return document as WrittenPolicy;
}

/** Completes a rule's written terms with the profiles, approvers, calendars and key settings that apply to one use. */
export function resolvedTerms(
  text: PolicyText,
  { id, dynamic }: LoadedRule,
  source: PolicyDocument,
  { operation, key }: { readonly operation: Operation; readonly key: readonly string[] | undefined },
): RuleTerms {
  const { loaded } = text;
  const { certificateProfiles = [] } = writtenPolicy(text);
  const written = source as Partial<WrittenRule>;
  const settings = key && loaded.keys.find(({ keys }) => keys.some((one) => matchesPattern(one, key)));
  const guessLimit = DECRYPTING.includes(operation) ? settings?.guessLimit : undefined;
  const profiles = (operation === 'sign-certificate' ? loaded.certificateProfiles : [])
    .filter((one) => isProfileFor(one, key?.join('/') ?? ''))
    .map((one) => one.id)
    .filter((one) => dynamic?.typed.certificate?.profiles.includes(one) ?? true);
  const usedProfiles = selectById(certificateProfiles, profiles);
  return {
    ...written,
    when: conditionOf(written),
    certificate: { ...written.certificate, profiles: undefined },
    profiles: usedProfiles,
    readByCondition: settingsReadBy(written.when, usedProfiles),
    quorum: resolvedQuorum(text, written.quorum, dynamic?.quorum),
    windows: written.windows && dynamic?.schedule.windows,
    limits: resolvedLimits(text, written),
    counters: dependsOnId(written, operation) ? id : undefined,
    anyDigest: operation === 'sign' || operation === 'verify' ? settings?.anyDigest : undefined,
    maxDecryptions: guessLimit?.max,
    decryptionEpoch: guessLimit?.epoch,
    residency: settings?.residency,
  };
}

/** Replaces each list of groups with its members. */
export function resolvedQuorum(
  text: PolicyText,
  written: WrittenRule['quorum'],
  quorum: Quorum | undefined,
): RuleTerms['quorum'] {
  if (written === undefined || quorum === undefined) return undefined;
  const membersOf = (groups: readonly string[]) =>
    groups.flatMap((group) => text.loaded.groups.get(group) ?? []);
  const partsOf = (branch: Branch) =>
    branch.map(({ approvals, groups }) => ({ approvals, of: membersOf(groups) }));
  return {
    ...written,
    approvals: quorum.approvals,
    emergency: quorum.emergency,
    of: selectById(writtenPolicy(text).approvers ?? [], membersOf(quorum.groups)),
    all: quorum.all && partsOf(quorum.all),
    any: quorum.any?.map((branch) => ({ all: partsOf(branch) })),
  };
}

/** True if the same terms under another id may allow more. A named limit keeps its count, whichever rule lists it. */
function dependsOnId(written: Partial<WrittenRule>, operation: Operation): boolean {
  // A migration is denied if two different rules have limits for its halves, so there the id always matters.
  const isShared = !DECRYPTING.includes(operation) && written.limits?.every((one) => typeof one === 'string');
  return Object.keys(written).some((field) => STATE_FIELDS.has(field) && !(field === 'limits' && isShared));
}

/**
 * A condition sees the claims of the rule's statements, so a further statement can make the same text true. Their
 * issuers therefore join the condition as one more operand, which only the same list implies.
 */
function conditionOf({ when, statements = [] }: Partial<WrittenRule>): string | undefined {
  if (!when?.includes('claims')) return when;
  return `(${when}\n) && statements(${JSON.stringify(statements.map(({ issuer }) => issuer).sort())})`;
}

/** Returns, for each profile, those of its settings that the condition may read from `request.x509`. */
function settingsReadBy(
  when: string | undefined,
  profiles: RuleTerms['profiles'] = {},
): Record<string, string> {
  const read = Object.values(profiles).map(({ id, keyUsage, extKeyUsage, ca, validity }) => {
    const facts = { keyUsage, extKeyUsage, pathLength: ca?.pathLength, notBefore: validity.backdate };
    return [id, JSON.stringify(Object.entries(facts).filter(([name]) => when?.includes(name)))];
  });
  return Object.fromEntries(read);
}

function selectById<T extends { id: string }>(all: readonly T[], ids: readonly string[]): Record<string, T> {
  const wanted = new Set(ids);
  return Object.fromEntries(all.filter(({ id }) => wanted.has(id)).map((one) => [one.id, one]));
}
