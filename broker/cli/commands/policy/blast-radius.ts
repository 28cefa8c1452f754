/** Implements `lastmile policy blast-radius`, which bounds the operations available to a compromised workload. */

import type { Command } from 'commander';
import { formatDuration } from '../../../../policy/names/duration.ts';
import type { SpiffeId } from '../../../../policy/names/spiffe-id.ts';
import { operationsIssuing, operationsReturning } from '../../../../policy/operations.ts';
import type { AccessModel } from '../../../../policy/review/access-model.ts';
import type { Period } from '../../../../policy/review/blast-radius.ts';
import { powersBeyond } from '../../../../policy/review/person-access.ts';
import { spiffeIdOrUndefined } from '../../../../policy/rule/scope.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { type Access, modelOf } from '../../../evidence/query/active-policy.ts';
import { type UnknownName, unknownNames, unknownNamesJson } from '../../../evidence/query/unknown-names.ts';
import { seconds } from '../../input/arguments.ts';
import { type HistoryFlags, withHistory } from '../../investigation/query/open-history.ts';
import { reviewedPolicy } from '../../investigation/query/reviewed-policy.ts';
import { unknownNamesText } from '../../investigation/query/unknown-names-text.ts';
import { notIncludedText } from '../../reports/linked-powers-text.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { wrappedOnTerminal } from '../../shared/layout.ts';
import { printable, table } from '../../shared/output.ts';
import { omitFromText } from './text-cuts.ts';

const MAX_ROWS = 50;
const MAX_SECONDS = 7 * 86_400;
/** Irreversible harm comes first: a disclosed plaintext or data key cannot be revoked. */
const BY_SEVERITY = new Set([
  ...operationsReturning('plaintext'),
  ...operationsReturning('data-key'),
  'sign',
  ...operationsIssuing('certificate'),
  ...operationsReturning('signature'),
  ...operationsReturning('mac'),
]);

export function addBlastRadius(policy: Command, context: CliContext): void {
  commandsOf(policy, context)('blast-radius', {
    summary: 'estimate the damage that a compromised workload could do',
    description:
      "Show an upper bound on the operations that an attacker with a workload's identity could perform in the next hour. It accounts for rules, existing keys, freezes and granted approvals. Requires a role that can read the whole audit log.",
    arguments: { '<workload...>': 'SPIFFE ID of each workload' },
    options: {
      '--within <duration>': { help: 'length of the period, up to 7d; default 1h', parse: seconds },
      '--policy <file>': 'evaluate this policy instead of the active one',
    },
    examples: ['lastmile policy blast-radius spiffe://example.org/ns/payments/sa/api'],
    connection: CONTROL,
    prepare({ args, flags: { within = 3600 } }) {
      if (within > MAX_SECONDS) throw new CliError(EXIT.usage, '--within is at most 7d');
      return { within, ids: args.workload.map(workloadId) };
    },
    async run(client, { flags, prepared: { within, ids } }) {
      const access = await client.audit('GetAccess', {});
      const { loaded, hash } = await reviewedPolicy(context, flags.policy, access);
      const model = modelOf(loaded, access);
      const period = { from: model.now, to: model.now + within * 1000 };
      const workloads = ids.map((id) => radiusOf(id, model, access, period));
      const unknown = unknownNamesJson(await unknownAmong(context, flags, ids));
      return { policy: hash, from: access.now, to: new Date(period.to).toISOString(), workloads, ...unknown };
    },
    text: ({ from, to, policy: hash, workloads, unknownNames: unknown = [] }, { context }) => [
      unknownNamesText(unknown),
      wrappedOnTerminal(`${from} to ${to}, policy ${hash}\n`),
      ...workloads.map((radius) => radiusText(context, radius)),
      '\nThe bounds assume that all limits are unused. Rows with the same rule may share a limit.\n',
    ],
  });
}

function workloadId(text: string): SpiffeId {
  const id = spiffeIdOrUndefined(text);
  if (id === undefined || id.segments.length === 0)
    throw new CliError(EXIT.usage, `${printable(text)} is not the SPIFFE ID of one workload`);
  return id;
}

/** The bounds need only one broker, so a failure to open the cluster's history must not fail the command. */
async function unknownAmong(
  context: CliContext,
  flags: HistoryFlags,
  ids: readonly SpiffeId[],
): Promise<UnknownName[]> {
  const asked = ids.map(({ id }) => ({ kind: 'workload', name: id }) as const);
  try {
    return await withHistory(context, flags, undefined, (opened) => unknownNames(opened, asked));
  } catch (error) {
    if (error instanceof LastmileError || error instanceof CliError) return [];
    throw error;
  }
}

function radiusOf({ id }: SpiffeId, model: AccessModel, access: Access, period: Period) {
  const rank = (operation: string): number => [...BY_SEVERITY, operation].indexOf(operation);
  const reaches = [...model.permissions.of(id)]
    .map((permission) => model.reachOf(id, permission, period))
    .sort((a, b) => rank(a.operation) - rank(b.operation));
  const {
    alone = [],
    withApprovers = [],
    stopped = [],
  } = Object.groupBy(reaches, ({ stoppedBy, quorum }) => {
    if (stoppedBy !== '') return 'stopped';
    return quorum === '' ? 'alone' : 'withApprovers';
  });
  const roles = model.rolesOf(id).map(({ id: role, methods }) => ({ role, methods }));
  const approved = access.granted
    .filter(({ requester }) => requester === id)
    .map((one) => {
      const stop = stopped.find(({ rule, key }) => rule === one.rule && key === one.key);
      return { ...one, stoppedBy: stop?.stoppedBy ?? '' };
    });
  return {
    workload: id,
    frozen: model.frozen.ofIdentity(id),
    roles,
    alone,
    approved,
    withApprovers,
    stopped,
    linkedPeople: powersBeyond(model, id),
  };
}

function radiusText(context: CliContext, radius: ReturnType<typeof radiusOf>): string {
  const { workload, roles, alone, approved, withApprovers, stopped, linkedPeople } = radius;
  function section<Row>(title: string, head: string[], rows: Row[], cells: (row: Row) => string[]): string {
    if (rows.length === 0) return '';
    omitFromText(context, `rows of "${title}" for ${workload}`, rows, MAX_ROWS);
    return `\n${title} (${rows.length}):\n${table(head, rows.slice(0, MAX_ROWS).map(cells))}`;
  }
  const head = ['OPERATION', 'KEY', 'AT MOST', 'OPEN', 'RULE', 'ONLY WITH'];
  const cells = ({
    operation,
    key,
    maxCalls,
    maxBytes,
    openMs,
    rule,
    quorum,
    terms,
  }: (typeof alone)[number]) => [
    operation,
    key || '-',
    [maxCalls && `${maxCalls} calls`, maxBytes && `${maxBytes} bytes`].filter(Boolean).join(', ') ||
      'no limit',
    formatDuration(Math.ceil(openMs / 60_000) * 60_000),
    rule,
    [quorum, ...terms].filter(Boolean).join('; '),
  ];
  const sections = [
    section('Through its roles', ['ROLE', 'METHODS'], roles, ({ role, methods }) => [
      role,
      methods.join(', '),
    ]),
    section('Without approval', head, alone, cells),
    section(
      'Approved already',
      ['OPERATION', 'KEY', 'AT MOST', 'CONTENT', 'UNTIL', 'APPROVAL'],
      approved,
      (one) => [
        one.operation,
        one.key || '-',
        `${one.uses} uses`,
        one.anyContent ? 'any' : 'as shown',
        one.stoppedBy === '' ? one.notAfter : `${one.notAfter}, but ${one.stoppedBy}`,
        one.id,
      ],
    ),
    section('With approval', head, withApprovers, cells),
    section('Blocked in this period', ['OPERATION', 'KEY', 'RULE', 'WHY'], stopped, (one) => [
      one.operation,
      one.key || '-',
      one.rule,
      one.stoppedBy,
    ]),
  ];
  const mark = radius.frozen.length > 0 ? ' (frozen)' : '';
  const leftOut = notIncludedText(linkedPeople);
  const verdict = linkedPeople.length === 0 ? 'nothing' : 'with this ID alone';
  const none = `${verdict}: it has no role, and no rule gives it a key that is usable now\n`;
  return `\n${workload}${mark}\n${leftOut}${sections.join('') || none}`;
}
