/** Implements `lastmile audit access-review`, which compares permitted key access with actual use, or reviews one key. */

import type { Command } from 'commander';
import type { LoadedPolicy } from '../../../../../policy/load/load.ts';
import { OPERATION_ALGORITHMS, OPERATIONS, TYPED_OPERATIONS } from '../../../../../policy/operations.ts';
import { AccessModel } from '../../../../../policy/review/access-model.ts';
import { reviewAccess, type SeenAccess, type Usage } from '../../../../../policy/review/access-review.ts';
import type { KeyAbility, Permission, Permissions } from '../../../../../policy/review/permissions.ts';
import { CATALOG_RECORD } from '../../../../audit/entry/entry-details.ts';
import { verdictOf } from '../../../../audit/history/verdict.ts';
import { type Dimension, valuesOf } from '../../../../audit/query/dimensions.ts';
import type { Filter } from '../../../../audit/query/filter.ts';
import { findMigrations, MIGRATION_OPERATIONS, type Migrator } from '../../../../audit/query/migrations.ts';
import { countAll, type LogQueries } from '../../../../audit/query/queries.ts';
import { type Access, modelOf } from '../../../../evidence/query/active-policy.ts';
import type { OpenHistory } from '../../../../evidence/query/open-log.ts';
import { timeOrAgo } from '../../../input/time.ts';
import { requireComplete } from '../../../investigation/query/gap-output.ts';
import { ALSO, HISTORY } from '../../../investigation/query/open-history.ts';
import { reviewedPolicy } from '../../../investigation/query/reviewed-policy.ts';
import { unknownNamesText } from '../../../investigation/query/unknown-names-text.ts';
import { keyReviewScreen, keyReviewText } from '../../../reports/access-review/key-access.ts';
import { commandsOf } from '../../../runner/runner.ts';
import type { CliContext } from '../../../shared/context.ts';
import type { FlagsOf } from '../../../shared/options.ts';
import { oneKey, reviewKey } from './key-review.ts';
import {
  type PastInputs,
  type PastReview,
  pastCaveats,
  pastHeading,
  reviewAt,
  type WithoutPolicy,
  withoutPolicyText,
} from './past-review.ts';
import { onePerson, personScreen, personText, reviewPerson } from './person-review.ts';
import { reviewPeriod } from './pruned-period.ts';
import { reviewText } from './review-text.ts';

const OPTIONS = {
  '--key <name>': {
    help: 'show who can use this key now, approve for it, rotate or destroy it, or change its rules',
    parse: oneKey,
    conflicts: ['directory'],
  },
  '--person <name>': {
    help: "show all the powers of a person, given an approver's id or any of their SPIFFE IDs",
    parse: onePerson,
    conflicts: ['directory', 'key', 'since'],
  },
  '--at <time>': {
    help: 'review the access of a past time: RFC 3339, or a time ago',
    parse: timeOrAgo,
  },
  '--since <time>': {
    help: 'start of the review period: RFC 3339, or a time ago; default 90d before its end',
    parse: timeOrAgo,
  },
  '--policy <file>':
    "review this policy instead of the active one; required with --directory; with --at, the text of that time's policy",
  ...ALSO,
} as const;

type Activity = Pick<Usage, 'uses' | 'lastUsed'>;

interface ReviewedPeriod {
  readonly since: string;
  readonly until: string | undefined;
}

export type UseReview = Awaited<ReturnType<typeof review>>;

type Review = UseReview | Awaited<ReturnType<typeof reviewKey | typeof reviewPerson>>;

type Answer = Review | (Review & PastReview) | WithoutPolicy;

type Flags = Omit<FlagsOf<typeof OPTIONS>, 'policy'> & { readonly policy?: string | undefined };

const PERIOD_MS = 90 * 86_400_000;
const USES: Filter = { kind: 'key-use', decision: 'allow', operation: OPERATIONS };

export function addAccessReview(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('access-review', {
    summary: 'find unused permissions, or show the powers over a key or of a person',
    description:
      'Compare the key access that the policy permits with the uses in the audit log, listing unused permissions first, then approvers and roles. With --key, show who has power over one key now, which of its limits are used up, and who last changed its access. With --person, show what one person can do under all the names that the policy links. Whatever is frozen is marked. Requires a role that can read the whole log. Without --key or --person, exit code 5 if the period starts before the log does, or a broker of the cluster was not read. With --at, exit code 5 if a part of the access at that time is not known.',
    options: OPTIONS,
    examples: [
      'lastmile audit access-review --since 90d',
      'lastmile audit access-review --key payments/jwt',
      'lastmile audit access-review --person alice',
      'lastmile audit access-review --key payments/jwt --at 2026-03-01',
    ],
    connection: HISTORY,
    async run(opened, { flags }): Promise<Answer> {
      const { at } = flags;
      if (at === undefined) return await reviewOf(context, flags, opened);
      const ofThatTime = { ...flags, policy: undefined };
      return await reviewAt(context, { ...flags, at }, opened, (past) =>
        reviewOf(context, ofThatTime, opened, past),
      );
    },
    text: (report, input) => headOf(report) + textOf(input.context, report, keyReviewText, personText),
    brief: (report, input) => headOf(report) + textOf(input.context, report, keyReviewScreen, personScreen),
    verdict: (report) => 'gaps' in report && requireComplete(report.gaps),
  });
}

function reviewOf(
  context: CliContext,
  flags: Flags,
  opened: OpenHistory,
  past?: PastInputs,
): Promise<Review> {
  const { key, person } = flags;
  if (person !== undefined) return reviewPerson(context, { ...flags, person }, opened, past);
  if (key === undefined) return review(context, flags, opened, past);
  return reviewKey(context, { ...flags, key }, opened, past);
}

/** The comparison with use prints its own gaps. */
function headOf(report: Answer): string {
  if (!('at' in report)) return '';
  return pastHeading(report) + ('unusedRules' in report ? '' : pastCaveats(report));
}

function textOf(
  context: CliContext,
  report: Answer,
  keyText: typeof keyReviewText,
  textOfPerson: typeof personText,
): string {
  if ('hasPolicy' in report) return withoutPolicyText(report);
  if ('person' in report) return textOfPerson(report);
  if (!('key' in report)) return reviewText(context, report);
  return report.unknownNames === undefined ? keyText(report) : unknownNamesText(report.unknownNames);
}

async function review(context: CliContext, flags: Flags, { history, client }: OpenHistory, past?: Access) {
  const { at: until } = flags;
  const end = until === undefined ? Date.now() : Date.parse(until);
  const { since = new Date(Math.max(0, end - PERIOD_MS)).toISOString() } = flags;
  const access = past ?? (await client?.audit('GetAccess', {}));
  const { loaded, hash } = await reviewedPolicy(context, flags.policy, access);
  const about = 'visible-entries';
  const report = await reviewPeriod(history, { about, since, until }, (log) =>
    compare(log, loaded, access, { since, until }),
  );
  const ever = verdictOf(await history.gaps({ about }), 'absence');
  const keysFrom = past ? 'history' : report.keysFrom;
  return { policy: hash, since, ...report, keysFrom, isWholeHistory: ever.status === 'complete' };
}

async function compare(
  log: LogQueries,
  loaded: LoadedPolicy,
  access: Access | undefined,
  period: ReviewedPeriod,
) {
  const { until } = period;
  const {
    groups: subjects,
    total: _entries,
    start: _start,
    ...coverage
  } = await countAll(log, { until }, ['workload']);
  /** Returns each group's count within the period, and its latest use before the period's end. */
  const activity = async (filter: Filter, by: readonly Dimension[]) => {
    const range = { before: coverage.logSize };
    const recent = await countAll(log, { ...filter, ...period }, by, range);
    const counts = new Map(recent.groups.map(({ values, count }) => [values.join('\n'), count]));
    const { groups } = await countAll(log, { ...filter, until }, by, range);
    return groups.map(({ values, lastAt }) => ({
      values,
      uses: counts.get(values.join('\n')) ?? 0,
      lastUsed: lastAt,
    }));
  };
  // A use on behalf of a subject needs the permissions of both.
  const usage = (await activity(USES, ['key', 'operation', 'workload', 'onBehalfOf'])).flatMap(
    ({ values: [key = '', operation = '', ...who], ...used }) =>
      who.filter(Boolean).map((workload) => ({ workload, key, operation, ...used })),
  );
  const model =
    access === undefined
      ? new AccessModel(loaded, { abilities: await inferredAbilities(log), frozen: [], now: Date.now() })
      : modelOf(loaded, access);
  const rules = new Map(
    (await activity(USES, ['rule'])).map(({ values: [rule = ''], ...used }) => [rule, used]),
  );
  await addMigrations(log, model.permissions, period, { usage, rules });
  const seen: SeenAccess = {
    workloads: [...subjects.flatMap(({ values }) => values), ...usage.map(({ workload }) => workload)].filter(
      (id) => id.startsWith('spiffe://'),
    ),
    usage,
    rules,
  };
  const acts = await activity({ kind: ['method', 'freeze', 'unfreeze', 'token'], decision: 'allow' }, [
    'rule',
    'workload',
  ]);
  return {
    ...coverage,
    keysFrom: access === undefined ? 'log' : 'catalog',
    frozen: model.frozen.all,
    frozenRules: model.frozen.all.filter(({ kind }) => kind === 'rule').map(({ subject }) => subject),
    ...reviewAccess(model, seen),
    approvals: model.approvals(),
    approvingAdministrators: model.approvingAdministrators(),
    roles: loaded.roles.map(({ id, members }) => {
      const active = acts
        .filter(({ values: [role], uses }) => role === id && uses > 0)
        .map(({ values: [, member = ''] }) => member);
      return {
        role: id,
        members: members.map(({ text }) => text),
        holders: members.map((member) => model.holderOf(member)),
        active,
        formerlyActive: active.filter((member) => !model.policy.ownRoles(member).includes(id)),
      };
    }),
  };
}

/** Counts a migration as a use of its read operation, and of each rule that may have allowed the half that its entry omits. */
async function addMigrations(
  log: LogQueries,
  permissions: Permissions,
  { since, until }: ReviewedPeriod,
  { usage, rules }: { usage: Usage[]; rules: Map<string, Activity> },
): Promise<void> {
  const granted = new Map<string, Permission[]>();
  const rulesFor = (workload: string, key: string, operation: string): string[] =>
    granted
      .getOrInsertComputed(workload, () => [...permissions.of(workload)])
      .filter((one) => one.key === key && one.operation === operation)
      .map(({ rule }) => rule.id);
  const withUse = (time: string, { uses, lastUsed }: Activity = { uses: 0, lastUsed: '' }): Activity => ({
    uses: uses + Number(time >= since),
    lastUsed: time > lastUsed ? time : lastUsed,
  });
  const reads = new Map<string, Usage>();
  const used = new Set(
    usage.filter(({ uses }) => uses > 0).map((one) => `${one.workload} ${one.key} ${one.operation}`),
  );
  // Ordinary rotations re-encrypt millions of records, so read them only if something would be called unused.
  const looksUnused = ({ spiffeId, key }: Migrator): boolean =>
    (used.has(`${spiffeId} ${key} re-encrypt`) ? MIGRATION_OPERATIONS : ['decrypt']).some((operation) =>
      rulesFor(spiffeId, key, operation).some(
        (rule) => !rules.get(rule)?.uses || !used.has(`${spiffeId} ${key} ${operation}`),
      ),
    );
  const mayRead = ({ spiffeId, key }: Migrator, operation: string) =>
    rulesFor(spiffeId, key, operation).length > 0;
  const isWanted = (one: Migrator) =>
    mayRead(one, 'decrypt-raw') || (mayRead(one, 'decrypt') && looksUnused(one));
  for await (const { spiffeId: workload, key, entry, read } of findMigrations(log, undefined, isWanted)) {
    if (until !== undefined && entry.time >= until) continue;
    const id = `${workload} ${key} ${read}`;
    reads.set(id, { workload, key, operation: read, ...withUse(entry.time, reads.get(id)) });
    for (const operation of [read, 're-encrypt']) {
      const candidates = rulesFor(workload, key, operation);
      if (valuesOf(entry, 'rule').some((logged) => candidates.includes(logged))) continue;
      for (const rule of candidates) rules.set(rule, withUse(entry.time, rules.get(rule)));
    }
  }
  for (const read of reads.values()) usage.push(read);
}

/** A copy of the log has no catalog, so keys and their algorithms are inferred from self-tests and uses. */
async function inferredAbilities(log: LogQueries): Promise<KeyAbility[]> {
  const { groups } = await countAll(
    log,
    {
      kind: ['key-use', 'key-proof'],
      decision: 'allow',
      not: { anyOf: [{ key: '' }, { operation: CATALOG_RECORD }] },
    },
    ['key', 'algorithm', 'operation'],
  );
  return [...Map.groupBy(groups, ({ values: [key = ''] }) => key)].flatMap(([key, own]) => {
    const named = own.flatMap(({ values: [, algorithm] }) => algorithm || []);
    const rawSigning = own.some(({ values: [, , operation] }) => operation === 'sign');
    const typedOnly = own.some(({ values: [, , operation] }) =>
      TYPED_OPERATIONS.some((one) => one === operation),
    );
    return OPERATIONS.map((operation) => {
      const algorithms = OPERATION_ALGORITHMS[operation].filter(
        (name) => named.length === 0 || named.includes(name),
      );
      return { key, operation, algorithms, rawSigning, typedOnly };
    });
  });
}
