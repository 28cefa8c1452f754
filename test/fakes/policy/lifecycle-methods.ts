import { INHERITS_FROM } from '../../../policy/load/lifecycle-guards.ts';
import { LIFECYCLE_METHODS } from '../../../policy/schema/quorum-schema.ts';

/** The fields of a `lifecycle` rule that guards these methods, and leaves the others open on purpose. */
export function guardingOnly(...methods: string[]): Record<'methods' | 'except-methods', readonly string[]> {
  const isGuarded = (method: string): boolean =>
    methods.includes(method) || (INHERITS_FROM[method] ?? []).some(isGuarded);
  return { methods, 'except-methods': LIFECYCLE_METHODS.filter((method) => !isGuarded(method)) };
}

/** The same as members of a YAML flow mapping, or joined by `separator`. */
export function guardingOnlyYaml(methods: readonly string[], separator = ', '): string {
  return Object.entries(guardingOnly(...methods))
    .map(([field, list]) => `${field}: [${list.join(', ')}]`)
    .join(separator);
}
