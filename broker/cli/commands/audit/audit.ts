/** Registers the `lastmile audit` subcommands. */

import type { Command } from 'commander';
import type { CliContext, Invocation } from '../../shared/context.ts';
import { groupCommands, type HelpGroups } from '../../shared/help-groups.ts';
import { addSubcommands, type Subcommands } from '../../shared/subcommands.ts';

/** The headings of `lastmile audit --help`. Commander orders headings and commands by registration, not by this table. */
const HELP_GROUPS: HelpGroups = {
  'Read entries:': ['query', 'find', 'tail', 'show', 'evidence', 'mine'],
  'Investigate and review:': [
    'impact',
    'report',
    'posture',
    'access-review',
    'grants',
    'relint',
    'reconcile',
    'acknowledge',
    'collect-yubihsm',
  ],
  'Export and verify:': [
    'bundle',
    'verify',
    'checkpoint',
    'monitor',
    'origins',
    'verifier-key',
    'attest-broker',
  ],
  'Maintain the log:': ['reindex', 'rotate-key', 'fsck', 'copy', 'restore', 'accept', 'accept-gap'],
};

const SUBCOMMANDS: readonly Subcommands[] = [
  [['query', 'list'], async () => (await import('./query/query.ts')).addAuditQuery],
  [['find'], async () => (await import('./find.ts')).addAuditFind],
  [['tail'], async () => (await import('./query/tail.ts')).addAuditTail],
  [['show'], async () => (await import('./show.ts')).addAuditShow],
  [['impact'], async () => (await import('./impact.ts')).addAuditImpact],
  [['report'], async () => (await import('./report.ts')).addAuditReport],
  [['posture'], async () => (await import('./posture.ts')).addAuditPosture],
  [['evidence'], async () => (await import('./log/evidence.ts')).addAuditEvidence],
  [['bundle'], async () => (await import('./bundle/bundle.ts')).addAuditBundle],
  [['mine'], async () => (await import('./bundle/mine.ts')).addAuditMine],
  [['verify'], async () => (await import('./log/audit-verify.ts')).addAuditVerify],
  [['checkpoint'], async () => (await import('./checkpoint.ts')).addAuditCheckpoint],
  [['monitor'], async () => (await import('./monitor/monitor.ts')).addAuditMonitor],
  [['origins'], async () => (await import('./monitor/origins.ts')).addAuditOrigins],
  [['reindex'], async () => (await import('./query/reindex.ts')).addAuditReindex],
  [['access-review'], async () => (await import('./review/access-review.ts')).addAccessReview],
  [['grants'], async () => (await import('./review/grants.ts')).addAuditGrants],
  [['relint'], async () => (await import('./review/relint.ts')).addRelint],
  [['verifier-key'], async () => (await import('./log/audit-verifier-key.ts')).addAuditVerifierKey],
  [['attest-broker'], async () => (await import('./attest/attest-broker.ts')).addAttestBroker],
  [['reconcile', 'acknowledge'], async () => (await import('./reconcile/reconcile.ts')).addAuditReconcile],
  [['collect-yubihsm'], async () => (await import('./reconcile/yubihsm/collect.ts')).addAuditCollectYubihsm],
  [['rotate-key'], async () => (await import('./log/audit-rotate-key.ts')).addAuditRotateKey],
  [['fsck'], async () => (await import('./storage/fsck.ts')).addAuditFsck],
  [['copy'], async () => (await import('./storage/copy.ts')).addAuditCopy],
  [['restore'], async () => (await import('./storage/restore.ts')).addAuditRestore],
  [['accept'], async () => (await import('./log/audit-accept.ts')).addAuditAccept],
  [['accept-gap'], async () => (await import('./log/accept-gap.ts')).addAuditAcceptGap],
];

export async function addAudit(program: Command, context: CliContext, { typed }: Invocation): Promise<void> {
  const audit = program
    .command('audit')
    .description(
      'Query, verify and maintain the audit log. For auditors; a workload can read its own entries with `mine`.',
    );
  await addSubcommands(audit, context, SUBCOMMANDS, typed);
  groupCommands(audit, HELP_GROUPS);
}
