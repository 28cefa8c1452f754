/** Refuses an allow rule that relies on hardware evidence which anyone who owns such hardware can produce. */

import { isHardware } from '../../broker/base/hardware-kinds.ts';
import type { EvidenceSource } from '../names/identity-facts.ts';
import { type Pattern, parseSpiffeIdPattern, patternCovers, patternsOverlap } from '../rule/pattern.ts';
import { readSources } from '../rule/read-sources.ts';
import type { Report } from '../source/report.ts';
import type { LoadedRule } from './load-rule.ts';

const CLAIM = /\bclaims(?:\.|\[["'])([\w-]+)(?:["']\])?(?:\.|\[["'])(\w+)/g;
const PLACEHOLDER = /\{([^}]*)\}/g;
/** Stands for the measurement of an attacker's machine or image, which only a wildcard matches. */
const ANY_MEASUREMENT = 'any-measurement';

/** @param sources undefined if the broker's configuration is unknown */
export function checkHardwarePins(
  rules: readonly LoadedRule[],
  sources: readonly EvidenceSource[] | undefined,
  report: Report,
): void {
  const hardware = sources?.filter(({ kind }) => isHardware(kind)) ?? [];
  if (hardware.length === 0) return;
  for (const rule of rules.filter(({ effect }) => effect === 'allow')) {
    for (const source of hardware) {
      const pins = missingPins(rule, source, hardware);
      if (pins === undefined) continue;
      const claim = `claims${source.issuer.includes('-') ? `["${source.issuer}"]` : `.${source.issuer}`}.${pins[0]}`;
      report.refuseIfNew(
        ['unpinned-hardware', rule.id, `source/${source.issuer}`],
        ['rules', rule.index, 'id'],
        `the rule \`${rule.id}\` accepts anyone's hardware from the source ${source.issuer}: pin ${pins.join(' or ')} in the rule's \`when\` or the source's \`require\`, or add \`has(${claim})\` to \`when\` if you mean that`,
      );
    }
  }
}

/** Returns the claims of which the rule must pin one, or undefined if it pins enough or does not rely on the source. */
function missingPins(
  rule: LoadedRule,
  source: EvidenceSource,
  hardware: readonly EvidenceSource[],
): readonly string[] | undefined {
  const { when = '', identity } = rule.dynamic ?? {};
  if (identity?.evidence?.issuers?.includes(source.issuer) === false) return undefined;
  const expressions = [when, ...(identity?.statements ?? []).map(({ subject }) => subject)];
  const { named, mayReadAny } = readSources(expressions);
  if (mayReadAny) return undefined;
  const read = claimsRead(expressions, source);
  const unpinned = source.unpinned?.filter((pins) => !pins.some((claim) => read.has(claim))) ?? [];

  const others = rule.workloads.filter((pattern) => !hardware.some((one) => namesAll(one, pattern)));
  if (others.length > 0 && asksFor(rule, source, named, hardware)) return unpinned[0];

  // The template names only a caller that presents nothing else. A condition on the ID may pin its placeholder.
  if (rule.dynamic?.evidence.some((kind) => !isHardware(kind))) return undefined;
  if (named.size > 0 && !named.has(source.issuer)) return undefined;
  if (expressions.some((text) => /\bworkload\.(?:id|path)\b/.test(text))) return undefined;
  return unpinned.find((pins) => rule.workloads.some((pattern) => matchesAnyValue(pattern, source, pins)));
}

function claimsRead(expressions: readonly string[], { issuer }: EvidenceSource): ReadonlySet<string> {
  const accesses = expressions.flatMap((text) => [...text.matchAll(CLAIM)]);
  return new Set(accesses.filter(([, name]) => name === issuer).map(([, , claim = '']) => claim));
}

/** True if the source's evidence can meet the rule's demand for hardware. @param named the sources that it reads */
function asksFor(
  { dynamic }: LoadedRule,
  source: EvidenceSource,
  named: ReadonlySet<string>,
  hardware: readonly EvidenceSource[],
): boolean {
  if (named.has(source.issuer)) return true;
  const readInstead = hardware.filter(({ issuer }) => named.has(issuer));
  const kinds = dynamic?.evidence ?? [];
  if (kinds.includes(source.kind)) return readInstead.every(({ kind }) => kind !== source.kind);
  if (kinds.length > 0 || readInstead.length > 0) return false;
  const terms = dynamic?.identity?.evidence;
  return terms?.issuers !== undefined || terms?.strength === 'hardware-signed';
}

/** True if the source's template can produce every ID of the pattern. */
function namesAll({ idTemplate }: EvidenceSource, pattern: Pattern): boolean {
  if (idTemplate === undefined) return false;
  return patternCovers(parseSpiffeIdPattern(idTemplate.replace(PLACEHOLDER, '*')), pattern);
}

/** True if the pattern matches an ID of the source's template, whatever the values of these claims are. */
function matchesAnyValue(pattern: Pattern, { idTemplate }: EvidenceSource, pins: readonly string[]): boolean {
  if (idTemplate === undefined) return false;
  const ids = idTemplate.replace(PLACEHOLDER, (_, claim) => (pins.includes(claim) ? ANY_MEASUREMENT : '*'));
  return patternsOverlap(pattern, parseSpiffeIdPattern(ids));
}
