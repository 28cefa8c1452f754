/** Refuses an allow rule for `sign-certificate` that names no profiles, because every later profile would widen it. */

import type { RuleDocument } from '../schema/schema.ts';
import type { YamlPath } from '../source/source.ts';
import type { RuleContext } from '../terms/term.ts';

const PINNED_PROFILE = /request\.x509\.profile\s*==\s*["']([^"']+)["']/g;
const MAX_LISTED = 10;

export function checkCertificateRule(rule: RuleDocument, path: YamlPath, context: RuleContext): void {
  if (rule.effect !== 'allow' || rule.certificate !== undefined) return;
  if (!rule.operations.includes('sign-certificate')) return;
  context.report.refuseIfNew(
    ['unnamed-profiles', rule.id],
    [...path, 'operations'],
    `the rule \`${rule.id}\` names no certificate profiles, so it allows any that is added later, even for a CA: ${editFor(rule, context.profiles)}`,
  );
}

/** Never proposes every profile of several: pasting that list would keep the mistake. */
function editFor({ when = '' }: RuleDocument, defined: ReadonlySet<string>): string {
  const add = (ids: Iterable<string>): string =>
    `add \`certificate: { profiles: [${[...ids].join(', ')}] }\``;
  if (defined.size === 0) {
    return `define a profile in \`certificateProfiles\`, and ${add(['ID'])} to the rule`;
  }
  if (defined.size === 1) return add(defined);
  const pinned = new Set(Array.from(when.matchAll(PINNED_PROFILE), ([, id = '']) => id)).intersection(
    defined,
  );
  if (pinned.size > 0) return add(pinned);
  const listed = [...defined].slice(0, MAX_LISTED).join(', ');
  return `${add(['ID'])} with those that it needs of ${listed}${defined.size > MAX_LISTED ? ', …' : ''}`;
}
