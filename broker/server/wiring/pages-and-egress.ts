/** Builds the approval pages and the egress process that sends notifications. */

import { type RoleUsers, treeRoot } from '../../../hsm-adapters/processes/isolation.ts';
import { BoundedMap } from '../../../policy/names/bounded-map.ts';
import type { Notification, NotificationType } from '../../api/egress/notification.ts';
import type { EgressProcess } from '../../api/egress/parent/egress-supervisor.ts';
import { DEFAULT_RETRIES } from '../../api/egress/protocol.ts';
import type { GatewayEvents } from '../../api/gateway/parent/gateway-supervisor.ts';
import { httpsOrigin } from '../../api/gateway/protocol.ts';
import type { RelyingParty } from '../../approvals/signatures/passkey.ts';
import type { ApprovalNotification as ApprovalNotice } from '../../approvals/views/approval-view.ts';
import { statePath } from '../../common/state-files/names.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { sha256Text } from '../../keys/algorithms.ts';
import type { LastmileConfig } from '../config/config.ts';
import { EgressReloader } from '../reload/egress-reloader.ts';
import type { PagesDependencies } from './approver-pages.ts';
import { loadPagesCode } from './optional-features.ts';

export type PagesWiring = { readonly [Name in 'onPage' | 'onPagesGone']: NonNullable<GatewayEvents[Name]> };

export interface PagesAndEgress {
  /** The WebAuthn relying party. Undefined if the pages are disabled, in which case passkeys are not accepted. */
  readonly party: RelyingParty | undefined;
  /** Returns the address of an approval's page, or undefined if the pages are disabled. */
  readonly approvalLink: (id: string) => string | undefined;
  /** Undefined while no notification destination is configured. */
  readonly notify: ((notice: ApprovalNotice) => Promise<void>) | undefined;
  /** Sends a notification on a best-effort basis. It never throws, since `status` reports the same condition. */
  enqueueNotification(
    type: Notification['type'],
    data: Notification['data'],
    onDelivered?: (destination: string) => void,
  ): void;
  readonly egress: EgressProcess | undefined;
  readonly egressReloader: EgressReloader;
  pages(needs: PagesDependencies): PagesWiring | undefined;
  /** Reports the pages' bound port. This fixes their origin, after which passkeys are accepted. */
  setPagesPort(port: number): void;
  close(): Promise<void>;
}

export function openPagesAndEgress(
  config: LastmileConfig,
  users: Pick<RoleUsers, 'courier'>,
  log: Log,
): PagesAndEgress {
  const { pages } = config.listen;
  const origins: string[] = [];
  // With port 0, the origin is unknown until the socket is bound.
  const known = pages?.publicPort ?? pages?.address.port ?? 0;
  if (pages !== undefined && known !== 0) origins.push(httpsOrigin(pages.name, known));
  const party = pages && { id: pages.name, origins, hasRandomPort: known === 0 };
  const listeners = new BoundedMap<string, (destination: string) => void>(DEFAULT_RETRIES.maxQueued);
  const egressReloader = new EgressReloader(config, {
    queueDirectory: statePath(config.state, 'egressQueue'),
    user: users.courier,
    root: treeRoot(),
    onOutcome: ({ what, notice, destination }) => {
      if (what === 'delivered') listeners.get(notice)?.(destination);
    },
    log,
  });
  return {
    party,
    approvalLink: (id) => origins[0] && approvalUrl(origins[0], id),
    egressReloader,
    get egress() {
      return egressReloader.egress;
    },
    get notify() {
      const egress = egressReloader.notices;
      return egress && ((notice: ApprovalNotice) => egress.enqueueNotification(toNotice(notice, origins[0])));
    },
    enqueueNotification: (type, data, onDelivered) => {
      // The ID is stable across restarts, so that receivers can deduplicate.
      const id = sha256Text(Buffer.from(JSON.stringify([type, data])));
      if (onDelivered) listeners.set(id, onDelivered);
      egressReloader.notices
        ?.enqueueNotification({
          id,
          type,
          timestamp: new Date().toISOString(),
          data,
        })
        .catch((error: unknown) =>
          log('warn', 'cannot send a notification', { type, ...data, error: String(error) }),
        );
    },
    pages: (needs) => {
      if (pages === undefined || party === undefined) return undefined;
      const served = loadPagesCode().then(({ approverPages }) => approverPages(needs, party, log));
      return {
        onPage: async (call) => (await served).call(call),
        onPagesGone: () => void served.then((open) => open.onGatewayExit()),
      };
    },
    setPagesPort: (port) => {
      if (pages !== undefined && origins.length === 0) origins.push(httpsOrigin(pages.name, port));
    },
    close: () => egressReloader.close(),
  };
}

const TYPES: Readonly<Record<ApprovalNotice['kind'], NotificationType>> = {
  opened: 'approval.opened',
  reminder: 'approval.reminder',
  approved: 'approval.approved',
  'vote-lost': 'approval.vote-lost',
  rejected: 'approval.rejected',
  withdrawn: 'approval.withdrawn',
  expired: 'approval.expired',
  'emergency-used': 'emergency.used',
};

function approvalUrl(pagesOrigin: string, id: string): string {
  return `${pagesOrigin}/#${id}`;
}

/** Builds the external notification. Its `data` omits the request's content, the voters and all free text. */
export function toNotice(notice: ApprovalNotice, pagesOrigin: string | undefined): Notification {
  return {
    id: notice.id,
    type: TYPES[notice.kind],
    timestamp: notice.at,
    data: {
      approval: notice.approval,
      origin: notice.origin,
      ...notice.source,
      requester: notice.requester,
      ...(notice.onBehalfOf === undefined ? {} : { onBehalfOf: notice.onBehalfOf }),
      operation: notice.operation,
      key: notice.key,
      ...(notice.keyVersion === undefined ? {} : { keyVersion: notice.keyVersion }),
      rule: notice.rule,
      notAfter: notice.notAfter,
      approvals: notice.approvals,
      needed: notice.approvalsNeeded,
      ...(notice.openSeats === undefined ? {} : { openSeats: notice.openSeats }),
      ...(notice.waitsUntil === undefined ? {} : { waitsUntil: notice.waitsUntil }),
      ...(notice.repeats === undefined ? {} : { repeats: notice.repeats.id }),
      groups: notice.groups.join(' '),
      emergency: notice.isEmergency,
      ...(pagesOrigin === undefined ? {} : { url: approvalUrl(pagesOrigin, notice.approval) }),
    },
    chat: {
      approvedBy: notice.approvedBy.join(', '),
      lostVotes: notice.lostVotes.join(', '),
      rejectedBy: notice.rejectedBy,
      stillNeeds: notice.stillNeeds,
      rejectionReason: notice.rejectedBy && notice.reason,
      earlierRejectedBy: notice.repeats?.by,
      earlierRejectionReason: notice.repeats?.reason,
      ticket: notice.ticket,
      reason: notice.claimedReason,
    },
  };
}
