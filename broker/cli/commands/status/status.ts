/** Defines `lastmile status`, which shows the broker's health. */

import type { Command } from 'commander';
import { formatDuration } from '../../../../policy/names/duration.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { alarmsIn, healthText } from '../../../evidence/shared/alarms.ts';
import type { GetStatusResponse__Output } from '../../../proto/gen/lastmile/v1/GetStatusResponse.ts';
import type { Answer } from '../../runner/answer.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { lazy } from '../../shared/lazy.ts';
import { fields, json, table } from '../../shared/output.ts';
import { clockUncertaintyText, unseenTimeText } from '../clock.ts';
import { freezeTable } from '../freezes.ts';
import { tokenTable } from '../tokens/tokens.ts';
import { alarmsText, requireNoAlarm } from './alarms.ts';
import { allBrokersAnswer, clusterText } from './brokers.ts';
import { omitFurtherDue } from './due-limit.ts';

const certificatesAnswer = lazy(async () => (await import('./certificates.ts')).certificatesAnswer);

export function addStatus(program: Command, context: CliContext): void {
  commandsOf(program, context)('status', {
    description:
      'Show broker health. Covers its alarms with their remedies, and its state, policy, audit log, processes, trust domains, tokens and freezes. Exits with code 1 if the broker is not serving. For auditors and operators.',
    options: {
      '--check': 'also exit with code 1 while an alarm of this broker needs a person',
      '--all':
        'show every broker in the cluster as of its last heartbeat; exit with code 1 if any is not serving',
      '--certificates': {
        help: 'list the certificates in use that expire soon or have expired, which files go where, and every line of renewals; exit with code 1 if any is due',
        conflicts: ['all'],
      },
    },
    examples: ['lastmile status', 'lastmile status --check'],
    connection: CONTROL,
    async run(client, { context, flags }) {
      const status = await client.admin('GetStatus', flags.certificates ? { listRenewals: true } : {});
      if (flags.certificates) return { status, answer: await certificatesAnswer(context, flags, status) };
      if (flags.all && status.brokers.length > 0) return { status, answer: allBrokersAnswer(status) };
      return { status, answer: brokerAnswer(context, status) };
    },
    text: ({ answer }) => answer.text(),
    json: ({ answer }) => answer.json,
    verdict({ status, answer }, { flags }) {
      answer.verdict?.();
      if (flags.certificates && !flags.check) return;
      if (status.state !== 'serving') {
        const why = status.notServing.length === 0 ? '' : `: ${status.notServing.join('; ')}`;
        throw new CliError(EXIT.failed, `the broker is ${status.state}${why}`);
      }
      if (flags.check) requireNoAlarm(status);
    },
  });
}

function brokerAnswer(context: CliContext, status: GetStatusResponse__Output): Answer {
  return {
    text: () => statusText(context, status),
    get json() {
      omitFurtherDue(context, status);
      // The message's own JSON omits empty lists, but scripts iterate over `alarms`.
      return { ...JSON.parse(json(status)), alarms: alarmsIn(status) };
    },
  };
}

const MIB = 1024 * 1024;

function statusText(context: CliContext, status: GetStatusResponse__Output): string {
  const refused = Object.entries(status.refusedHandshakes ?? {});
  const reads = Object.entries(status.reads ?? {});
  const sections = [
    alarmsText(healthText(status), status),
    fields([
      ['state', status.state],
      ['not serving', status.notServing],
      ['version', status.version],
      ['node', nodeText(status.node)],
      ['isolation', isolationText(status.processes)],
      ['policy', status.policyHash],
      ['policy loaded', status.policyLoadedAt],
      // One policy error per line.
      ['policy refused', status.policyRefusal.split('\n')],
      ['cluster', clusterText(status)],
      ['log', status.origin],
      ['log entries', `${status.logSize} (${status.checkpointSize} covered by a signed checkpoint)`],
      [
        'completeness proof',
        status.headsSize === 0 ? '' : `for each caller, up to entry ${status.headsSize}`,
      ],
      ['log witnessed', status.witnesses.length === 0 ? '' : `${status.witnessedSize} entries, by a quorum`],
      ...status.witnesses.map(
        ({ name, treeSize, cosignedAt }) =>
          [
            'witness',
            `${name}: ${treeSize === 0 ? 'nothing cosigned since startup' : `${treeSize} entries, at ${cosignedAt}`}`,
          ] as const,
      ),
      ['log failure', status.auditFailure],
      ['clock', clockUncertaintyText(status.clock)],
      ['unseen time', unseenTimeText(status.clock)],
      ['software and settings', `recorded in log entry ${status.softwareGeneration}`],
      ['reads', reads.map(([method, count]) => `${method} ${count}`).join(', ')],
      ['refused handshakes', refused.map(([reason, count]) => `${reason} ${count}`).join(', ')],
    ]),
    table(
      ['PROCESS', 'PID', 'UID', 'STATE', 'RESTARTS', 'MEMORY'],
      status.processes.map((p) => [
        p.role,
        p.pid,
        p.uid,
        p.state,
        p.restarts,
        `${Math.round(p.residentBytes / MIB)} MiB`,
      ]),
    ),
    table(
      ['TRUST DOMAIN', 'X.509 ROOTS', 'JWT KEYS', 'SEQUENCE', 'BUNDLE SOURCE'],
      status.trustDomains.map((d) => [
        d.name,
        d.x509Authorities,
        d.jwtAuthorities,
        d.sequence || '-',
        d.source,
      ]),
    ),
    sinkTable(status.sinks),
    publicationText(status.publication),
    tokenTable(context, status.tokens),
    freezeTable(status.freezes),
  ];
  return sections.filter((section) => section !== '').join('\n');
}

function isolationText(processes: GetStatusResponse__Output['processes']): string {
  const broker = processes.find(({ role }) => role === 'broker');
  if (broker === undefined) return '';
  if (broker.uid === 0 && processes.some(({ uid }) => uid !== 0)) {
    return 'a user for each child process; the broker process runs as root';
  }
  return `all processes are user id ${broker.uid}; native code in any of them can reach the PINs, the state and the audit log`;
}

function nodeText(node: GetStatusResponse__Output['node']): string {
  if (!node) return '';
  return `${node.version}, FIPS mode ${node.fips ? 'on' : 'off'}${node.needsRestart ? ', restart needed' : ''}`;
}

function sinkTable(sinks: GetStatusResponse__Output['sinks']): string {
  if (sinks.length === 0) return '';
  return table(
    ['SINK', 'FORMAT', 'MANDATORY', 'STATE', 'NEXT ENTRY', 'WAITING', 'LAG', 'QUEUE'],
    sinks.map((s) => [
      s.name,
      s.format,
      s.isMandatory ? 'yes' : 'no',
      s.state,
      s.nextLeaf,
      s.waiting,
      `${s.lagSeconds} s`,
      `${Math.ceil(s.queueBytes / 1024)} KiB`,
    ]),
  );
}

function publicationText(publication: GetStatusResponse__Output['publication']): string {
  if (!publication) return '';
  const answers = Object.entries(publication.answers ?? {});
  const crls = publication.crls
    .filter(({ isServed }) => isServed)
    .map((crl) => [crl.url, `${crl.key}#${crl.version}`, crl.number, crl.revoked, crl.nextUpdate]);
  return [
    table(
      ['PUBLISHED AT', 'KEYS', 'MAX AGE'],
      publication.keySets.map(({ url, keys, maxAgeSeconds }) => [
        url,
        keys,
        formatDuration(maxAgeSeconds * 1000),
      ]),
    ),
    crls.length === 0 ? '' : table(['CRL', 'ISSUER', 'NUMBER', 'REVOKED', 'NEXT UPDATE'], crls),
    fields([
      ['responses', answers.map(([status, count]) => `${status} ${count}`).join(', ')],
      ['not published', publication.leftOut.map((key) => `${key} (does not sign)`).join(', ')],
    ]),
  ].join('');
}
