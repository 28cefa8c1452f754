/** Implements `lastmile audit reconcile` and `audit acknowledge`, which detect and close unaudited key use. */

import type { Command } from 'commander';
import { acceptAdvice } from '../../../../audit/history/gap-advice.ts';
import type { Gap } from '../../../../audit/history/verdict.ts';
import {
  BROKER_BYPASS,
  describeUnobserved,
  FINDINGS,
  type FindingKind,
  WORKER_FAULTS,
} from '../../../../audit/tlog/reconciled/record.ts';
import { lastmile } from '../../../../base/command-hint.ts';
import { LastmileError } from '../../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import type { OpenHistory } from '../../../../evidence/query/open-log.ts';
import type { ReconcileResponse__Output } from '../../../../proto/gen/lastmile/v1/ReconcileResponse.ts';
import { incompleteText, requireComplete } from '../../../investigation/query/gap-output.ts';
import { selectsOneBroker, withHistory } from '../../../investigation/query/open-history.ts';
import { CONTROL, type Connection } from '../../../runner/connections.ts';
import { commandsOf } from '../../../runner/runner.ts';
import type { ConnectionFlags } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import { printable, table } from '../../../shared/output.ts';

const LEGEND = `Calls since the broker started. OWN: self-tests, canaries, checkpoints. UNREPORTED: by a worker that died. EXCUSED: failed or earlier requests.
The columns cover slightly different periods, so they may differ; the results below account for that.
`;

/** A round waits a few seconds for a collector's heartbeat, and both commands can queue behind another round. */
const TIMEOUT_SECONDS = 20;

const RUNNING_BROKERS: Connection<ConnectionFlags, OpenHistory> = {
  ...CONTROL,
  open: (context, flags, use) => withHistory(context, { ...flags, skipsArchives: true }, undefined, use),
};

export function addAuditReconcile(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('reconcile', {
    summary: 'compare the log with worker and HSM counts',
    description:
      'Compare the audit log now with the worker counters, and with each token’s own usage count where available. Exit code 4 if a finding is open, 5 if a configured count cannot be fully compared. Requires an unscoped auditor role.',
    examples: ['lastmile audit reconcile'],
    connection: RUNNING_BROKERS,
    timeoutSeconds: TIMEOUT_SECONDS,
    run: (opened, { flags }) => reconcileAll(opened, flags),
    text({ each, gaps }) {
      const texts = each.map((one) => (one.origin && lines([`${one.origin}:`])) + reportText(one.answer));
      return incompleteText(gaps) + texts.join('\n');
    },
    json: ({ each, gaps }) => ({ ...merged(each.map((one) => one.answer)), gaps }),
    verdict({ each, gaps }) {
      for (const { address, answer: own } of each) {
        const token = own.findings[0]?.token;
        if (token === undefined) continue;
        const command = address
          ? lastmile`audit acknowledge ${token} --reason '…' --control ${address}`
          : lastmile`audit acknowledge ${token} --reason '…'`;
        throw new CliError(EXIT.unverified, 'the counts do not agree with the log', {
          advice: `call the security team; once the cause is known, an operator runs ${command}`,
        });
      }
      requireComplete(gaps, acceptAdvice);
      if (each.some(({ answer }) => answer.problems.length > 0)) {
        throw new CliError(EXIT.incomplete, 'no findings, but some counts could not be compared');
      }
    },
  });

  commandsOf(audit, context)('acknowledge', {
    summary: "close a token's reconciliation findings",
    description:
      "Close a token's open reconciliation findings and the gaps in its usage count, and stop waiting for calls that are missing from that count. Findings and gaps stay in the audit log. For operators.",
    arguments: { '<token>': 'name or serial of the token' },
    options: {
      '--reason <text>': { help: 'explanation of the findings, recorded in the audit log', required: true },
    },
    examples: ['lastmile audit acknowledge a --reason "key ceremony, CHG-12"'],
    connection: CONTROL,
    timeoutSeconds: TIMEOUT_SECONDS,
    run: (client, { args: { token }, flags: { reason } }) =>
      client.admin('AcknowledgeFindings', { token, reason }),
    text(answer) {
      const closed = answer.findings.map(({ text }) => `acknowledged: ${text}`);
      return lines([
        ...(closed.length === 0 ? ['no finding was open'] : closed),
        `log entry ${answer.log?.leafIndex}`,
      ]);
    },
  });
}

/** Each broker compares only its own log and workers. One broker's failure must not hide another's finding. */
async function reconcileAll({ history, brokers }: OpenHistory, flags: ConnectionFlags) {
  const each = [];
  const gaps: Gap[] = [];
  for (const { origin, address, client } of brokers) {
    try {
      each.push({ origin, address, answer: await client.audit('Reconcile', {}) });
    } catch (error) {
      if (brokers.length === 1 || !(error instanceof LastmileError)) throw error;
      if (error.reason === 'POLICY_DENIED') throw error;
      gaps.push({ cause: 'unread', message: `${origin} was not reconciled: ${error.message}` });
    }
  }
  const about = selectsOneBroker(flags) ? 'selected-brokers' : 'all-brokers';
  const include = 'reconcile it with --control';
  return { each, gaps: [...gaps, ...(await history.gaps({ about, include }))] };
}

function merged(answers: readonly ReconcileResponse__Output[]): ReconcileResponse__Output {
  return {
    tokens: answers.flatMap(({ tokens }) => tokens),
    findings: answers.flatMap(({ findings }) => findings),
    problems: answers.flatMap(({ problems }) => problems),
  };
}

function reportText({ tokens, findings, problems }: ReconcileResponse__Output): string {
  const counts = table(
    ['TOKEN', 'KEY', 'ENTRIES', 'OWN', 'WORKER', 'UNREPORTED', 'BY TOKEN', 'EXCUSED'],
    tokens.flatMap(({ name, until, keys }) =>
      keys
        .toSorted((a, b) => a.key.localeCompare(b.key, 'en'))
        .map(({ key, entries, own, worker, unreported, token, excused }) => [
          name,
          key,
          entries,
          own,
          worker,
          unreported,
          ...(until === '' ? ['-', '-'] : [token, excused]),
        ]),
    ),
  );
  const open = (comparison: string, name?: string): string =>
    findings.some(
      ({ kind, token }) => FINDINGS[kind as FindingKind]?.[0] === comparison && token === (name ?? token),
    )
      ? 'FINDINGS'
      : 'no open finding';
  const caveat = problems.length > 0 ? 'INCOMPLETE: some counts were not compared; see the warnings\n' : '';
  return `${caveat}${counts}${LEGEND}\n${lines([
    `${WORKER_FAULTS}: ${open(WORKER_FAULTS)}`,
    ...tokens.map(({ name, source, since, until }) =>
      until === ''
        ? describeUnobserved(name)
        : `${BROKER_BYPASS}: ${open(BROKER_BYPASS, name)} on token ${name}, by its ${source} from ${since} to ${until}`,
    ),
    ...problems.map((problem) => `warning: ${problem}`),
    ...findings.map(({ text }) => `finding: ${text}`),
  ])}`;
}

function lines(texts: readonly string[]): string {
  return texts.map((text) => `${printable(text)}\n`).join('');
}
