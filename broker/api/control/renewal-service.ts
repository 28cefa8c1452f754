/** Lists the lines of renewals, and implements Admin.DismissCertificates. */

import { lastmile } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { LineMonitor } from '../../keyuse/renewal/line-monitor.ts';
import type { RenewalLines__Output } from '../../proto/gen/lastmile/v1/RenewalLines.ts';
import type { RequestOf } from '../../proto/message-types.ts';
import type { RenewalDismissal } from '../../state/tables/renewal-dismissal-rows.ts';
import { truncateForAudit } from './free-text.ts';
import { type OperatorMethods, requireReason } from './operator-methods.ts';

export interface RenewalServices {
  readonly monitor: Pick<LineMonitor, 'all' | 'dismissals' | 'dismiss' | 'undoDismissals'>;
  readonly clients: {
    due(): readonly { readonly id: string; readonly notAfter: number }[];
    dismiss(id: string, notAfter: number): Promise<void>;
  };
}

type Request = RequestOf<'Admin', 'DismissCertificates'>;

/** These must fit a response and an audit entry. */
const MAX_LINES = 5000;
const MAX_NAMES = 20;
const KEY = /^[0-9a-f]{64}$/;

const invalid = (why: string): Failure => new Failure('REQUEST_INVALID', why);

export function describeRenewals({ monitor }: RenewalServices): RenewalLines__Output {
  const all = monitor.all();
  const lines = all
    .slice(0, MAX_LINES)
    .map(({ renewedAt, notAfter, ...line }) => ({ ...line, renewedAtMs: renewedAt, notAfterMs: notAfter }));
  return { lines, omitted: all.length - lines.length };
}

export function serveDismissals(
  { serve, change, position }: OperatorMethods,
  services: RenewalServices,
): void {
  const { monitor } = services;
  serve('Admin', 'DismissCertificates', async (request, permission) => {
    const { names, undo, reason } = request;
    requireValid(request);
    const candidates = undo ? monitor.dismissals() : stoppedLines(services, request);
    const lines = candidates.filter(({ firstKey }) => names.includes(firstKey));
    const clients = undo ? [] : services.clients.due().filter(({ id }) => names.includes(id));
    requireFound(request, [...lines.map(({ firstKey }) => firstKey), ...clients.map(({ id }) => id)]);
    const detail = {
      why: reason,
      action: undo ? 'undo' : 'dismiss',
      lines: lines.map((line) => ({ ...line })),
      clients: clients.map(({ id, notAfter }) => ({ id, notAfter })),
    };
    const { leafIndex } = await change(permission, detail, async () => {
      if (undo) return await monitor.undoDismissals(lines);
      await monitor.dismiss(lines);
      for (const { id, notAfter } of clients) await services.clients.dismiss(id, notAfter);
    });
    return { log: position(leafIndex) };
  });
}

function requireValid({ names, reason, undo, replacedBy }: Request): void {
  requireReason(reason);
  if (names.length === 0 || names.length > MAX_NAMES) throw invalid(`give 1 to ${MAX_NAMES} names`);
  if (replacedBy === '') return;
  if (undo) throw invalid('give either undo or replaced_by');
  if (![replacedBy, ...names].every((key) => KEY.test(key))) {
    throw invalid('replaced_by and each name with it must be the hex SHA-256 of a public key');
  }
  if (names.includes(replacedBy)) throw invalid('a line cannot replace itself');
}

/** Leaves out a line that is renewing, because its dismissal would hide a stop that nobody has seen yet. */
function stoppedLines({ monitor }: RenewalServices, { replacedBy }: Request): RenewalDismissal[] {
  return monitor
    .all()
    .filter(({ state }) => state !== 'renewing')
    .map(({ workload, firstKey, renewedAt }) => ({ workload, firstKey, renewedAt, replacedBy }));
}

function requireFound({ names, undo }: Request, found: readonly string[]): void {
  const missing = names.find((name) => !found.includes(name));
  if (missing === undefined) return;
  const problem = undo
    ? 'is not the first key of a dismissed line of renewals'
    : 'is neither the first key of a line that has stopped renewing, nor a client whose certificate is due at this broker';
  throw invalid(
    `${JSON.stringify(truncateForAudit(missing))} ${problem}: ${lastmile`status --certificates`} lists them`,
  );
}
