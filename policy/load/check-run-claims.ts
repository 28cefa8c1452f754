/** Checks `bind` and `alsoActsAs` against the recorded claims, and refuses approvals that the wrong CI run can get or use. */

import { isHardware } from '../../broker/base/hardware-kinds.ts';
import type { EvidenceSource } from '../names/identity-facts.ts';
import type { Approver } from '../quorum.ts';
import { seatsMet } from '../rule/seats.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import { quoteSource } from '../source/source-issue.ts';
import { checkStatementLinks } from './check-statement-links.ts';
import type { ApproverDirectory } from './load-quorum.ts';
import type { LoadedRule } from './load-rule.ts';
import { claimsToBind, RUN_CLAIMS } from './run-binding.ts';

const PER_ATTEMPT = ['run_attempt', 'job_id'];
/** Each of these tells one run or commit from another. */
const RUN_IDENTIFYING = [...Object.values(RUN_CLAIMS), 'sha', 'job_id', 'check_run_id'];
/** The usual claims of a CI system's token, for when the configuration is unknown. */
const RUN_DESCRIBING: ReadonlySet<string> = new Set([
  ...Object.values(RUN_CLAIMS),
  ...PER_ATTEMPT,
  'sha',
  'ref',
  'repository',
  'project_path',
]);
const RECORD_HINT = "correct the name, or add it to the issuer's `record` in lastmile.yaml";

/** @param configured undefined if the broker's configuration is unknown */
export function checkRunClaims(
  rules: readonly LoadedRule[],
  { approvers, groups }: ApproverDirectory,
  configured: readonly EvidenceSource[] | undefined,
  report: Report,
): void {
  const sources = configured?.filter(({ kind }) => kind === 'oidc' || isHardware(kind));
  if (sources !== undefined) checkLinks(approvers, sources, report);
  const recorded = sources?.flatMap(({ issuer, claims }) =>
    claims.flatMap((name) => [name, `${issuer}:${name}`]),
  );
  for (const rule of rules) {
    if (rule.dynamic?.quorum === undefined) continue;
    const { bind = [], covers, groups: of } = rule.dynamic.quorum;
    const at = ['rules', rule.index, 'quorum'];
    const binds = (claim: string): boolean => bind.some((name) => name.split(':').at(-1) === claim);
    refuseUnrecorded(
      rule,
      bind.filter((one) => recorded?.includes(one) === false),
      report,
    );
    warnOfAttempts(PER_ATTEMPT.filter(binds), [...at, 'bind'], report);
    checkStatementLinks(rule, report);
    const toBind = claimsToBind(rule, sources);
    const linked = approvers
      .filter(({ id }) => of.some((group) => groups.get(group)?.includes(id)))
      .flatMap(({ alsoActsAs = [] }) => alsoActsAs.map(({ issuer }) => issuer));
    if (toBind !== undefined || bind.some((name) => mayBeOfToken(name, sources))) {
      checkLinkedToken(rule, linked, report);
    }
    if (toBind === undefined) continue;
    checkSoleVoters(rule, { approvers, groups }, report);
    if (rule.bindsNothing || RUN_IDENTIFYING.some(binds)) continue;
    report.refuseIfNew(
      [covers === 'rule' ? 'unbound-grant' : 'unbound-approval', rule.id],
      at,
      `another CI run, of any commit, can use an approval of \`${rule.id}\`: set \`bind: [${toBind.join(', ')}]\`, or \`bind: none\` if you mean that`,
    );
  }
}

function refuseUnrecorded({ id, index }: LoadedRule, claims: readonly string[], report: Report): void {
  for (const name of claims) {
    report.refuseIfNew(
      ['unrecorded-bind', id, name],
      ['rules', index, 'quorum', 'bind'],
      `no token issuer or hardware source records the claim ${quoteSource(name)}: ${RECORD_HINT}`,
    );
  }
}

function warnOfAttempts(claims: readonly string[], path: YamlPath, report: Report): void {
  for (const name of claims) {
    report.warn(path, `\`${name}\` changes with each attempt, so a retried job needs a new approval`);
  }
}

/** Refuses a quorum for CI jobs that one person can meet alone, unless the broker can recognise that person's runs. */
function checkSoleVoters(
  { id: rule, index, dynamic }: LoadedRule,
  { approvers, groups }: Pick<ApproverDirectory, 'approvers' | 'groups'>,
  report: Report,
): void {
  const quorum = dynamic?.quorum;
  if (quorum?.approvals !== 1) return;
  const directory = { groupMembers: (group: string) => new Set(groups.get(group)) };
  for (const { id, alsoActsAs } of approvers) {
    if (alsoActsAs !== undefined || !seatsMet(quorum, [id], directory)) continue;
    report.refuseIfNew(
      ['unlinked-sole-voter', rule, `approver/${id}`],
      ['rules', index, 'quorum'],
      `${quoteSource(id)} could start a CI run and approve it alone under \`${rule}\`: require two approvals, or link their CI account with \`alsoActsAs\``,
    );
  }
}

/** False for a claim that only hardware sources record, which identifies no run. */
function mayBeOfToken(name: string, sources: readonly EvidenceSource[] | undefined): boolean {
  const records = ({ kind, issuer, claims }: EvidenceSource): boolean =>
    kind === 'oidc' && claims.some((claim) => name === claim || name === `${issuer}:${claim}`);
  return sources?.some(records) ?? RUN_DESCRIBING.has(name.split(':').at(-1) ?? '');
}

/** @param linked the issuers in the `alsoActsAs` of the quorum's approvers */
function checkLinkedToken(
  { id, index, dynamic }: LoadedRule,
  linked: readonly string[],
  report: Report,
): void {
  if (linked.length === 0) return;
  if (dynamic?.identity?.evidence?.issuers?.every((issuer) => linked.includes(issuer))) return;
  if (linked.some((issuer) => dynamic?.quorum?.bind?.some((name) => name.startsWith(`${issuer}:`)))) return;
  report.refuseIfNew(
    ['unlinked-run', id],
    ['rules', index, 'quorum'],
    `approvers can approve their own runs under \`${id}\`, because it needs no token from an issuer in their \`alsoActsAs\`: set \`evidence: { issuer: [${[...new Set(linked)].join(', ')}] }\`; if its jobs have another issuer, link the approvers there and name that one`,
  );
}

function checkLinks(
  approvers: readonly Approver[],
  sources: readonly EvidenceSource[],
  report: Report,
): void {
  for (const [i, { id, alsoActsAs = [] }] of approvers.entries()) {
    for (const [k, { issuer, claim }] of alsoActsAs.entries()) {
      const at = ['approvers', i, 'alsoActsAs', k];
      const source = sources.find((one) => one.issuer === issuer);
      if (source === undefined) {
        report.refuseIfNew(
          ['unknown-link', id, issuer],
          [...at, 'issuer'],
          `lastmile.yaml has no issuer ${quoteSource(issuer)}, so this link would never match: correct or remove it`,
        );
      } else if (!source.claims.includes(claim)) {
        report.refuseIfNew(
          ['unknown-link', id, issuer, claim],
          [...at, 'claim'],
          `${issuer} does not record the claim ${quoteSource(claim)}: ${RECORD_HINT}`,
        );
      }
    }
  }
}
