/** Rules that an older release accepted, and that this one finds fault with. */

import { fileURLToPath } from 'node:url';

/** A program that accepts a policy with findings. */
export const LENIENT = fileURLToPath(new URL('../releases/lenient-lastmile.ts', import.meta.url));

/** Part of the edit that the finding of `flawedRule` prints. */
export const EDIT = 'profiles';

export function soundRule(id: string, prefix = 'app'): object {
  const workloads = [`spiffe://example.org/ns/${prefix}/sa/${id}`];
  return { id, workloads, keys: [`${prefix}/${id}`], operations: ['sign'] };
}

/** It names no certificate profile. */
export function flawedRule(id: string, prefix = 'app'): object {
  return { ...soundRule(id, prefix), operations: ['sign-certificate'] };
}

/** Puts the rule first, so that every other rule moves. The policy's `rules` must be a block list. */
export function withRule(policy: string, rule: object): string {
  const [heading, indent] = /^rules:.*\n(?: *(?:#.*)?\n)*(?=( *)- )/m.exec(policy) ?? [];
  if (heading === undefined) throw new Error('the policy has no list of rules');
  return policy.replace(heading, `${heading}${indent}- ${JSON.stringify(rule)}\n`);
}
