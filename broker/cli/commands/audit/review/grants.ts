/** Defines `lastmile audit grants`, which says who gave a workload access. */

import { type Command, InvalidArgumentError } from 'commander';
import type { AccessLine } from '../../../../../policy/diff/logged-lines.ts';
import { keysOf } from '../../../../../policy/review/key-users.ts';
import { powersBeyond } from '../../../../../policy/review/person-access.ts';
import { spiffeIdOrUndefined } from '../../../../../policy/rule/scope.ts';
import { authorText, overrideText } from '../../../../audit/entry/policy-author.ts';
import { type Gap, textsOf } from '../../../../audit/history/verdict.ts';
import { formatTime } from '../../../../evidence/document/format.ts';
import { modelIfReadable } from '../../../../evidence/query/active-policy.ts';
import { gapAdvice } from '../../../../evidence/query/gap-remedies.ts';
import type { OpenHistory } from '../../../../evidence/query/open-log.ts';
import {
  type UnknownName,
  unknownNames,
  unknownNamesJson,
  unknownNameText,
} from '../../../../evidence/query/unknown-names.ts';
import { type Grant, grantsOf } from '../../../../evidence/reports/access-history/grants.ts';
import type { LinkedPerson } from '../../../../evidence/reports/linked-powers.ts';
import { storedPolicy } from '../../../../evidence/reports/stored-policy.ts';
import { someOf } from '../../../../evidence/shared/lists.ts';
import { timeOrAgo } from '../../../input/time.ts';
import { requireCompleteListing } from '../../../investigation/query/gap-output.ts';
import { ALSO, HISTORY } from '../../../investigation/query/open-history.ts';
import { notIncludedText } from '../../../reports/linked-powers-text.ts';
import { commandsOf } from '../../../runner/runner.ts';
import type { CliContext } from '../../../shared/context.ts';
import { paragraph } from '../../../shared/layout.ts';

interface Grants {
  readonly workload: string;
  readonly since: string | undefined;
  readonly changes: readonly Grant[];
  readonly gaps: readonly Gap[];
  readonly advice: readonly string[];
  /** Absent unless a running broker has reported it. */
  readonly now?: Present | undefined;
  readonly unknownNames?: readonly UnknownName[];
}

/** The keys that the workload can use now or is blocked from, the kinds of its own freezes, and its roles. */
type Present = Readonly<Record<'usable' | 'blocked' | 'frozen' | 'roles', readonly string[]>> & {
  readonly linkedPeople: readonly LinkedPerson[];
};

/** The number of changes in a summary, and of the lines for each. */
const BRIEF = 4;

export function addAuditGrants(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('grants', {
    summary: 'show who gave a workload access',
    description:
      'List the policy changes that gave a workload access to keys or took it away, newest first, with their authors and approvers, and the keys that it can use now. Requires a role that can read the whole log. Exit code 5 if a change may be missing.',
    options: {
      '--workload <spiffe-id>': { help: "the workload's SPIFFE ID", parse: oneSpiffeId, required: true },
      '--since <time>': { help: 'ignore earlier changes: RFC 3339, or a time ago', parse: timeOrAgo },
      ...ALSO,
    },
    examples: ['lastmile audit grants --workload spiffe://example.org/ns/payments/sa/api'],
    connection: HISTORY,
    async run(opened, { flags: { workload, since } }): Promise<Grants> {
      const { history, brokers } = opened;
      const { found, gaps } = await history.ask(
        (_log, logs) => grantsOf(logs, { workload, since }, (hash) => storedPolicy(brokers, hash)),
        { about: 'all-entries', since },
      );
      // A broker's retention keeps every activation.
      const missing = gaps.filter(({ cause }) => cause !== 'pruned' || brokers.length === 0);
      const asked = found.changes.some((grant) => names(grant, workload))
        ? []
        : [{ kind: 'workload', name: workload } as const];
      return {
        workload,
        since,
        changes: found.changes,
        gaps: [...missing, ...found.gaps],
        advice: found.advice,
        now: await presentAccess(opened, workload),
        ...unknownNamesJson(await unknownNames(opened, asked)),
      };
    },
    json: ({ advice: _, ...grants }) => grants,
    text: (grants) => grantsText(grants, Number.POSITIVE_INFINITY),
    brief: (grants) => grantsText(grants, BRIEF),
    verdict: ({ gaps, changes, advice }) =>
      requireCompleteListing(context, gaps, changes.filter(isGain).length, (open) => [
        ...gapAdvice(open),
        ...advice,
      ]),
  });
}

function oneSpiffeId(text: string): string {
  if (spiffeIdOrUndefined(text) !== undefined) return text;
  throw new InvalidArgumentError('Give one SPIFFE ID, such as spiffe://example.org/workload/orders.');
}

async function presentAccess({ client }: OpenHistory, workload: string): Promise<Present | undefined> {
  const model = await modelIfReadable(client);
  if (model === undefined) return undefined;
  return {
    ...keysOf(model, workload, model.permissions.of(workload)),
    frozen: model.frozen.ofIdentity(workload),
    roles: model.rolesOf(workload).map(({ id }) => id),
    linkedPeople: powersBeyond(model, workload),
  };
}

/** False if only a wildcard matches the workload, which a mistyped name may do too. */
function names({ access }: Grant, workload: string): boolean {
  return access.some(({ workloads }) => workloads === workload);
}

function isGain({ access }: Grant): boolean {
  return access.some(({ change }) => change === 'gains');
}

function grantsText(grants: Grants, most: number): string {
  const { workload, changes, gaps, now, unknownNames: unknown = [] } = grants;
  const older = changes.length - most;
  return [
    ...textsOf(gaps).map((message) => paragraph('INCOMPLETE: ', message)),
    paragraph('', [conclusion(grants), ...unknown.map(unknownNameText)].join(' '), 2),
    now === undefined || unknown.length > 0 ? '' : paragraph('Now: ', presentText(now, most)),
    notIncludedText(now?.linkedPeople ?? []),
    ...changes.slice(0, most).map((grant) => `\n${changeText(grant, workload, most)}`),
    older > 0 ? `\nand ${older} older; --details lists them\n` : '',
  ].join('');
}

function conclusion({ workload, since, changes, gaps }: Grants): string {
  const period = since === undefined ? '' : ` since ${formatTime(since)}`;
  const authors = changes.filter(isGain).map(authorText);
  if (authors.length === 0) {
    return `No policy change${gaps.length > 0 ? ' that could be read' : ''}${period} gave ${workload} access to a key.`;
  }
  const hasLost = changes[0]?.access.some(({ change }) => change === 'loses');
  const latest = hasLost ? ' The latest change took access away.' : '';
  return `${workload} was given access${period} by ${someOf(authors)}.${latest}`;
}

function presentText({ usable, blocked, frozen, roles }: Present, most: number): string {
  const sentences = [
    frozen.length > 0 ? 'it is frozen, and' : 'it',
    usable.length > 0 ? `can use ${someOf(usable, most)}.` : 'can use no key.',
    blocked.length > 0 ? `Permitted, but frozen or closed: ${someOf(blocked, most)}.` : '',
    roles.length > 0 ? `Its roles: ${roles.join(', ')}.` : '',
  ];
  return sentences.filter(Boolean).join(' ');
}

function changeText(grant: Grant, workload: string, most: number): string {
  const { time, leaf, origin, proposedBy, approvedBy, reason, access } = grant;
  const entry = origin ? `${leaf} of ${origin}` : leaf;
  const byline = `${grant.isAnnounced ? 'announced by' : 'by'} ${authorText(grant)}${overrideText(grant.overridden)}`;
  const lineOf = ({ workloads, change, what }: AccessLine): string =>
    workloads === workload ? `${change} ${what}` : `${workloads} ${change} ${what}`;
  const lines = [
    ...access.slice(0, most).map(lineOf),
    access.length > most ? `and ${access.length - most} more; --details lists them` : '',
    proposedBy ? `proposed by: ${proposedBy}` : '',
    approvedBy.length > 0 ? `approved by: ${approvedBy.join(', ')}` : '',
    reason && `reason: ${reason}`,
  ];
  return [
    paragraph('', `${formatTime(time, 'second')}, entry ${entry}, ${byline}`, 4),
    ...lines.filter(Boolean).map((line) => paragraph('  ', line, 4)),
  ].join('');
}
