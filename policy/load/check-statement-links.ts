/** Refuses a rule whose approvers sign one commit, while its statements may describe another. */

import { COMMIT_CLAIM, linkedIssuers } from '../condition/commit-link.ts';
import type { Report } from '../source/report.ts';
import type { LoadedRule } from './load-rule.ts';

export function checkStatementLinks({ id, index, dynamic }: LoadedRule, report: Report): void {
  const bound = dynamic?.quorum?.bind?.find((name) => name.split(':').at(-1) === COMMIT_CLAIM);
  const statements = dynamic?.identity?.statements;
  if (bound === undefined || statements === undefined) return;
  const issuers = statements.map(({ issuer }) => issuer);
  const linked = linkedIssuers(dynamic?.when ?? 'true', issuers);
  if (linked === undefined) return;
  const run = bound.includes(':') ? bound.split(':')[0] : dynamic?.identity?.evidence?.issuers?.[0];
  for (const { issuer, subject } of statements) {
    // The caller's image is not built from the commit that it signs.
    if (!/\brequest\b/.test(subject)) continue;
    // Linked provenance ties the artefact to the commit, and with it a scan of that artefact.
    if (statements.some((one) => one.subject === subject && linked.includes(one.issuer))) continue;
    report.refuseIfNew(
      ['unlinked-statement', id, issuer],
      ['rules', index, 'statements'],
      `\`${id}\` binds approvals to a commit, but accepts a statement from ${issuer} about any commit: add \`${claimsText(issuer)}.commit == ${claimsText(run ?? 'ISSUER')}.sha\` to \`when\`, and \`commit\` to the source's \`record\` (with Sigstore, compare \`source_sha\`)`,
    );
  }
}

function claimsText(issuer: string): string {
  return issuer.includes('-') ? `claims["${issuer}"]` : `claims.${issuer}`;
}
