/** Implements the RPCs that list, acknowledge and expect anomaly findings, within the scope of the caller's role. */

import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseInstant } from '../../../../policy/names/instant.ts';
import { parseSpiffeIdPattern } from '../../../../policy/rule/pattern.ts';
import { compileScope, spiffeIdOrUndefined } from '../../../../policy/rule/scope.ts';
import type { FormerLog } from '../../../audit/query/queries.ts';
import type { LogReader } from '../../../audit/reader/log-reader.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { messageOf } from '../../../base/unknown.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { type ExpectedPattern, MAX_PATTERN_MS } from '../../../incident/anomaly/expected.ts';
import { SIGNALS } from '../../../incident/anomaly/signals.ts';
import { parseFindingId } from '../../../incident/findings/finding-id.ts';
import type { AnomalyMonitor } from '../../../incident/findings/monitor.ts';
import { type FindingRecord, scopedKeyOf } from '../../../incident/findings/records.ts';
import type { ExpectFindingsRequest__Output } from '../../../proto/gen/lastmile/v1/ExpectFindingsRequest.ts';
import type { Freezes } from '../../../state/freezes.ts';
import { formerMembersOf, type OtherMemberServices } from '../final-log-service.ts';
import { truncateForAudit } from '../free-text.ts';
import { type OperatorMethods, type Permission, requireReason } from '../operator-methods.ts';

interface FindingServices extends OtherMemberServices {
  readonly reader: Pick<LogReader, 'history'>;
  readonly audit: { readonly origin: string };
  readonly freezes: Pick<Freezes, 'isFrozen'>;
}

const MAX_IDS = 100;
const MAX_PATTERNS = 100;
const MAX_WORKLOADS_BYTES = 2048;
const EXPECTABLE: readonly string[] = SIGNALS.filter((signal) => signal !== 'canary');
/** Half of a gateway frame. */
const MAX_RESPONSE_BYTES = 1024 * 1024;
const CATCH_UP_MS = 2000;

export function serveFindings(
  { serve, auditRead, change, position }: OperatorMethods,
  monitor: AnomalyMonitor,
  { reader, audit, freezes, otherOrigins, formerMembers }: FindingServices,
): void {
  function visibleTo({ decision }: Permission): FindingRecord[] {
    const inScope = compileScope(decision.scope);
    return monitor.findings().filter((one) => inScope({ subject: one.workload, key: scopedKeyOf(one) }));
  }

  /** Removes this broker's origin. An id with another origin keeps it, and so matches no finding. */
  function localId(text: string): string {
    const { id, origin } = parseFindingId(text);
    return origin === audit.origin ? id : text;
  }

  serve('Audit', 'ListFindings', async (request, permission) => {
    const { id, workload, includeAcknowledged } = request;
    if (workload !== '' && spiffeIdOrUndefined(workload) === undefined)
      throw new Failure('REQUEST_INVALID', 'workload must be a SPIFFE ID');
    await auditRead(permission, { id: truncateForAudit(id), workload: truncateForAudit(workload) });
    const isCurrent = await Promise.race([
      monitor.check().then(() => true),
      sleep(CATCH_UP_MS, false, { ref: false }),
    ]);
    const matching = visibleTo(permission)
      .filter((one) => (id === '' ? includeAcknowledged || !one.acknowledged : one.id === localId(id)))
      .filter((one) => workload === '' || one.workload === workload)
      .reverse();
    let bytes = 0;
    const findings = matching.filter((one) => {
      bytes += Buffer.byteLength(JSON.stringify(one));
      return bytes <= MAX_RESPONSE_BYTES;
    });
    const status = monitor.status();
    if (!isCurrent)
      status.problems.push(`the anomaly detector has not read the last ${status.behind} entries yet`);
    if (findings.length < matching.length)
      status.problems.push(`only the newest ${findings.length} of ${matching.length} findings are listed`);
    status.problems.push(...(await formerMembersOf({ formerMembers })).flatMap(unlistedFindings));
    return {
      ...status,
      findings,
      expected: permission.decision.scope === undefined ? monitor.patterns.active(Date.now()) : [],
      scoped: permission.decision.scope !== undefined,
      origin: audit.origin,
      otherOrigins: otherOrigins(),
      start: await reader.history.start(),
    };
  });

  serve('Admin', 'AcknowledgeAnomalies', async (request, permission) => {
    requireReason(request.reason);
    if (request.ids.length === 0 || request.ids.length > MAX_IDS)
      throw new Failure('REQUEST_INVALID', `name 1 to ${MAX_IDS} findings`);
    const visible = visibleTo(permission);
    const named = [...new Set(request.ids.map(localId))].map((id) => {
      const found = visible.find((one) => one.id === id);
      if (found !== undefined) return found;
      throw unknownFinding(id, otherOrigins());
    });
    const ids = named.filter(({ acknowledged }) => !acknowledged).map(({ id }) => id);
    const detail = { ids, why: request.reason, misuse: request.misuse || undefined };
    // The outcome entry is the change itself.
    const { leafIndex } = await change(permission, detail, () => undefined);
    await monitor.apply(leafIndex);
    await monitor.share();
    const workloads = [...new Set(named.map(({ workload }) => workload))];
    const frozenWorkloads = workloads.filter((workload) => freezes.isFrozen('workload', workload));
    return { ids, frozenWorkloads, log: position(leafIndex) };
  });

  serve('Admin', 'ExpectFindings', async (request, permission) => {
    requireReason(request.reason);
    if (permission.decision.scope !== undefined)
      throw invalid('expected patterns need a role without a scope');
    const active = monitor.patterns.active(Date.now());
    const ended = active.find(({ id }) => id === request.end);
    if (request.end !== '' && !ended)
      throw invalid(`there is no active pattern ${truncateForAudit(request.end)}`);
    if (!ended && active.length >= MAX_PATTERNS)
      throw invalid(`${MAX_PATTERNS} patterns are active: end one first`);
    const pattern = ended
      ? { ...ended, until: new Date().toISOString() }
      : newPattern(request, permission.caller.identity.spiffeId.id);
    const { leafIndex } = await change(permission, { pattern, why: request.reason }, () => undefined);
    await monitor.apply(leafIndex);
    await monitor.share();
    const { id, until } = pattern;
    return { id, until, log: position(leafIndex), pendingOrigins: monitor.sharing?.lacking(id) ?? [] };
  });
}

const invalid = (text: string): Failure => new Failure('REQUEST_INVALID', text);

function unknownFinding(id: string, members: readonly string[]): Failure {
  const fact = `this broker has no finding ${truncateForAudit(id)}: none was acknowledged`;
  const { origin = '' } = parseFindingId(id);
  return invalid(members.includes(origin) ? `${fact}; connect to ${origin} instead` : fact);
}

function newPattern(
  { signals, workloads, max, until, reason }: ExpectFindingsRequest__Output,
  by: string,
): ExpectedPattern {
  if (signals.includes('canary')) throw invalid('a request for a canary key is never expected');
  if (signals.length === 0 || !signals.every((signal) => EXPECTABLE.includes(signal)))
    throw invalid(`each signal must be one of ${EXPECTABLE.join(', ')}`);
  if (workloads.length === 0 || workloads.join().length > MAX_WORKLOADS_BYTES)
    throw invalid(`name at least one workload, in at most ${MAX_WORKLOADS_BYTES} characters`);
  for (const workload of workloads) {
    try {
      parseSpiffeIdPattern(workload);
    } catch (error) {
      throw invalid(`the workload ${truncateForAudit(workload)} ${messageOf(error)}`);
    }
  }
  if (!Number.isSafeInteger(max) || max < 1) throw invalid('max must be a positive integer');
  const [now, end = 0] = [Date.now(), parseInstant(until)];
  if (end <= now || end > now + MAX_PATTERN_MS) throw invalid('the expiry must be in the next 400 days');
  return {
    id: `expected-${randomBytes(6).toString('hex')}`,
    signals: [...new Set(signals)],
    workloads,
    max,
    since: new Date(now).toISOString(),
    until: new Date(end).toISOString(),
    by,
    reason,
  };
}

/** A broker's findings leave with it. They count as missing until an administrator has dealt with its log. */
function unlistedFindings({ origin, hasNeverRun, finalRoot, isLost }: FormerLog): string[] {
  if (hasNeverRun || finalRoot || isLost) return [];
  return [
    `the findings of the former member ${origin} are only in its log: review them with ${lastmile`audit query --operation anomaly.finding --directory DIR`}, then run ${lastmile`cluster final-log DIR --reason '…'`}`,
  ];
}
