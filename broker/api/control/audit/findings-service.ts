/** Implements the RPCs that list and acknowledge anomaly findings, within the scope of the caller's role. */

import { setTimeout as sleep } from 'node:timers/promises';
import { compileScope, spiffeIdOrUndefined } from '../../../../policy/rule/scope.ts';
import type { LogReader } from '../../../audit/reader/log-reader.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { AnomalyMonitor } from '../../../incident/findings/monitor.ts';
import { type FindingRecord, scopedKeyOf } from '../../../incident/findings/records.ts';
import type { AcknowledgeAnomaliesRequest__Output } from '../../../proto/gen/lastmile/v1/AcknowledgeAnomaliesRequest.ts';
import type { ListFindingsRequest__Output } from '../../../proto/gen/lastmile/v1/ListFindingsRequest.ts';
import type { Freezes } from '../../../state/freezes.ts';
import { startOfLog } from '../log-start.ts';
import {
  type OperatorMethods,
  type Permission,
  requireReason,
  truncateForAudit,
} from '../operator-methods.ts';

interface FindingServices {
  readonly reader: Pick<LogReader, 'questions'>;
  readonly audit: { readonly origin: string };
  readonly freezes: Pick<Freezes, 'isFrozen'>;
  readonly otherOrigins?: () => readonly string[];
}

const MAX_IDS = 100;
/** Half of a gateway frame. */
const MAX_RESPONSE_BYTES = 1024 * 1024;
const CATCH_UP_MS = 2000;

export function serveFindings(
  { serve, auditRead, change, position }: OperatorMethods,
  monitor: AnomalyMonitor,
  { reader, audit, freezes, otherOrigins }: FindingServices,
): void {
  function visibleTo({ decision }: Permission): FindingRecord[] {
    const inScope = compileScope(decision.scope);
    return monitor.findings().filter((one) => inScope({ subject: one.workload, key: scopedKeyOf(one) }));
  }

  serve<ListFindingsRequest__Output>('Audit', 'ListFindings', async (request, permission) => {
    const { id, workload, includeAcknowledged } = request;
    if (workload !== '' && spiffeIdOrUndefined(workload) === undefined)
      throw new Failure('REQUEST_INVALID', 'workload must be a SPIFFE ID');
    await auditRead(permission, { id: truncateForAudit(id), workload: truncateForAudit(workload) });
    const isCurrent = await Promise.race([
      monitor.check().then(() => true),
      sleep(CATCH_UP_MS, false, { ref: false }),
    ]);
    const matching = visibleTo(permission)
      .filter((one) => (id === '' ? includeAcknowledged || !one.acknowledged : one.id === id))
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
    return {
      ...status,
      findings,
      scoped: permission.decision.scope !== undefined,
      origin: audit.origin,
      otherOrigins: otherOrigins?.() ?? [],
      start: await startOfLog(reader),
    };
  });

  serve<AcknowledgeAnomaliesRequest__Output>('Admin', 'AcknowledgeAnomalies', async (request, permission) => {
    requireReason(request.reason);
    if (request.ids.length === 0 || request.ids.length > MAX_IDS)
      throw new Failure('REQUEST_INVALID', `name 1 to ${MAX_IDS} findings`);
    const visible = visibleTo(permission);
    const named = [...new Set(request.ids)].map((id) => {
      const found = visible.find((one) => one.id === id);
      if (found !== undefined) return found;
      throw new Failure(
        'REQUEST_INVALID',
        `this broker has no finding ${truncateForAudit(id)}: none was acknowledged`,
      );
    });
    const ids = named.filter(({ acknowledged }) => !acknowledged).map(({ id }) => id);
    const detail = { ids, why: truncateForAudit(request.reason), misuse: request.misuse || undefined };
    // The outcome entry is the change itself.
    const { leafIndex } = await change(permission, detail, () => undefined);
    await monitor.acknowledged(leafIndex);
    const workloads = [...new Set(named.map(({ workload }) => workload))];
    const frozenWorkloads = workloads.filter((workload) => freezes.isFrozen('workload', workload));
    return { ids, frozenWorkloads, log: position(leafIndex) };
  });
}
