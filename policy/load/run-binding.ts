/** Finds the claims that tie an approval to the CI run and the commit that asked for it. */

import type { EvidenceSource } from '../names/identity-facts.ts';
import { type Pattern, parseSpiffeIdPattern, patternsOverlap } from '../rule/pattern.ts';
import { readSources } from '../rule/read-sources.ts';
import type { LoadedRule } from './load-rule.ts';

/** The claim that identifies a run, by the usual name of its issuer. */
export const RUN_CLAIMS = { github: 'run_id', gitlab: 'pipeline_id' };

type Issuer = Pick<EvidenceSource, 'issuer' | 'claims' | 'idTemplate'>;

/** Stands in for a configuration that is unknown. */
const USUAL_ISSUERS: readonly Issuer[] = Object.entries(RUN_CLAIMS).map(([issuer, run]) => ({
  issuer,
  claims: [run, 'sha'],
}));

/** Returns a `bind` for the rule's quorum, or undefined if the rule serves no CI jobs. */
export function claimsToBind(
  { workloads, dynamic }: Pick<LoadedRule, 'workloads'> & Partial<Pick<LoadedRule, 'dynamic'>>,
  issuers: readonly Issuer[] = USUAL_ISSUERS,
): string[] | undefined {
  const patterns = [...workloads, ...(dynamic?.identity?.subjects ?? [])];
  const named = [
    ...readSources([dynamic?.when ?? '']).named,
    ...(dynamic?.identity?.evidence?.issuers ?? []),
  ];
  for (const source of issuers) {
    const run = Object.values(RUN_CLAIMS).find((claim) => source.claims.includes(claim));
    if (run === undefined) continue;
    if (!named.includes(source.issuer) && !patterns.some((one) => mayIssue(source, one))) continue;
    return source.claims.includes('sha') ? [run, 'sha'] : [run];
  }
  return undefined;
}

function mayIssue({ issuer, idTemplate }: Issuer, pattern: Pattern): boolean {
  if (idTemplate === undefined) return pattern.segments[1] === issuer;
  return patternsOverlap(pattern, parseSpiffeIdPattern(idTemplate.replace(/\{[^}]*\}/g, '*')));
}
