/** Shortens a list of control methods without hiding a power. */

import { AUDITOR_READS } from '../schema/standard-roles.ts';
import { roleMethodMatches } from '../schema/vocabulary.ts';

export const DESTROYING_METHOD = 'Admin.DestroyKeyVersion';

/** @param methods those of a role, which may have wildcards */
export function canDestroy(methods: readonly string[]): boolean {
  return methods.some((method) => roleMethodMatches(method, DESTROYING_METHOD));
}

/** True unless the method only reads the broker's state or its audit log. Any other name counts as a power. */
function isPower(method: string): boolean {
  return !method.startsWith('Audit.') && !AUDITOR_READS.some((read) => read === method);
}

/** Names every power, and then as many reads as fit in `most`, as in `Admin.DestroyKeyVersion, Audit.Query and 2 more reads`. */
export function methodNames(methods: readonly string[], most: number): string {
  const { powers = [], reads = [] } = Object.groupBy(new Set(methods), (method) =>
    isPower(method) ? 'powers' : 'reads',
  );
  const shown = [...powers, ...reads].slice(0, Math.max(most, powers.length));
  const rest = powers.length + reads.length - shown.length;
  if (rest === 0) return shown.join(', ');
  return `${shown.join(', ')} and ${rest} more ${rest === 1 ? 'read' : 'reads'}`;
}
