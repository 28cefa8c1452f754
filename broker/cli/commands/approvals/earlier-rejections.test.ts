import { generateKeyPairSync, hash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { approvalRequirement } from '../../../../test/fakes/approvals/approval-fixture.ts';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { approvalDocument, approvalId } from '../../../approvals/request/approval-request.ts';

const { requester, operation, key, version, algorithm, content } = approvalRequirement();
const TERMS = {
  ...{ requester, operation, key, version, algorithm, content },
  v: 1,
  origin: 'log.example.org/test',
  rule: 'treasury-moves-funds',
  authority: hash('sha256', 'authority', 'base64url'),
  notBefore: '2026-03-01T12:00:00Z',
  notAfter: '2026-03-01T12:15:00Z',
  uses: 5,
  nonce: 'AAAAAAAAAAAAAAAAAAAAAA',
};
const ID = approvalId(approvalDocument(TERMS));
const REJECTION = {
  id: 'a'.repeat(32),
  by: 'carol',
  at: '2026-03-01T11:00:00.123Z',
  reason: 'not our account\n\u001b[2Jstate: approved',
  isSame: true,
};
const WARNING = `REJECTED BEFORE: this repeats a request that carol rejected at 2026-03-01T11:00:00Z (${REJECTION.id}):
  | not our account
  | \\u{1b}[2Jstate: approved
`;
const approvalWith = (more: object, terms: object = TERMS) => {
  const act = approvalDocument(terms);
  return { id: approvalId(act), state: 'open', act, approvalsNeeded: 2, ...more };
};
const REPEAT = approvalWith({ earlierRejections: [REJECTION], moreRejections: 4 });

let shell: CommandLine;
let file: string;
beforeAll(async () => {
  shell = await CommandLine.start();
  file = shell.path('key.jwk');
  writeFileSync(file, JSON.stringify(generateKeyPairSync('ed25519').privateKey.export({ format: 'jwk' })), {
    mode: 0o600,
  });
});
afterAll(() => shell.stop());
beforeEach(() => shell.forgetWhatWas());

it('show starts with the rejection that a request repeats, and quotes its reason', async () => {
  shell.answers('Get', { approval: REPEAT });
  const { out } = await shell.run(['approvals', 'show', ID]);
  expect(out.slice(0, out.indexOf('approval:'))).toBe(`${WARNING}and 4 more rejected like this\n\n`);
  expect((await shell.run(['approvals', 'show', ID, '--signing-input'])).err).toContain(WARNING);
});

it('approve prints the rejection after the request, before anything is signed', async () => {
  shell.answers('Get', { approval: REPEAT });
  const { err, code } = await shell.run(['approvals', 'approve', ID, '--jws-key', file]);
  expect(code).not.toBe(0);
  expect(err.slice(err.indexOf('nonce:'))).toContain(WARNING);
});

it('list and watch mark a pending repeat, and a similar request more quietly', async () => {
  const similar = approvalWith(
    { earlierRejections: [{ ...REJECTION, isSame: false }] },
    { ...TERMS, uses: 1 },
  );
  shell.answers('List', { approvals: [REPEAT, similar, { ...REPEAT, state: 'used' }] });
  const { out } = await shell.run(['approvals', 'list']);
  expect(out).toMatch(/ open REJECTED BEFORE .*\n.* open \(similar one rejected\) .*\n\S+ +used +0 of/);
  expect(out).toContain(
    `\n${ID}: ${WARNING}\n${similar.id}: note: the same requester made a similar request`,
  );
  expect((await shell.run(['approvals', 'watch', '--count', '3'])).out).toMatch(/ REJECTED BEFORE\n$/);
});

it.each([
  [0, 'rejected\n'],
  [2, 'rejected: 2 of 5 uses were already spent, and no more are allowed\n'],
])('reject says so if %d uses were spent', async (used, expected) => {
  shell.answers('Reject', { approval: approvalWith({ state: 'rejected', used }) });
  expect((await shell.run(['approvals', 'reject', ID, '--reason', 'no'])).out).toBe(expected);
});

it('approve says why an earlier vote is missing from the count', async () => {
  const votes = [
    { approver: 'alice', lost: 'is frozen' },
    { approver: 'bob', lost: 'signs with a key that is not enrolled' },
    { approver: 'bob', counts: true },
  ];
  shell.answers('Get', { approval: approvalWith({}) });
  shell.answers('Approve', { approval: approvalWith({ approvals: 1, votes }) });
  expect((await shell.run(['approvals', 'approve', ID, '--jws-key', file, '--yes'])).out).toBe(
    'approved: 1 of 2 approvals received; the request is open\na vote no longer counts: alice is frozen\n',
  );
});

it('approve of a used release says whose votes were recorded', async () => {
  const terms = { ...TERMS, content: { kind: 'attached', sha256: content.sha256, bytes: 15 } };
  const approval = approvalWith(
    { state: 'used', votes: [{ approver: 'alice' }, { approver: 'bob' }] },
    terms,
  );
  shell.answers('Get', { approval });
  expect((await shell.run(['approvals', 'approve', approval.id, '--jws-key', file])).err).toContain(
    'the request is already used, so its content is deleted; it was approved by alice, bob',
  );
});
