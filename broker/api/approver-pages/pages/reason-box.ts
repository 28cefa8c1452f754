/** Keeps the reason for a rejection with the approver and the request that it was typed for, and counts its bytes. */

import type { CheckedRequest } from './checked-request.ts';
import { fill } from './screen.ts';
import { element } from './wire.ts';

const box = element('reason', HTMLTextAreaElement);
/** By approver and request. */
const drafts = new Map<string, string>();
let owner = '';
let maxBytes = 0;

/** Gives the box to a request, or to none. */
export function assignReasonBox(detail: CheckedRequest['detail'] | undefined): void {
  const next = detail === undefined ? '' : `${detail.approver} ${detail.id}`;
  if (next === owner) return;
  drafts.set(owner, box.value);
  owner = next;
  maxBytes = detail?.maxReasonBytes ?? Number.POSITIVE_INFINITY;
  box.value = drafts.get(owner) ?? '';
  onReasonInput();
}

export function onReasonInput(): void {
  const bytes = new TextEncoder().encode(box.value.trim()).length;
  const excess = bytes > maxBytes ? `Too long: the reason has ${bytes} bytes, and may have ${maxBytes}.` : '';
  box.setCustomValidity(excess);
  fill('reason-excess', excess);
}

export function typedReason(): string {
  const reason = box.value.trim().toWellFormed();
  if (reason === '') {
    throw new Error('enter a reason: it is shown to the requester and recorded in the audit log');
  }
  return reason;
}
