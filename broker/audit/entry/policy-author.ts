/** Defines how the audit log names the author of a policy or a configuration, and words it alike for every list and report. */

/** A caller announces, or withdraws, an edit of the policy file. */
export const EDIT_ENTRY = { kind: 'method', operation: 'policy.edit', decision: 'allow' } as const;

/** The same for lastmile.yaml. */
export const CONFIG_EDIT_ENTRY = { ...EDIT_ENTRY, operation: 'config.edit' } as const;

/** The members of an activation's `detail` that say who made it. */
export interface Authorship {
  /** The one caller who activated the policy by hash, or who announced all of its edits. Otherwise empty. */
  readonly by: string;
  /** The callers who announced its edits, unless `by` says it all. */
  readonly editors: readonly string[];
  /** `partial` if it also has other edits, `contested` if several callers announced the same edit, or empty. */
  readonly attribution: string;
}

export function authorshipOf({ by, editors, attribution }: Readonly<Record<string, unknown>>): Authorship {
  return {
    by: typeof by === 'string' ? by : '',
    editors: Array.isArray(editors) ? editors.map(String) : [],
    attribution: typeof attribution === 'string' ? attribution : '',
  };
}

export function authorText({ by, editors, attribution }: Authorship): string {
  if (by === 'lastmile') return 'the broker, automatically';
  if (by !== '') return by;
  if (editors.length === 0) return 'an unknown author of the policy file';
  if (attribution === 'contested') return `${editors.join(' or ')} (the same edit was announced twice)`;
  if (attribution === 'partial') return `${editors.join(', ')} and an unknown author`;
  return editors.join(' and ');
}

/** True if the author that this `detail` names is only a claim, because the broker cannot see who wrote the file. */
export function isAnnounced(detail: Readonly<Record<string, unknown>>): boolean {
  const { by, editors } = authorshipOf(detail);
  return Array.isArray(detail['edits']) && (by !== '' || editors.length > 0);
}

/** Returns the rules whose votes access to a broker's host replaced, in the activation with this `detail`. */
export function overriddenRules({ override, weakened }: Readonly<Record<string, unknown>>): string[] {
  return override === true && Array.isArray(weakened) ? weakened.map(String) : [];
}

/** Returns a clause to append to the author, or '' if no quorum was overridden. */
export function overrideText(rules: readonly string[]): string {
  if (rules.length === 0) return '';
  return `, with an override on the broker's host in place of the votes for ${rules.join(', ')}`;
}

/**
 * Words the author of the activation with this `detail`.
 * @param name replaces the author's plain name, for example with a link
 */
export function activationAuthor<Name = string>(
  detail: Readonly<Record<string, unknown>>,
  name?: Name,
): (Name | string)[] {
  return [
    isAnnounced(detail) ? 'announced by ' : '',
    name ?? authorText(authorshipOf(detail)),
    overrideText(overriddenRules(detail)),
  ];
}
