/** Policies whose rules `r0`, `r1` and so on match the same requests, unless a test's terms keep them apart. */

import { file, GROUPS, load, PEOPLE, RULE } from '../approvals/quorum-policy.ts';

export const LIMIT = { max: 5, per: '1h', by: 'key' } as const;

/** Defines each limit that the rules list by name, and no other: the loader refuses a limit that no rule lists. */
export function namedLimitsOf(rules: readonly { limits?: readonly unknown[] }[], definition: object): object {
  const names = rules.flatMap(({ limits = [] }) => limits).filter((limit) => typeof limit === 'string');
  return Object.fromEntries(names.map((name) => [name, definition]));
}

export const policyWith = (terms: readonly object[]): Uint8Array =>
  file({
    approvers: PEOPLE,
    groups: { ...GROUPS, security: ['anna', 'ben'], engineering: ['ben', 'cleo'] },
    limits: namedLimitsOf(terms, LIMIT),
    rules: terms.map((more, i) => ({ ...RULE, id: `r${i}`, operations: ['sign-jwt'], ...more })),
  });

/** Returns the errors about overlaps. @throws Error if the policy has another error */
export function overlapErrors(terms: readonly object[]): string[] {
  const messages = load(policyWith(terms)).issues.map(({ message }) => message);
  const unrelated = messages.find((message) => !message.includes('requests of the rule'));
  if (unrelated !== undefined) throw new Error(unrelated);
  return messages;
}
