// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  ApprovalFixture,
  approvalRequirement,
  failureOf,
  QUORUM,
  SETTLE,
} from '../../test/fakes/approvals/approval-fixture.ts';
import { contentForApprovers } from '../keyuse/content-for-approvers.ts';
import { shownContent } from './governed-change.ts';

const TEXT = '{"claims":{"sub":"u1"},"lifetime":60}';
const attached = (operation: string, text = TEXT) =>
  approvalRequirement(text, {
    operation,
    ...contentForApprovers({ kind: 'message', bytes: Buffer.from(text) }),
  });

let fixture: ApprovalFixture;
beforeEach(async () => {
  fixture = await ApprovalFixture.start();
});
afterEach(() => fixture.close());

describe.each([
  ['sign', approvalRequirement(TEXT)],
  ['sign-jwt', approvalRequirement(TEXT, { operation: 'sign-jwt', content: shownContent('jwt', TEXT) })],
])('a stored request to %s whose document holds the text', (operation, inline) => {
  it('keeps its votes, takes more, and serves the same content only', async () => {
    const id = await fixture.ask(inline);
    await fixture.approve(id, 0);
    await fixture.restart();
    expect(await fixture.ask(attached(operation))).toBe(id);
    await fixture.approve(id, 1);
    expect(await fixture.ask(attached(operation, TEXT.replace('u1', 'u2')))).not.toBe(id);
    expect(await fixture.service.take(attached(operation))).toMatchObject({ id });
  });

  it('is passed over once it has expired, for its twin by digest', async () => {
    await fixture.ask(inline);
    fixture.now += QUORUM.withinMs + 1000;
    const id = await fixture.ask(attached(operation));
    expect((await fixture.seen(id)).act.content.kind).toBe('attached');
    // A member that opens inline requests could not use this one.
    expect(await fixture.ask(inline)).not.toBe(id);
  });

  it.each([0, 1])('and its twin by digest: whichever is approved is used (%i)', async (chosen) => {
    const ids = [await fixture.ask(attached(operation)), await fixture.ask(inline)];
    expect(await fixture.ask(attached(operation))).toBe(ids[1]);
    await fixture.approve(ids[chosen], 0, 1);
    expect(await fixture.service.take(attached(operation))).toMatchObject({ id: ids[chosen] });
  });
});

it.each([
  ['another text', approvalRequirement('pay 1')],
  [
    'a self-certification that the message describes',
    approvalRequirement(TEXT, { content: shownContent('openpgp-certification', TEXT) }),
  ],
])('does not sign a message under the approval of %s, even if the row points to it', async (_, other) => {
  const own = await fixture.ask(attached('sign'));
  const id = await fixture.ask(other);
  await fixture.approve(id, 0, 1);
  await fixture.service.withdraw(own, { spiffeId: SETTLE }, false);
  fixture.db
    .sql('UPDATE approval SET request_key = (SELECT request_key FROM approval WHERE id = ?) WHERE id = ?')
    .run(own, id);
  await fixture.restart();
  expect((await failureOf(fixture.service.take(attached('sign')))).message).toBe(
    'the request differs from the approved one',
  );
});

it('takes no vote on a request that a released use reopened, until its requester sends the content again', async () => {
  const asked = attached('sign');
  const id = await fixture.ask(asked);
  await fixture.approve(id, 0, 1);
  await (await fixture.service.take(asked)).release();
  fixture.frozen.add(fixture.people[0].id);
  await expect(fixture.approve(id, 2)).rejects.toThrow('the requester must repeat the request');
  expect(await fixture.ask(asked)).toBe(id);
  await fixture.approve(id, 2);
  expect(await fixture.service.take(asked)).toMatchObject({ id });
});
