/** Defines and formats the errors and warnings for policy and configuration files. */

import { editDistance } from '../../broker/base/edit-distance.ts';
import { HIDDEN } from '../names/display-text.ts';

export interface SourceIssue {
  readonly file?: string | undefined;
  /** One-based. */
  readonly line: number;
  /** One-based, in UTF-16 code units as in editors. */
  readonly column: number;
  /** A path such as `rules[2].keys[0]`. Empty for the whole file. */
  readonly path: string;
  readonly message: string;
  readonly expected?: string | undefined;
  /** The known name that was probably meant. */
  readonly nearest?: string | undefined;
}

/** Returns `policy.yaml:12:5: message (expected …; did you mean …?)`. */
export function formatSourceIssue(issue: SourceIssue): string {
  return `${issue.file ?? '<input>'}:${issue.line}:${issue.column}: ${messageWithHints(issue)}`;
}

export function messageWithHints(issue: SourceIssue): string {
  const hints = [
    ...(issue.expected === undefined ? [] : [`expected ${issue.expected}`]),
    ...(issue.nearest === undefined ? [] : [`did you mean \`${issue.nearest}\`?`]),
  ];
  const hint = hints.length === 0 ? '' : ` (${hints.join('; ')})`;
  return `${issue.message}${hint}`;
}

const QUOTED_LENGTH = 64;

/** Quotes user input for a message, truncated and safe for a terminal. */
export function quoteSource(text: string): string {
  const shown = text.length > QUOTED_LENGTH ? `${text.slice(0, QUOTED_LENGTH)}…` : text;
  return `\`${shown.replace(HIDDEN, '?').replaceAll('`', '?')}\``;
}

const COMPARED_LENGTH = 64;

/** Returns the known name closest to `written`, if the difference is small enough to be a typo. */
export function nearestName(written: string, known: readonly string[]): string | undefined {
  if (written.length > COMPARED_LENGTH) return undefined;
  const plain = normalizeName(written);
  let best: string | undefined;
  let bestDistance = Math.max(1, Math.floor(plain.length / 3)) + 1;
  for (const name of known) {
    const distance = editDistance(plain, normalizeName(name));
    if (distance < bestDistance) {
      best = name;
      bestDistance = distance;
    }
  }
  return best;
}

// Treats `trustDomain`, `trust-domain` and `trust_domain` as equal.
function normalizeName(name: string): string {
  return name.toLowerCase().replace(/[-_]/g, '');
}

export class PolicyError extends Error {
  override readonly name = 'PolicyError';
  readonly issues: readonly SourceIssue[];
  constructor(issues: readonly SourceIssue[]) {
    super(issues.map(formatSourceIssue).join('\n'));
    this.issues = issues;
  }
}
