/** Formats a notification as a Slack or Teams message in which no value can become a mention or a link. */

import type { ChatContext, ChatDetails, Notification, NotificationType } from '../notification.ts';
import type { ChatDestination } from '../protocol.ts';

const HEADLINES: Readonly<Record<NotificationType, string>> = {
  'approval.opened': 'A request needs approval',
  'approval.reminder': 'A request expires soon and still needs approval',
  'approval.approved': 'A request was approved',
  'approval.vote-lost': 'A vote on a request no longer counts',
  'approval.rejected': 'A request was rejected',
  'approval.withdrawn': 'A request was withdrawn',
  'approval.expired': 'A request expired',
  'emergency.used': 'Emergency access was used',
  'rotation.waiting': 'A key rotation is waiting for someone to act',
  'rotation.stopped': 'A key rotation has stopped',
  'rotation.late': 'A rotation plan will miss its deadline',
  'reconciliation.finding': 'Key usage counts disagree with the audit log',
  'anomaly.finding': 'An anomaly was detected',
  'anomaly.alert': 'An anomaly raised an alert',
};
const WAIT_HEADLINE = 'A request has its votes, and can still be rejected';
const REPEAT_HEADLINE = 'A request that was rejected before needs approval again';
const OVERRIDE_HEADLINE = 'Root on a broker’s host weakened a quorum without its votes';
/** Any other field is labelled with its own name. */
const LABELS: Readonly<Record<string, string>> = {
  notAfter: 'Expires',
  origin: 'Broker',
  todo: 'To do',
  text: 'Details',
  leafIndex: 'Log entry',
  waitsUntil: 'Waiting period ends',
  lostVotes: 'Votes that no longer count',
  repeats: 'Repeats the rejected request',
  earlierRejectedBy: 'That request was rejected by',
  earlierRejectionReason: 'That request was rejected because',
  ticket: 'Ticket (not verified)',
  reason: 'Reason (not verified)',
};
const MAX_LINE_LENGTH = 800;
const MAX_SLACK_SECTION_LENGTH = 3_000;
const LINK_TEXT = 'Open the request';

/** The URL is a credential, so the error does not quote it. */
export function readChatUrl(text: string, allowsLoopbackHttp: boolean): string {
  const url = /\s/.test(text.trim()) ? null : URL.parse(text.trim());
  const isLocal = allowsLoopbackHttp && /^http:\/\/(127[.\d]+|\[::1\])(:\d+)?$/.test(url?.origin ?? '');
  if (url === null || url.username + url.password !== '' || !(url.protocol === 'https:' || isLocal))
    throw new Error('must hold one https:// URL, without a user or password');
  return url.href;
}

export function chatMessage(
  format: ChatDestination['format'],
  { type, data, chat = {} }: Notification,
  context: readonly ChatContext[] = [],
): object {
  const { url, approvals, needed, openSeats, approval, origin, repeats, ...rest } = data;
  const { approvedBy, lostVotes, rejectedBy, earlierRejectedBy, stillNeeds = openSeats } = chat;
  const grant = rest['operation'] === '*' && { operation: 'standing grant' };
  // No vote counts once a request is closed, and "0 of 2" would contradict the names.
  const hasOnlyPastVotes = approvals === 0 && Boolean(approvedBy);
  const votes = needed !== undefined && !hasOnlyPastVotes && `${approvals} of ${needed}`;
  const voting = { votes, approvedBy, lostVotes, rejectedBy, stillNeeds, repeats, earlierRejectedBy };
  // Free text comes last, so that it cannot push a verified fact beyond Slack's limit.
  const lines = Object.entries({ ...rest, ...grant, ...voting, approval, origin, ...freeText(chat, context) })
    .filter(([, value]) => value !== undefined && value !== '' && value !== false)
    .map(([name, value]) => `${labelOf(name)}: ${value === true ? 'yes' : value}`)
    .map((line) => cut(line.replace(/[\s\p{C}]+/gu, ' '), MAX_LINE_LENGTH));
  return (format === 'slack' ? slackMessage : teamsMessage)(headlineOf(type, data), lines, url?.toString());
}

function headlineOf(type: NotificationType, data: Notification['data']): string {
  if (type === 'approval.reminder' && data['waitsUntil'] !== undefined) return WAIT_HEADLINE;
  if (type === 'approval.opened' && data['repeats'] !== undefined) return REPEAT_HEADLINE;
  if (data['override'] === true) return OVERRIDE_HEADLINE;
  return HEADLINES[type];
}

function freeText(
  { ticket, reason, rejectionReason, earlierRejectionReason }: ChatDetails,
  context: readonly ChatContext[],
): ChatDetails {
  return {
    ...(context.includes('ticket') && { ticket }),
    ...(context.includes('reason') && { rejectionReason, earlierRejectionReason, reason }),
  };
}

function labelOf(name: string): string {
  return LABELS[name] ?? name.charAt(0).toUpperCase() + name.slice(1).replace(/[A-Z]/g, ' $&').toLowerCase();
}

function cut(text: string, length: number): string {
  return text.length <= length ? text : `${text.slice(0, length - 1).toWellFormed()}…`;
}

function slackMessage(headline: string, lines: readonly string[], url: string | undefined): object {
  const plain = (text: string): object => ({ type: 'plain_text', text, emoji: false });
  const escaped = (text: string): string =>
    text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
  return {
    text: escaped([headline, ...lines].join('\n')),
    mrkdwn: false,
    unfurl_links: false,
    blocks: [
      { type: 'header', text: plain(headline) },
      { type: 'section', text: plain(cut(lines.join('\n'), MAX_SLACK_SECTION_LENGTH)) },
      // Even a link button calls the Slack app back, so this is a plain link.
      ...(url ? [{ type: 'section', text: { type: 'mrkdwn', text: `<${escaped(url)}|${LINK_TEXT}>` } }] : []),
    ],
  };
}

function teamsMessage(headline: string, lines: readonly string[], url: string | undefined): object {
  const content = {
    type: 'AdaptiveCard',
    version: '1.2',
    // Unlike TextBlock and FactSet, TextRun does not interpret Markdown.
    body: [headline, ...lines].map((text, i) => ({
      type: 'RichTextBlock',
      spacing: 'Small',
      inlines: [{ type: 'TextRun', text, weight: i === 0 ? 'Bolder' : 'Default' }],
    })),
    actions: url ? [{ type: 'Action.OpenUrl', title: LINK_TEXT, url }] : [],
  };
  return {
    type: 'message',
    attachments: [{ contentType: 'application/vnd.microsoft.card.adaptive', content }],
  };
}
