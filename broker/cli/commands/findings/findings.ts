/** Implements `lastmile findings`, which lists, shows and acknowledges the anomaly detector's findings. */

import type { Command } from 'commander';
import { firstEntries } from '../../../audit/query/queries.ts';
import { commandName, lastmile, lastmileLine } from '../../../base/command-hint.ts';
import { advice, suggest, type Text } from '../../../common/advice.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import {
  citedCaller,
  patternText,
  responseText,
  severityText,
} from '../../../evidence/document/finding-text.ts';
import type { Broker } from '../../../evidence/query/cluster-client.ts';
import { hasAllFindings } from '../../../evidence/query/findings-coverage.ts';
import { isDenial } from '../../../evidence/shared/denied-request.ts';
import { severityOf } from '../../../incident/anomaly/severity.ts';
import type { AnomalyFinding__Output } from '../../../proto/gen/lastmile/v1/AnomalyFinding.ts';
import type { ListFindingsResponse__Output } from '../../../proto/gen/lastmile/v1/ListFindingsResponse.ts';
import { brokerQueries } from '../../investigation/query/broker-queries.ts';
import { CLUSTER } from '../../investigation/query/cluster.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { paragraph, wrappedFields } from '../../shared/layout.ts';
import { json } from '../../shared/output.ts';
import { addExpectedFindings } from './expected-findings.ts';
import { findingSteps } from './steps.ts';

export function addFindings(program: Command, context: CliContext): void {
  const findings = program.command('findings').description('Review the anomalies that the broker detected.');

  const add = commandsOf(findings, context);
  add('list', {
    description:
      'List open findings, newest first, and expected patterns. Exit code 5 if findings may be missing, as when a broker of the cluster was not read. For auditors and operators.',
    options: {
      '--workload <id>': 'only findings about this SPIFFE ID',
      '--all': 'include acknowledged and expected findings',
    },
    examples: ['lastmile findings list --all'],
    connection: CLUSTER,
    run: ({ client }, { flags: { workload = '', all = false } }) =>
      client.audit('ListFindings', { workload, includeAcknowledged: all }),
    json: withLists,
    text(answer, { flags }) {
      const none = noneText(answer, flags.all === true ? 'findings' : 'open findings');
      return `${answer.findings.map(summary).join('\n') || none}\n${wrapped(coverage(answer))}`;
    },
    verdict: (answer) => requireComplete(answer),
  });

  add('show', {
    description: 'Show one finding, with its entries and the next steps. For auditors and operators.',
    arguments: { '<id>': 'id of the finding' },
    examples: ['lastmile findings show canary-1234'],
    connection: CLUSTER,
    prepare({ args: { id } }) {
      if (/^[a-z-]+-\d+(?:@.+)?$/.test(id)) return;
      throw new CliError(EXIT.usage, 'a finding id looks like canary-1234');
    },
    async run({ client, brokers }, { args: { id } }) {
      const answer = await client.audit('ListFindings', { id });
      const [finding] = answer.findings;
      if (finding === undefined) {
        requireComplete(answer, `${id} was not found, but findings may be missing`);
        throw new CliError(EXIT.failed, `there is no finding ${id}${answer.scoped ? ' in your scope' : ''}`, {
          advice: `list the findings with ${lastmile`findings list --all`}`,
        });
      }
      const holder = brokers.find(({ origin }) => origin === answer.origin) ?? brokers[0]!;
      const entries = await citedEntries(holder, finding.leaves);
      const address = brokers.length > 1 ? holder.address : undefined;
      return { finding, origin: answer.origin, entries, address };
    },
    json: ({ finding, entries }) => ({ ...JSON.parse(json(finding)), entries }),
    text: ({ finding, origin, entries, address }) => details(finding, origin, entries, address),
    omissions: ({ finding: { count, leaves } }) => [
      {
        what: 'further occurrences',
        count: Math.max(0, count - leaves.length),
        advice: `search for them with ${commandName('audit query')}`,
      },
    ],
  });

  add('acknowledge', {
    description: 'Close findings. They stay in the audit log, and no freeze is lifted. For operators.',
    arguments: { '<id...>': 'ids of the findings' },
    options: {
      '--reason <text>': { help: 'explanation, recorded in the audit log', required: true },
      '--misuse': 'do not learn the behaviour as normal, and report it again',
    },
    examples: ['lastmile findings acknowledge first-use-1234 --reason "planned, CHG-12"'],
    connection: CLUSTER,
    run: ({ client }, { args, flags: { reason, misuse = false } }) =>
      client.admin('AcknowledgeAnomalies', { ids: [...args.id], reason, misuse }),
    text(answer) {
      const closed =
        answer.ids.length === 0 ? 'already acknowledged' : `acknowledged ${answer.ids.join(', ')}`;
      return wrapped([
        `${closed}; log entry ${answer.log?.leafIndex}`,
        ...answer.frozenWorkloads.map(
          (id) => advice`${id} is still frozen: see ${suggest(lastmileLine`freezes`)}`,
        ),
      ]);
    },
  });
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
      const { peer, credential } = entry === undefined ? {} : citedCaller(entry);
      cited.push({ leaf, peer, credential });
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
  return acknowledged ? described : described + findingSteps(finding, address);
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

function noneText(answer: ListFindingsResponse__Output, what: string): string {
  if (!hasAllFindings(answer)) return `INCOMPLETE: there may be ${what} that are not listed.\n`;
  return answer.scoped ? `No ${what} in your scope.\n` : `No ${what}.\n`;
}

function requireComplete(answer: ListFindingsResponse__Output, text = 'findings may be missing'): void {
  if (!hasAllFindings(answer)) throw new CliError(EXIT.incomplete, text);
}

function wrapped(texts: readonly Text[], indent = ''): string {
  return texts.map((text) => paragraph(indent, text)).join('');
}

function verdictOf({ misuse, expected }: AnomalyFinding__Output): string {
  if (expected) return 'expected';
  return misuse ? 'acknowledged as misuse' : 'acknowledged';
}
