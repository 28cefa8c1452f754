/** Implements `Admin.RebuildAuditIndex` and the audited, scoped `Audit.Query`, `Count` and `Tail`. */

import { setTimeout as sleep } from 'node:timers/promises';
import { compileScope } from '../../../../policy/rule/scope.ts';
import { conditionsOf, type Filter, TAIL_CALLS_FILTER } from '../../../audit/query/filter.ts';
import {
  DEFAULT_LIMIT,
  type LoggedEntry,
  type LogQueries,
  MAX_GROUPINGS,
  MAX_LIMIT,
} from '../../../audit/query/queries.ts';
import { mayMatchRepeats } from '../../../audit/query/request-counts.ts';
import type { LogReader } from '../../../audit/reader/log-reader.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { KeyCatalog } from '../../../keys/key-catalog.ts';
import type { Call } from '../../../keyuse/idempotency/call.ts';
import type { QueryRequest__Output } from '../../../proto/gen/lastmile/v1/QueryRequest.ts';
import { withCallSignal } from '../../wire/call-signal.ts';
import { formerMembersOf, type OtherMemberServices } from '../final-log-service.ts';
import { truncateForAudit } from '../free-text.ts';
import type { OperatorMethods, Permission } from '../operator-methods.ts';
import { enforcedRestrictions, type RestrictionServices } from './enforced-restrictions.ts';
import { explainEntry, type StoredPolicy } from './explain-entry.ts';
import { recordedFilter, requestedDimension, requestedFilter } from './requested-filter.ts';

export type QueryableLog = Pick<LogReader, 'size' | 'queries' | 'history' | 'rebuildIndex'>;

const TAIL_POLL_MS = 100;

interface QueryServices extends OtherMemberServices, RestrictionServices {
  readonly catalog: Pick<KeyCatalog, 'find' | 'versions'>;
  readonly reader: QueryableLog;
  readonly audit: { readonly origin: string };
  readonly storedPolicy?: StoredPolicy;
}

export function serveAuditQueries(
  { serve, auditRead, change, flushRefusals }: OperatorMethods,
  services: QueryServices,
): void {
  const { reader: log, audit, storedPolicy, otherOrigins, otherAddresses } = services;
  const hasKey = (key: string): boolean => services.catalog.versions(key).length > 0;

  function runQuery<T>(
    permission: Permission,
    call: Call,
    query: (log: LogQueries) => Promise<T>,
  ): Promise<T> {
    return withCallSignal(call, (signal) =>
      query(log.queries({ inScope: scopeOf(permission), signal, stopAt: halfTime(call) })),
    );
  }

  serve('Audit', 'Query', async (request, permission, call) => {
    const { limit, fromLeaf: from, before, oldestFirst, withTotal } = request;
    const filter = queryFilter(request);
    // Programs that use only the older fields expect the newest entry to be a request's own.
    const wantsRepeats = Boolean(request.filter) || request.kind === 'refusals';
    if (wantsRepeats && mayMatchRepeats(filter)) await flushRefusals();
    await auditRead(permission, {
      ...recordedNames(filter),
      ...recordedFilter(filter),
      ...recordedRange(request),
      limit,
      restrictions: request.restrictions.length || undefined,
    });
    const { entries, rest, isTotalExact, ...answer } = await runQuery(permission, call, (queries) =>
      queries.page(filter, {
        from,
        before: before || undefined,
        limit: Math.min(limit || DEFAULT_LIMIT, MAX_LIMIT),
        oldestFirst,
        withTotal,
      }),
    );
    return {
      ...answer,
      ...(request.explain &&
        entries[0] &&
        (await explainEntry(entries[0].bytes, permission.decision, storedPolicy, hasKey))),
      origin: audit.origin,
      enforced: enforcedRestrictions(services, request.restrictions, permission),
      start: await log.history.start(),
      otherOrigins: otherOrigins(),
      otherAddresses: otherAddresses(),
      formerMembers: await formerMembersOf(services),
      entries: entries.map(entryMessage),
      totalIsExact: isTotalExact,
      continueFrom: rest?.from ?? 0,
      continueBefore: rest?.before ?? 0,
    };
  });

  serve('Audit', 'Count', async (request, permission, call) => {
    const filter = requestedFilter(request.filter);
    if (
      request.by.filter((name) => name !== 'decision').length > MAX_GROUPINGS ||
      new Set(request.by).size < request.by.length
    )
      throw new Failure(
        'REQUEST_INVALID',
        `by accepts at most ${MAX_GROUPINGS} dimensions, without duplicates`,
      );
    const by = request.by.map(requestedDimension);
    if (mayMatchRepeats(filter)) await flushRefusals();
    await auditRead(permission, {
      ...recordedFilter(filter),
      ...recordedRange(request),
      by: by.join().slice(0, 1024).toWellFormed(),
    });
    const { rest, ...answer } = await runQuery(permission, call, (queries) =>
      queries.count(filter, by, { from: request.fromLeaf, before: request.before || undefined }),
    );
    return {
      ...answer,
      start: await log.history.start(),
      otherOrigins: otherOrigins(),
      formerMembers: await formerMembersOf(services),
      continueBefore: rest?.before ?? 0,
    };
  });

  serve('Audit', 'Tail', async (request, permission, call) => {
    const wanted = requestedFilter(request.filter);
    if (request.fromLeaf > log.size)
      throw new Failure(
        'REQUEST_INVALID',
        `the log has only ${log.size} entries: it is another log, or an older copy`,
      );
    await auditRead(permission, { ...recordedFilter(wanted), from: request.fromLeaf });
    const filter = { allOf: [wanted], not: TAIL_CALLS_FILTER };
    const pageFrom = (from: number, limit: number) =>
      log
        .queries({ inScope: scopeOf(permission), stopAt: halfTime(call) })
        .page(filter, { from, limit, oldestFirst: true });
    const { entries, rest, logSize, prunedBefore } = await pageFrom(request.fromLeaf, MAX_LIMIT);
    let next = rest?.from ?? logSize;
    let isReady = entries.length > 0 || rest !== undefined;
    // Leave new entries for the next call, because the caller may lose its role or be frozen while waiting.
    while (!isReady && !call.aborted && !call.isHurried && performance.now() + TAIL_POLL_MS < call.answerBy) {
      await sleep(TAIL_POLL_MS);
      if (next === log.size) continue;
      const page = await pageFrom(next, 1);
      isReady = page.entries.length > 0;
      if (!isReady) next = page.rest?.from ?? page.logSize;
    }
    return {
      entries: entries.map(entryMessage),
      continueFrom: next,
      logSize: entries.length > 0 ? logSize : log.size,
      prunedBefore,
    };
  });

  serve('Admin', 'RebuildAuditIndex', async ({ fromLeaf }, permission, call) => {
    if (fromLeaf > log.size) throw new Failure('REQUEST_INVALID', `the log has only ${log.size} entries`);
    const stopAt = halfTime(call);
    const isOver = () => call.aborted || call.isHurried || performance.now() >= stopAt;
    const { value } = await change(permission, { from: fromLeaf }, () => log.rebuildIndex(fromLeaf, isOver));
    return { continueFrom: value ?? 0, logSize: log.size };
  });
}

/** Combines `filter` with the request's older single-value fields using AND. */
function queryFilter(request: QueryRequest__Output): Filter {
  const { workload, key, decision, operation, kind, credential, onBehalfOf, since, until, filter } = request;
  const version = String(request.keyVersion || '');
  const conditions = Object.entries({
    workload,
    key,
    decision,
    operation,
    kind,
    credential,
    onBehalfOf,
    version,
  })
    .filter(([, value]) => value !== '')
    .map(([dimension, value]) => ({ dimension, values: [value] }));
  if (conditions.length === 0 && since === '' && until === '') return requestedFilter(filter);
  return requestedFilter({ conditions, since, until, allOf: filter ? [filter] : [], anyOf: [], noneOf: [] });
}

/** For the query's audit entry. Each name is empty unless the filter names exactly one. */
function recordedNames(filter: Filter): Record<'workload' | 'key', string> {
  const conditions = conditionsOf(filter);
  const single = (name: string): string => {
    const values = conditions.find(({ dimension }) => dimension === name)?.values;
    return values?.length === 1 ? truncateForAudit(values[0]!) : '';
  };
  return { workload: single('workload'), key: single('key') };
}

/** @throws Failure if an index is too large for a log or an audit entry */
function recordedRange({ fromLeaf, before }: { readonly fromLeaf: number; readonly before: number }) {
  if (!Number.isSafeInteger(fromLeaf) || !Number.isSafeInteger(before))
    throw new Failure('REQUEST_INVALID', 'leaf indexes must be below 2^53');
  return { from: fromLeaf || undefined, before: before || undefined };
}

function scopeOf({ decision: { scope } }: Permission) {
  return scope === undefined ? undefined : compileScope(scope);
}

/** The second half of the call's time is reserved for finishing the current step and responding. */
function halfTime(call: Call): number {
  return (performance.now() + call.answerBy) / 2;
}

function entryMessage({ leafIndex, bytes }: LoggedEntry) {
  return { leafIndex, entry: bytes };
}
