/** Checks a caller's identity against a rule's `evidence`, `proof`, `subjects` and `statements`. */

import { commandName } from '../../broker/base/command-hint.ts';
import { HARDWARE_KINDS, isHardware } from '../../broker/base/hardware-kinds.ts';
import type { ClientFeature, IdentityInputs } from '../decision.ts';
import type { AppraisedEvidence } from '../names/attested.ts';
import { formatDuration } from '../names/duration.ts';
import { delegatingSubject, type EvidenceFacts, evidenceOf } from '../names/identity-facts.ts';
import { STRENGTHS } from '../schema/vocabulary.ts';
import { matchesPattern, type Pattern } from './pattern.ts';
import type { ReadSources } from './read-sources.ts';

export const NO_PROOF = "proof is missing: the request is not signed with the workload's key";
const NO_SUBJECT = 'a subject is missing: the rule allows only delegated requests';

/** The requirements on one piece of evidence. An undefined field imposes none. */
interface EvidenceTerms {
  readonly issuers: readonly string[] | undefined;
  readonly strength: EvidenceFacts['strength'] | undefined;
  readonly maxAgeMs: number | undefined;
  readonly refusesBearer: boolean;
  /** Set if the rule reads claims. Every OIDC issuer must then meet the terms, or a stolen JWT could supply them. */
  readonly isOfEveryIssuer: boolean;
}

export interface StatementTerm {
  readonly issuer: string;
  /** A CEL expression. */
  readonly subject: string;
  readonly maxAgeMs: number | undefined;
}

export interface IdentityTerms {
  readonly evidence: EvidenceTerms | undefined;
  readonly needsProof: boolean;
  readonly subjects: readonly Pattern[] | undefined;
  readonly statements?: readonly StatementTerm[];
}

export function isAsStrong(strength: EvidenceFacts['strength'], asked: EvidenceTerms['strength']): boolean {
  return STRENGTHS.indexOf(strength) >= STRENGTHS.indexOf(asked ?? 'said');
}

/** Returns the unmet terms. `kinds` is `evidence.has`. A subject (`caller.actor` is set) never satisfies `subjects`. */
export function identityGaps(
  kinds: readonly string[],
  terms: IdentityTerms | undefined,
  caller: { readonly spiffeId: string; readonly actor?: string | undefined },
  facts: IdentityInputs | undefined,
  reads: () => ReadSources,
): string[] {
  const absent = kinds.filter((kind) => facts?.evidence.includes(kind) !== true);
  const gaps = absent.map(missingEvidence);
  if (terms === undefined) return gaps;
  if (facts === undefined) return [...gaps, "the caller's evidence is not known"];
  const { evidence, needsProof, subjects } = terms;
  if (evidence !== undefined) {
    for (const group of factorsOf(evidenceOf(caller.spiffeId, facts), kinds, absent, evidence, reads)) {
      const [nearest] = group
        .map((one) => evidenceGaps(one, evidence, facts))
        .sort((a, b) => a.length - b.length);
      gaps.push(...(nearest ?? ['issuer, strength and age of the evidence are not known']));
    }
  }
  if (needsProof && facts.isProven !== true) gaps.push(NO_PROOF);
  if (subjects !== undefined) {
    const subject = caller.actor === undefined ? delegatingSubject(facts) : undefined;
    const segments = subject?.split('/').slice(2);
    if (segments === undefined) gaps.push(NO_SUBJECT);
    else if (!subjects.some((pattern) => matchesPattern(pattern, segments)))
      gaps.push('subject does not match');
  }
  return [...new Set(gaps)];
}

function missingEvidence(kind: string): string {
  return `evidence ${kind} is missing`;
}

function below(strength: EvidenceTerms['strength']): string {
  return `below ${strength}`;
}

/** Returns what a client must support to close a gap of `identityGaps`, or undefined if any client could. */
export function featureToClose(gap: string): ClientFeature | undefined {
  if (gap === NO_PROOF) return 'proof';
  if (gap === NO_SUBJECT) return 'delegation';
  if (HARDWARE_KINDS.some((kind) => gap === missingEvidence(kind))) return 'hardware-evidence';
  if (gap.endsWith(below('hardware-signed'))) return 'hardware-evidence';
  return undefined;
}

/** Returns groups of the caller's evidence. One piece of each group must meet the terms. */
function factorsOf(
  all: readonly EvidenceFacts[],
  kinds: readonly string[],
  absent: readonly string[],
  terms: EvidenceTerms,
  reads: () => ReadSources,
): (readonly EvidenceFacts[])[] {
  const hardware = all.filter(({ kind }) => isHardware(kind));
  const isNamed = ({ issuer }: EvidenceFacts): boolean => reads().named.has(issuer);
  const isRead = (one: EvidenceFacts): boolean => reads().mayReadAny || isNamed(one);
  const groups = kinds
    .filter((kind) => !absent.includes(kind))
    .map((kind) => all.filter((one) => one.kind === kind));
  if (kinds.length === 0) {
    // Hardware evidence is always fresh, strong and key-bound, but may come from a thief's own machine. Beside other
    // evidence it counts only if the rule asks for it, or it would let a stolen token pass `bearer: false`.
    const others = all.filter(({ kind }) => !isHardware(kind));
    const takesAny = others.length === 0 || terms.strength === 'hardware-signed';
    const asked = hardware.filter((one) => takesAny || terms.issuers?.includes(one.issuer) || isNamed(one));
    groups.push([...asked, ...others]);
  }
  if (kinds.length === 0 || kinds.some(isHardware))
    groups.push(...hardware.filter(isRead).map((one) => [one]));
  if (terms.isOfEveryIssuer) {
    // A JWT that only names the workload need not meet the terms of a rule about measurements.
    const jwts = all.filter((one) => one.kind === 'oidc' && (!hardware.some(isNamed) || isRead(one)));
    groups.push(...Map.groupBy(jwts, ({ issuer }) => issuer).values());
  }
  return groups;
}

function evidenceGaps(one: EvidenceFacts, terms: EvidenceTerms, facts: IdentityInputs): string[] {
  const { issuers, strength, maxAgeMs, refusesBearer } = terms;
  const found: string[] = [];
  if (issuers?.includes(one.issuer) === false)
    found.push(`is from ${one.issuer}, not from ${issuers.join(' or ')}`);
  if (!isAsStrong(one.strength, strength)) found.push(`has strength ${one.strength}, ${below(strength)}`);
  if (refusesBearer && one.isBearer) found.push("was a bearer token: it does not name the workload's key");
  found.push(...ageGaps(one, maxAgeMs, facts));
  return found.map((words) => evidenceGap(one, words));
}

function evidenceGap({ kind }: EvidenceFacts, words: string): string {
  return `evidence ${kind} ${words}`;
}

/** Returns the terms' `max_age` if `gap` is the one that the age of the caller's hardware evidence causes. */
export function exceededMaxAge(
  gap: string,
  terms: IdentityTerms | undefined,
  spiffeId: string,
  facts: IdentityInputs | undefined,
): string | undefined {
  const maxAgeMs = terms?.evidence?.maxAgeMs;
  if (maxAgeMs === undefined || facts === undefined) return undefined;
  // New evidence would have no known age either.
  if (!Number.isFinite(facts.clockDoubtMs)) return undefined;
  const dated = evidenceOf(spiffeId, facts).filter(
    ({ kind, issuedAt }) => isHardware(kind) && issuedAt !== 0,
  );
  const gaps = dated.flatMap((one) => ageGaps(one, maxAgeMs, facts).map((words) => evidenceGap(one, words)));
  return gaps.includes(gap) ? formatDuration(maxAgeMs) : undefined;
}

/**
 * Selects the newest statement of the term's issuer about `subject`, or returns why none meets the term.
 * @param subject digests joined by `+`. The statement must list all, because an in-toto verifier accepts any of them.
 */
export function selectStatement(
  { issuer, maxAgeMs }: StatementTerm,
  subject: string,
  facts: IdentityInputs,
): AppraisedEvidence | string {
  const digests = subject.split('+');
  if (!digests.every((one) => /^sha(?:256|384|512):[0-9a-f]{64,128}$/.test(one)))
    return `the subject for a statement from ${issuer} is not one artefact with only sha256:HEX, sha384:HEX or sha512:HEX digests`;
  const listed = statementsFrom(issuer, facts).filter(({ sub }) => digests.includes(sub));
  const [newest] = listed
    .filter(({ digest }) =>
      digests.every((sub) => listed.some((one) => one.digest === digest && one.sub === sub)),
    )
    .sort((a, b) => b.issuedAt - a.issuedAt);
  if (newest === undefined) {
    return `no statement from ${issuer} lists ${subject}: send one with the request, as ${commandName('sign --statement FILE')} does`;
  }
  const [gap] = ageGaps(newest, maxAgeMs, facts);
  return gap === undefined ? newest : `the statement from ${issuer} ${gap}`;
}

export function statementsFrom(issuer: string, facts: IdentityInputs | undefined): AppraisedEvidence[] {
  return facts?.attested?.evidence.filter((one) => one.kind === 'statement' && one.issuer === issuer) ?? [];
}

function ageGaps({ issuedAt }: EvidenceFacts, maxAgeMs: number | undefined, facts: IdentityInputs): string[] {
  if (maxAgeMs === undefined) return [];
  // Use the greatest possible age, so that clock uncertainty fails closed.
  const ageMs = facts.now + facts.clockDoubtMs - issuedAt;
  const limit = `max_age is ${formatDuration(maxAgeMs)}`;
  if (issuedAt === 0) return [`has no issue time, and ${limit}`];
  if (!Number.isFinite(ageMs)) return [`has no known age because the clock is uncertain, and ${limit}`];
  if (ageMs <= maxAgeMs) return [];
  return [`is too old: issued ${formatDuration(Math.ceil(ageMs / 1000) * 1000)} ago, and ${limit}`];
}
