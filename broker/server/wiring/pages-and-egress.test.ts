import { expect, test } from 'vitest';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { chatMessage } from '../../api/egress/child/chat.ts';
import {
  MAX_NOTIFICATION_BYTES,
  notificationBody,
  parseNotification,
  serializeNotification,
} from '../../api/egress/notification.ts';
import { egressAlarms } from '../../api/egress/parent/egress-alarms.ts';
import type { ApprovalNotification } from '../../approvals/views/approval-view.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { toNotice } from './pages-and-egress.ts';

const egressWarnings = (status) => warningsOf(egressAlarms(status));

const NOTICE: ApprovalNotification = {
  id: '0123456789abcdef0123456789abcdef:opened:1795248000000',
  kind: 'opened',
  at: '2026-11-21T08:00:00.000Z',
  approval: '0123456789abcdef0123456789abcdef',
  origin: 'example.org/lastmile/1',
  requester: 'spiffe://example.org/ns/treasury/sa/settle',
  operation: 'sign',
  key: 'treasury/settlement',
  rule: 'treasury-moves-funds',
  notAfter: '2026-11-21T08:15:00Z',
  approvals: 0,
  approvalsNeeded: 2,
  groups: ['treasury', 'board'],
  approvedBy: ['somebody'],
  lostVotes: [],
  claimedReason: 'what somebody claimed',
  ticket: 'somebody-1',
  isEmergency: false,
  reason: 'what somebody wrote',
};

test('a notification links to the approval and omits user-written text', () => {
  const notice = toNotice(NOTICE, 'https://approvals.example.org');
  expect(parseNotification(serializeNotification(notice))).toEqual(notice);
  expect(notice).toMatchObject({
    id: NOTICE.id,
    type: 'approval.opened',
    data: { groups: 'treasury board', needed: 2, url: `https://approvals.example.org/#${NOTICE.approval}` },
  });
  expect(notificationBody(notice)).not.toContain('somebody');
  expect(toNotice(NOTICE, undefined).data['url']).toBeUndefined();
});

test('an approval notification stays under the size limit even with maximum-length requester, key, rule and group names', () => {
  const long = toNotice(
    {
      ...NOTICE,
      requester: `spiffe://${'x'.repeat(2039)}`,
      key: 'k'.repeat(255),
      rule: 'r'.repeat(63),
      groups: Array(32).fill('g'.repeat(63)) as string[],
    },
    `https://${'n'.repeat(253)}:65535`,
  );
  expect(Buffer.byteLength(notificationBody(long))).toBeLessThan(MAX_NOTIFICATION_BYTES);
});

test.each<[ApprovalNotification['kind'], string]>([
  ['reminder', 'approval.reminder'],
  ['approved', 'approval.approved'],
  ['rejected', 'approval.rejected'],
  ['withdrawn', 'approval.withdrawn'],
  ['expired', 'approval.expired'],
  ['emergency-used', 'emergency.used'],
])('maps the approval notification kind %s to the event type %s', (kind, type) => {
  expect(parseNotification(notificationBody(toNotice({ ...NOTICE, kind }, undefined))).type).toBe(type);
});

test('warns about an unready egress process and failing destinations', () => {
  const well = {
    pid: 1,
    uid: 0,
    isReady: true,
    restarts: 0,
    startedAt: 0,
    queued: 0,
    untaken: 0,
    lost: 0,
    failing: [],
  };
  expect(egressWarnings(undefined)).toEqual([]);
  expect(egressWarnings(well)).toEqual([]);
  expect(egressWarnings({ ...well, isReady: false, untaken: 2 })).toEqual([
    expect.stringContaining(
      'courier: the egress process is not ready, so no notifications are sent; 2 notifications are waiting for it;',
    ),
  ]);
  const failing = ['chat', 'pager'].map((destination) => ({
    destination,
    since: '2026-11-21T08:00:00.000Z',
    why: 'ECONNREFUSED',
  }));
  expect(egressWarnings({ ...well, queued: 3, failing })).toEqual([
    expect.stringContaining(
      'courier: chat has accepted nothing since 2026-11-21T08:00:00.000Z: ECONNREFUSED; 3 deliveries are queued;',
    ),
    expect.stringContaining(
      'courier: pager has accepted nothing since 2026-11-21T08:00:00.000Z: ECONNREFUSED; 3 deliveries are queued;',
    ),
  ]);
});

test('a chat message names the repository, the tag and the key version, as plain text', () => {
  const source = { repository: 'acme/app', tag: 'v1<!channel>\nVotes: 2' };
  const { text, blocks } = chatMessage('slack', toNotice({ ...NOTICE, source, keyVersion: 2 }, undefined));
  expect(text).toContain('\nRepository: acme/app\nTag: v1&lt;!channel&gt; Votes: 2\n');
  expect(blocks[1].text).toMatchObject({
    type: 'plain_text',
    text: expect.stringContaining('\nKey version: 2\n'),
  });
});

test('a repeat names the rejected request, and only chat gets the approver and, if asked for, the reason', () => {
  const repeats = { id: 'f'.repeat(32), by: 'carol', reason: 'not our account' };
  const notice = toNotice({ ...NOTICE, kind: 'opened', repeats }, undefined);
  expect(JSON.parse(notificationBody(notice)).data.repeats).toBe(repeats.id);
  expect(notificationBody(notice)).not.toMatch(/carol|our account/);
  const { text } = chatMessage('slack', notice);
  expect(text).toMatch(/^A request that was rejected before needs approval again\n/);
  expect(text).toContain(
    `Repeats the rejected request: ${repeats.id}\nThat request was rejected by: carol\n`,
  );
  expect(text).not.toContain('our account');
  expect(chatMessage('slack', notice, ['reason']).text).toContain('rejected because: not our account');
});

test('a notification whose chat details are too long arrives without them', () => {
  const notice = toNotice({ ...NOTICE, claimedReason: 'x'.repeat(MAX_NOTIFICATION_BYTES) }, undefined);
  expect(parseNotification(serializeNotification(notice))).toEqual({ ...notice, chat: undefined });
});

test.each([null, 'text', { reason: {} }])('refuses the chat details %j', (chat) => {
  expect(() => parseNotification(JSON.stringify({ ...toNotice(NOTICE, undefined), chat }))).toThrow(
    'not text',
  );
});

test('a chat message separates the votes that no longer count', () => {
  const { text } = chatMessage('slack', toNotice({ ...NOTICE, approvals: 1, lostVotes: ['bob'] }, undefined));
  expect(text).toContain('Votes: 1 of 2\nApproved by: somebody\nVotes that no longer count: bob\n');
});

test('an egress process that is not ready needs a person only once its planned start is overdue', async () => {
  const status = { isReady: false, untaken: 0, lost: 2, failing: [] };
  const readyByMs = Date.now() + 20_000;
  expect(await expectAlarm('egress-starting', egressAlarms({ ...status, readyByMs }))).toMatchObject({
    severity: 'info',
    remedy: [{ untilMs: readyByMs }],
  });
  await expectAlarm('egress-down', egressAlarms({ ...status, readyByMs: Date.now() - 1 }));
  await expectAlarm('notifications-lost', egressAlarms(status));
});
