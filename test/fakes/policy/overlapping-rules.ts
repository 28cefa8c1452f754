/** Policies whose rules `r0`, `r1` and so on match the same requests, unless a test's terms keep them apart. */

import { file, GROUPS, load, PEOPLE, RULE } from '../approvals/quorum-policy.ts';

export const LIMIT = { max: 5, per: '1h', by: 'key' } as const;

export const policyWith = (terms: readonly object[]): Uint8Array =>
  file({
    approvers: PEOPLE,
    groups: { ...GROUPS, security: ['anna', 'ben'], engineering: ['ben', 'cleo'] },
    limits: { shared: LIMIT, other: LIMIT },
    rules: terms.map((more, i) => ({ ...RULE, id: `r${i}`, operations: ['sign-jwt'], ...more })),
  });

/** Returns the errors about overlaps. @throws Error if the policy has another error */
export function overlapErrors(terms: readonly object[]): string[] {
  const messages = load(policyWith(terms)).issues.map(({ message }) => message);
  const unrelated = messages.find((message) => !message.includes('requests of the rule'));
  if (unrelated !== undefined) throw new Error(unrelated);
  return messages;
}
