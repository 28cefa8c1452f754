/** The term for `mode` and `until`. */

import type { RuleDocument } from '../schema/schema.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import { loadInstant } from './load-schedule.ts';
import type { DynamicParts, RuleContext, RulePatterns, Term } from './term.ts';

/** The longest dry run. A dry-run rule lifts most of its terms, so it must be temporary. */
export const MAX_DRY_RUN_MS: number = 14 * 86_400_000;

/** A kind of finding. */
export const ENDED_DRY_RUN = 'ended-dry-run';

export const DRY_RUN: Term<'mode' | 'until', 'observeUntil'> = {
  load: (rule, path, context, patterns) => ({ observeUntil: loadDryRunEnd(rule, path, patterns, context) }),
  references: () => [],
  stage: 'time',
  // A dry run requires nothing. While it lasts, `Matching` records the other terms' gaps, and enforces `enforcedInDryRun`.
  allow: () => undefined,
  deny: 'refused',
  // A dry run cannot have a quorum, and `Matching` rechecks its end.
  readsClock: () => false,
  authority: ({ observeUntil }) => ({ observeUntil: observeUntil ?? null }),
  describe: () => [],
};

/** Matches any use of `request`, except of the fields that say nothing about the content. */
const READS_CONTENT = /\brequest\b(?!\.(?:bytes|operation|algorithm|version)\b)/;

/** Returns the terms that a dry run never lifts: what it signs is real, and outlives it. */
export function enforcedInDryRun(parts: DynamicParts): DynamicParts {
  const { when, identity } = parts;
  const statements = identity?.statements;
  // The claims of a statement describe the content.
  const isOnContent = when !== undefined && (statements !== undefined || READS_CONTENT.test(when));
  return {
    ...parts,
    schedule: { windows: [], notBefore: undefined, notAfter: undefined },
    when: isOnContent ? when : undefined,
    evidence: [],
    identity: statements && { evidence: undefined, needsProof: false, subjects: undefined, statements },
    context: undefined,
    networks: undefined,
    limits: [],
  };
}

/** Returns the end of a rule's dry run. Because a dry run lifts terms, it must be short and use no wildcards. */
function loadDryRunEnd(
  rule: RuleDocument,
  path: YamlPath,
  patterns: RulePatterns,
  { now, isTenant, report }: RuleContext,
): number | undefined {
  const until = loadInstant(rule.until, [...path, 'until'], report);
  if (rule.mode === 'enforce') {
    if (rule.until !== undefined && rule.effect === 'allow') {
      report.refuseAtKey(
        [...path, 'until'],
        '`until` requires `mode: observe`; use `not-after` to make a rule expire',
      );
    }
    return undefined;
  }
  if (until === undefined) {
    report.refuse([...path, 'until'], '`mode: observe` needs an end time', '`until`, at most 14 days away');
  }
  checkDryRunScope(rule, path, patterns, report);
  if (until === undefined || now === undefined) return until;
  if (until <= now && !isTenant) {
    report.refuseIfNew(
      [ENDED_DRY_RUN, rule.id, String(until)],
      [...path, 'until'],
      'the end of `mode: observe` has passed: remove `mode` and `until`, or the rule',
    );
  }
  if (until - now > MAX_DRY_RUN_MS && !report.isActive) {
    report.refuse([...path, 'until'], 'the end of `mode: observe` is more than 14 days away');
  }
  return until;
}

function checkDryRunScope(rule: RuleDocument, path: YamlPath, patterns: RulePatterns, report: Report): void {
  for (const name of ['workloads', 'keys'] as const) {
    const wild = patterns[name].findIndex((pattern) => !pattern.exact);
    if (wild >= 0) {
      report.refuse(
        [...path, name, wild],
        `\`mode: observe\` does not allow wildcards in \`${name}\`, because a dry-run rule enforces few of its terms`,
      );
    }
  }
  for (const name of ['guards', 'quorum', 'emergency'] as const) {
    if (rule[name] !== undefined)
      report.refuseAtKey([...path, name], `\`${name}\` cannot be used with \`mode: observe\``);
  }
}
