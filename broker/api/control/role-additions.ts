/** Tells a caller whose role lacks a reading method which lines of the policy would allow it. */

import type { MethodDecision, OwnRole } from '../../../policy/decision.ts';
import { AUDITOR_METHODS, AUDITOR_READS } from '../../../policy/schema/standard-roles.ts';
import { roleMethodMatches } from '../../../policy/schema/vocabulary.ts';
import { CONTROL_TRAITS } from '../../base/methods.ts';

/** The IDs under which `client add` and `client sso` create the roles that have every reading method. */
const STANDARD_ROLE = /^(?:sso\.)?(?:auditor|operator)s?$/;

/**
 * Returns the metadata of a denial. It is empty for a method that may change something, and if the addition would
 * reach beyond a scope or a tenant.
 */
export function roleAdditions({ roles = [] }: MethodDecision, method: string): Record<string, string> {
  if (!allows(AUDITOR_METHODS, method)) return {};
  if (roles.some(({ tenant }) => tenant !== undefined)) return {};
  const scoped = roles.find(({ scope }) => scope !== undefined);
  if (scoped !== undefined) return appliesScope(method) ? metadataOf(scoped, [method]) : {};
  const standard = roles.find(({ id }) => STANDARD_ROLE.test(id));
  if (standard !== undefined) {
    const missing = AUDITOR_READS.filter((one) => !allows(standard.methods, one));
    return metadataOf(standard, [...new Set([method, ...missing])]);
  }
  const [role] = roles;
  return role === undefined ? {} : metadataOf(role, [method]);
}

function allows(patterns: readonly string[], method: string): boolean {
  return patterns.some((pattern) => roleMethodMatches(pattern, method));
}

function appliesScope(method: string): boolean {
  return method.startsWith('Audit.') && CONTROL_TRAITS.get(method)?.tenant === 'open';
}

function metadataOf({ id }: OwnRole, methods: readonly string[]): Record<string, string> {
  return { role: id, add_methods: methods.join(',') };
}
