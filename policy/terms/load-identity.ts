/** Loads a rule's `evidence`, `proof`, `subjects` and `statements`, and rejects what no configured source can meet. */

import { isHardware } from '../../broker/base/hardware-kinds.ts';
import { canonicalClaimValue } from '../names/claim-name.ts';
import { parseDuration } from '../names/duration.ts';
import type { EvidenceSource } from '../names/identity-facts.ts';
import { type IdentityTerms, isAsStrong, type StatementTerm } from '../rule/identity-terms.ts';
import type { Pattern } from '../rule/pattern.ts';
import { readSources } from '../rule/read-sources.ts';
import type { RuleDocument } from '../schema/schema.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import { quoteSource } from '../source/source-issue.ts';
import type { Only } from './term.ts';

/** Matches the variable, not a field of that name. A false match inside a string only makes the rule stricter. */
const READS_CLAIMS = /(?<!\w\.)\bclaims\b/;

/** Matches the comparison of a source's claim with a string or a list. */
const COMPARISON = /\bclaims(?:\.|\[["'])([\w-]+)(?:["']\])?\.\w+\s*(?:[=!]=|in)\s*(["']\w+|\[[^\]]*)/g;

/** Undefined if the rule has no identity terms beyond `evidence.has`. Skips configuration checks without `sources`. */
export function loadIdentityTerms(
  { evidence, proof, when = '', guards = [], statements = [] }: RuleDocument,
  subjects: readonly Pattern[] | undefined,
  path: YamlPath,
  { report, sources }: { readonly report: Report; readonly sources: readonly EvidenceSource[] | undefined },
): IdentityTerms | undefined {
  const { has, ...asked } = evidence ?? {};
  asked satisfies Only<typeof asked, 'issuer' | 'strength' | 'max_age' | 'bearer'>;
  const at = [...path, 'evidence'];
  const asksMore = Object.keys(asked).length > 0;
  const maxAgeMs = asked.max_age === undefined ? undefined : (parseDuration(asked.max_age) ?? 0);
  if (evidence !== undefined && has === undefined && !asksMore)
    report.refuse(at, '`evidence` is empty; add a requirement or remove it');
  if (maxAgeMs === 0) report.refuse([...at, 'max_age'], '`max_age` must be greater than zero');
  if (evidence !== undefined && sources !== undefined)
    checkSources(
      evidence,
      sources.filter(({ kind }) => kind !== 'statement'),
      at,
      report,
    );
  if (subjects !== undefined && sources?.some(({ isForSubjects }) => isForSubjects) === false)
    report.refuseAtKey([...path, 'subjects'], 'no issuer in lastmile.yaml has `vouches_for: subjects`');
  if (sources !== undefined) checkMeasurements(when, sources, [...path, 'when'], report);
  const expressions = [when, ...guards.map(({ monotonic, unique }) => monotonic ?? unique ?? '')];
  const terms = loadStatements(statements, expressions, sources, path, report);
  if (!asksMore && proof === undefined && subjects === undefined && terms.length === 0) return undefined;
  expressions.push(...terms.map(({ subject }) => subject));
  return {
    evidence: asksMore
      ? {
          issuers: asked.issuer?.toSorted(),
          strength: asked.strength,
          maxAgeMs,
          refusesBearer: asked.bearer === false,
          isOfEveryIssuer:
            has?.includes('oidc') !== false && expressions.some((text) => READS_CLAIMS.test(text)),
        }
      : undefined,
    needsProof: proof !== undefined,
    subjects,
    ...(terms.length > 0 && { statements: terms }),
  };
}

/** Statements are public, so their claims mean nothing unless the rule says what the statement must be about. */
function loadStatements(
  statements: NonNullable<RuleDocument['statements']>,
  expressions: readonly string[],
  all: readonly EvidenceSource[] | undefined,
  path: YamlPath,
  report: Report,
): StatementTerm[] {
  const sources = all?.filter(({ kind }) => kind === 'statement');
  const readBy = (texts: readonly string[]) =>
    sources?.filter(({ issuer }) => readSources(texts).named.has(issuer)) ?? [];
  for (const { issuer } of readBy(expressions))
    if (!statements.some((one) => one.issuer === issuer))
      report.refuse(
        path,
        `a caller can present any statement from ${issuer}, or none: read its claims only in an allow rule with \`statements: [{ issuer: ${issuer}, subject: ... }]\``,
      );
  const terms = statements.map(({ issuer, subject, max_age: maxAge, ...rest }, i) => {
    rest satisfies Record<string, never>;
    const refuse = (key: string, why: string) => report.refuse([...path, 'statements', i, key], why);
    const source = sources?.find((one) => one.issuer === issuer);
    const maxAgeMs = maxAge === undefined ? undefined : (parseDuration(maxAge) ?? 0);
    if (sources !== undefined && source === undefined)
      refuse('issuer', `\`attestation.statements\` in lastmile.yaml has no source ${quoteSource(issuer)}`);
    if (statements.findIndex((one) => one.issuer === issuer) < i)
      refuse('issuer', 'list each issuer only once');
    if (readBy([subject]).length > 0) refuse('subject', '`subject` cannot read the claims of a statement');
    if (maxAgeMs === 0) refuse('max_age', '`max_age` must be greater than zero');
    if (maxAgeMs !== undefined && source?.isUndated === true)
      refuse(
        'max_age',
        `statements from ${issuer} have no verified time: set its \`issued_at\` in lastmile.yaml`,
      );
    return { issuer, subject, maxAgeMs };
  });
  return terms.sort((a, b) => (a.issuer < b.issuer ? -1 : 1));
}

/** A measurement pasted as `0xAB…` equals no claim, so a deny rule on it would silently never match. */
function checkMeasurements(
  when: string,
  sources: readonly EvidenceSource[],
  path: YamlPath,
  report: Report,
): void {
  for (const [, name, values = ''] of when.matchAll(COMPARISON)) {
    if (!sources.some(({ kind, issuer }) => issuer === name && isHardware(kind))) continue;
    const wrong = values.match(/\w+/g)?.find((value) => canonicalClaimValue(value) !== value);
    if (wrong !== undefined)
      report.refuse(path, `measurements are lower-case hex without 0x: write ${canonicalClaimValue(wrong)}`);
  }
}

function checkSources(
  { has, issuer: issuers, strength }: NonNullable<RuleDocument['evidence']>,
  sources: readonly EvidenceSource[],
  path: YamlPath,
  report: Report,
): void {
  const configured = sources.map((one) => `${one.kind} from ${one.issuer} (${one.strength})`).join(', ');
  const unknown = issuers?.find((name) => !sources.some(({ issuer }) => issuer === name));
  if (unknown !== undefined) {
    report.refuse(
      [...path, 'issuer'],
      `lastmile.yaml has no issuer or trust domain ${quoteSource(unknown)}`,
      configured,
    );
    return;
  }
  const fitting = sources.filter(
    (one) => issuers?.includes(one.issuer) !== false && isAsStrong(one.strength, strength),
  );
  for (const kind of has ?? [undefined]) {
    if (fitting.some((one) => kind === undefined || one.kind === kind)) continue;
    const what = [
      'evidence',
      kind,
      issuers && `from ${issuers.map((name) => quoteSource(name)).join(' or ')}`,
      strength && `of strength ${strength}`,
    ];
    report.refuse(
      path,
      `no verifier in lastmile.yaml can produce ${what.filter(Boolean).join(' ')}`,
      configured,
    );
  }
}
