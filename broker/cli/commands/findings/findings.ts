/** Implements `lastmile findings`, which lists, shows and acknowledges the anomaly detector's findings. */

import type { Command } from 'commander';
import { firstEntries } from '../../../audit/query/queries.ts';
import { lastmile, lastmileLine } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { severityOf } from '../../../incident/anomaly/severity.ts';
import type { AnomalyFinding__Output } from '../../../proto/gen/lastmile/v1/AnomalyFinding.ts';
import type { ListFindingsResponse__Output } from '../../../proto/gen/lastmile/v1/ListFindingsResponse.ts';
import { patternText, responseText, severityText } from '../../document/finding-text.ts';
import { brokerQueries } from '../../investigation/query/broker-queries.ts';
import { withCluster } from '../../investigation/query/cluster.ts';
import type { Broker } from '../../investigation/query/cluster-client.ts';
import { type ConnectionFlags, withConnection } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { isDenial } from '../../shared/denied-request.ts';
import { paragraph, wrappedFields } from '../../shared/layout.ts';
import { json, printable, write } from '../../shared/output.ts';
import { addExpectedFindings } from './expected-findings.ts';

export function addFindings(program: Command, context: CliContext): void {
  const findings = program.command('findings').description('Review the anomalies that the broker detected.');

  const list = findings
    .command('list')
    .description(
      'List open findings, newest first, and expected patterns. Exit code 5 if findings may be missing, as when a broker of the cluster was not read. For auditors and operators.',
    )
    .option('--workload <id>', 'only findings about this SPIFFE ID')
    .option('--all', 'include acknowledged and expected findings')
    .addHelpText('after', '\nExample:\n  lastmile findings list --all\n')
    .action(async (flags: ConnectionFlags & { readonly workload?: string; readonly all?: boolean }) => {
      const request = { workload: flags.workload ?? '', includeAcknowledged: flags.all === true };
      const answer = await withCluster(context, flags, ({ client }) => client.audit('ListFindings', request));
      const none = noneText(answer, flags.all === true ? 'findings' : 'open findings');
      const text = `${answer.findings.map(summary).join('\n') || none}\n${wrapped(coverage(answer))}`;
      await write(context.stdout, flags.json === true ? json(withLists(answer)) : text);
      requireComplete(answer);
    });
  withConnection(list, context);

  const show = findings
    .command('show')
    .description('Show one finding, with its entries and the next steps. For auditors and operators.')
    .argument('<id>', 'id of the finding')
    .addHelpText('after', '\nExample:\n  lastmile findings show canary-1234\n')
    .action(async (id: string, flags: ConnectionFlags) => {
      if (!/^[a-z-]+-\d+(?:@.+)?$/.test(id))
        throw new CliError(EXIT.usage, 'a finding id looks like canary-1234');
      const { answer, entries, address } = await withCluster(context, flags, async ({ client, brokers }) => {
        const answer = await client.audit('ListFindings', { id });
        const holder = brokers.find(({ origin }) => origin === answer.origin) ?? brokers[0]!;
        return {
          answer,
          entries: await citedEntries(holder, answer.findings[0]?.leaves ?? []),
          address: brokers.length > 1 ? holder.address : undefined,
        };
      });
      const [finding] = answer.findings;
      if (finding === undefined) {
        requireComplete(answer, `${id} was not found, but findings may be missing`);
        throw new CliError(EXIT.failed, `there is no finding ${id}${answer.scoped ? ' in your scope' : ''}`, {
          advice: `list the findings with ${lastmile`findings list --all`}`,
        });
      }
      await write(
        context.stdout,
        flags.json === true
          ? json({ ...JSON.parse(json(finding)), entries })
          : details(finding, answer.origin, entries, address),
      );
    });
  withConnection(show, context);

  const acknowledge = findings
    .command('acknowledge')
    .description('Close findings. They stay in the audit log, and no freeze is lifted. For operators.')
    .argument('<id...>', 'ids of the findings')
    .requiredOption('--reason <text>', 'explanation, recorded in the audit log')
    .option('--misuse', 'do not learn the behaviour as normal, and report it again')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile findings acknowledge first-use-1234 --reason "planned, CHG-12"\n',
    )
    .action(
      async (
        ids: string[],
        flags: ConnectionFlags & { readonly reason: string; readonly misuse?: boolean },
      ) => {
        const answer = await withCluster(context, flags, ({ client }) =>
          client.admin('AcknowledgeAnomalies', { ids, reason: flags.reason, misuse: flags.misuse === true }),
        );
        const closed =
          answer.ids.length === 0 ? 'already acknowledged' : `acknowledged ${answer.ids.join(', ')}`;
        const text = wrapped([
          `${closed}; log entry ${answer.log?.leafIndex}`,
          ...answer.frozenWorkloads.map((id) => `${id} is still frozen: see ${lastmile`freezes`}`),
        ]);
        await write(context.stdout, flags.json === true ? json(answer) : text);
      },
    );
  withConnection(acknowledge, context);
  addExpectedFindings(findings, context);
}

interface CitedEntry {
  readonly leaf: number;
  readonly peer?: string | undefined;
  readonly credential?: string | undefined;
}

/** An entry that is pruned, or that the role may not read, has only its leaf index. */
async function citedEntries({ client }: Broker, leaves: readonly number[]): Promise<CitedEntry[]> {
  const log = brokerQueries(client);
  const cited: CitedEntry[] = [];
  try {
    for (const leaf of leaves) {
      const entry = (await firstEntries(log, {}, { from: leaf, before: leaf + 1 })).entries[0]?.entry;
      cited.push({ leaf, peer: entry?.peer, credential: entry?.credential });
    }
  } catch (error) {
    if (!isDenial(error)) throw error;
  }
  return leaves.map((leaf, i) => cited[i] ?? { leaf });
}

/** A decoded message omits its empty lists, which would break `jq '.findings[]'`. */
function withLists(answer: ListFindingsResponse__Output): object {
  const { findings, problems, otherOrigins, expected } = answer;
  return { ...answer, expected, findings, problems, otherOrigins };
}

function summary(finding: AnomalyFinding__Output): string {
  const { id, signal, lastAt, count, frozen, acknowledged, workload, text } = finding;
  const marks = [
    severityOf(finding),
    count > 1 && `${count} times`,
    frozen && 'froze the workload',
    acknowledged && verdictOf(finding),
  ];
  return (
    wrapped([[id, signal, lastAt, ...marks].filter(Boolean).join('  ')]) + wrapped([workload, text], '  ')
  );
}

function details(
  finding: AnomalyFinding__Output,
  origin: string,
  entries: readonly CitedEntry[],
  address?: string,
): string {
  const sources = Map.groupBy(
    entries,
    ({ peer, credential }) =>
      `${peer ? ` from ${peer}` : ''}${credential ? ` with credential ${credential}` : ''}`,
  );
  const { id, workload, firstAt, acknowledged } = finding;
  const closed = `${finding.acknowledgedAt} by ${finding.acknowledgedBy}: ${finding.acknowledgedReason}`;
  const described = wrappedFields([
    ['finding', `${id} (${acknowledged ? verdictOf(finding) : 'open'})`],
    ['signal', finding.signal],
    ['severity', severityText(finding)],
    ['workload', workload],
    ['key', finding.key],
    ['explanation', finding.text],
    ['seen', finding.count > 1 ? `${finding.count} times, from ${firstAt} to ${finding.lastAt}` : firstAt],
    ...[...sources].map(([source, own]): [string, string] => [
      'entries',
      own.map(({ leaf }) => `#${leaf}`).join(', ') + source,
    ]),
    ['log', origin],
    ['action', responseText(finding)],
    ['acknowledged', acknowledged ? closed : ''],
  ]);
  return acknowledged ? described : described + stepsText(finding, address);
}

/** Commands are not wrapped, so that they can be copied. */
function stepsText(finding: AnomalyFinding__Output, address?: string): string {
  const { id, workload, leaves, frozen } = finding;
  const first = leaves[0] ?? finding.leafIndex;
  const steps = {
    'Next steps': [
      address ? lastmileLine`audit show ${first} --control ${address}` : lastmileLine`audit show ${first}`,
      lastmileLine`audit impact --workload ${workload}`,
    ],
    'If this is misuse, freeze the workload and follow the steps of its impact report': [
      ...(frozen ? [] : [lastmileLine`freeze workload ${workload} --reason ${id}`]),
      lastmileLine`findings acknowledge ${id} --misuse --reason '…'`,
    ],
    'Only if the owner confirms the use, have the detector learn it as normal': [
      lastmileLine`findings acknowledge ${id} --reason '…'`,
      ...(frozen ? [lastmileLine`unfreeze workload ${workload} --reason '…'`] : []),
    ],
  };
  return Object.entries(steps)
    .map(([title, lines]) => `\n${title}:\n${lines.map((line) => `  ${printable(line)}\n`).join('')}`)
    .join('');
}

function coverage(answer: ListFindingsResponse__Output): string[] {
  const { state, learningUntil, origin, detectingSince, scoped, otherOrigins, problems } = answer;
  return [
    ...answer.expected.map(patternText),
    `Detector: ${state}${learningUntil && ` until ${learningUntil}`}, on ${origin}.`,
    ...(detectingSince && state !== 'off' ? [`Entries before ${detectingSince} were only learnt from.`] : []),
    ...(scoped ? ['Only findings within the scope of your role are listed.'] : []),
    ...(otherOrigins.length > 0
      ? [
          `Findings of ${otherOrigins.join(', ')} are not listed: add their addresses to \`controls\` in your client profile.`,
        ]
      : []),
    ...problems.map((problem) => `warning: ${problem}`),
  ];
}

function isComplete({ problems, otherOrigins }: ListFindingsResponse__Output): boolean {
  return problems.length === 0 && otherOrigins.length === 0;
}

function noneText(answer: ListFindingsResponse__Output, what: string): string {
  if (!isComplete(answer)) return `INCOMPLETE: there may be ${what} that are not listed.\n`;
  return answer.scoped ? `No ${what} in your scope.\n` : `No ${what}.\n`;
}

function requireComplete(answer: ListFindingsResponse__Output, text = 'findings may be missing'): void {
  if (!isComplete(answer)) throw new CliError(EXIT.incomplete, text);
}

function wrapped(texts: readonly string[], indent = ''): string {
  return texts.map((text) => paragraph(indent, text)).join('');
}

function verdictOf({ misuse, expected }: AnomalyFinding__Output): string {
  if (expected) return 'expected';
  return misuse ? 'acknowledged as misuse' : 'acknowledged';
}
