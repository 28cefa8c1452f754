import { createHash, generateKeyPairSync } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { approvalRequirement } from '../../../../test/fakes/approvals/approval-fixture.ts';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { refusal } from '../../../../test/fakes/network/fake-broker.ts';
import {
  type ApprovalRequest,
  approvalDigest,
  approvalDocument,
  approvalId,
  contentProof,
} from '../../../approvals/request/approval-request.ts';
import { verifyVote } from '../../../approvals/signatures/vote-signature.ts';

const sha256 = (text: string): string => createHash('sha256').update(text).digest('base64url');
const ACT: ApprovalRequest = {
  v: 1,
  origin: 'log.example.org/test',
  requester: approvalRequirement().requester,
  operation: 'sign',
  key: 'treasury/settlement',
  version: 0,
  algorithm: 'ES256',
  content: approvalRequirement('pay 100').content,
  rule: 'treasury-moves-funds',
  authority: sha256('authority'),
  notBefore: '2026-03-01T12:00:00Z',
  notAfter: '2026-03-01T12:15:00Z',
  uses: 1,
  nonce: 'AAAAAAAAAAAAAAAAAAAAAA',
};
const DOCUMENT = approvalDocument(ACT);
const ID = approvalId(DOCUMENT);

let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());
beforeEach(() => shell.forgetWhatWas());

const approval = (more: object = {}) => ({
  approval: {
    id: ID,
    state: 'open',
    act: DOCUMENT,
    approvals: 1,
    approvalsNeeded: 2,
    groups: ['treasury'],
    ...more,
  },
});

describe('approvals', () => {
  it('show prints the rendered request, or the signed bytes with --signing-input', async () => {
    shell.answers('Get', approval({ why: 'month end' }));
    const { out } = await shell.run(['approvals', 'show', ID]);
    expect(out).toContain('  | pay 100\n');
    expect(out).toContain('1 of 2');
    expect(out).toMatch(/^justification: +month end$/m);
    expect(await shell.run(['approvals', 'show', ID, '--signing-input'])).toMatchObject({
      out: DOCUMENT,
      err: expect.stringContaining('  | pay 100\n'),
    });
  });

  it.each([
    ['a short ID, and the answer no', ID, 'no\n', false],
    ['a short ID, and the answer yes', ID, 'yes\n', true],
    ['the full ID', approvalDigest(DOCUMENT).toString('hex'), 'no\n', true],
  ])('on a terminal, `approve --yes` asks unless it has the full ID: %s', async (_, id, typed, hasVoted) => {
    const { privateKey } = generateKeyPairSync('ed25519');
    writeFileSync(shell.path('key'), privateKey.export({ type: 'pkcs8', format: 'pem' }));
    shell.answers('Get', approval());
    shell.answers('Approve', approval());
    await shell.run(['approvals', 'approve', id, '--yes', '--jws-key', 'key'], { typed });
    expect(shell.seen?.['jws'] !== undefined).toBe(hasVoted);
  });

  it('show prints the full ID, which binds the whole document', async () => {
    const fullId = approvalDigest(DOCUMENT).toString('hex');
    shell.answers('Get', approval());
    expect((await shell.run(['approvals', 'show', ID])).out).toMatch(
      new RegExp(`^full ID: +${fullId}$`, 'm'),
    );
    expect(JSON.parse((await shell.run(['approvals', 'show', fullId, '--json'])).out)).toMatchObject({
      fullId,
    });
    for (const verb of [
      ['show', '--signing-input'],
      ['approve', '--yes'],
    ]) {
      expect(await shell.run(['approvals', ...verb, ID.padEnd(64, '0')])).toMatchObject({
        code: 4,
        out: '',
        err: expect.stringContaining('does not match this ID'),
      });
    }
  });

  it.each([
    ['show', '--json'],
    ['approve', '--signature=absent'],
  ])(
    '`approvals %s %s` fails if the digest that the broker shows differs from the one in the signed request',
    async (verb, flag) => {
      const act = approvalDocument({
        ...ACT,
        content: { kind: 'not-shown', sha256: sha256('a'), bytes: 32 },
      });
      shell.answers('Get', approval({ act, digest: '00'.repeat(32) }));
      expect((await shell.run(['approvals', verb, approvalId(act), flag])).err).toContain(
        'does not match the digest',
      );
    },
  );

  it('list, watch and show name the key version of a request that pins none', async () => {
    const reported = approval({ keyVersion: 2 });
    for (const verb of [['list'], ['watch', '--count', '1']]) {
      shell.answers('List', { approvals: [reported.approval] });
      expect((await shell.run(['approvals', ...verb])).out).toContain(' treasury/settlement@2 ');
    }
    shell.answers('Get', reported);
    expect((await shell.run(['approvals', 'show', ID])).out).toContain('treasury/settlement, version 2');
  });

  it('watch --json prints one valid JSON line for a text with invisible characters', async () => {
    const why = 'pay 100\u00a0EUR \u2764\ufe0f';
    shell.answers('List', { approvals: [approval({ why }).approval] });
    const { out } = await shell.run(['approvals', 'watch', '--json', '--count', '1']);
    expect(out).toMatch(/^.+\n$/);
    expect(JSON.parse(out)).toMatchObject({ id: ID, why });
  });

  it('`approvals list` shows vote and use counts in separate columns, and still counts the votes of a fully used approval', async () => {
    const vote = { method: 'jws', leafIndex: 1, counts: false };
    const votes = ['alice', 'bob'].map((approver) => ({ ...vote, approver }));
    const over = { ...approval({ state: 'used', approvals: 0, used: 1, votes }).approval };
    shell.answers('List', { approvals: [over, approval().approval] });
    const [head, used, open] = (await shell.run(['approvals', 'list', '--all'])).out.split('\n');
    expect(head).toMatch(/^ID +STATE +VOTES +USES /);
    expect(used).toContain('  used   2 of 2  1 of 1  ');
    expect(open).toContain('  open   1 of 2  0 of 1  ');
  });

  it('`approvals list --all` says when each request was opened and closed', async () => {
    const openedAt = '2026-03-01T12:00:00.250Z';
    const closed = approval({ state: 'rejected', openedAt, closedAt: '2026-03-01T12:03:04.500Z' });
    shell.answers('List', { approvals: [closed.approval, approval({ openedAt }).approval] });
    const [head, rejected, open] = (await shell.run(['approvals', 'list', '--all'])).out.split('\n');
    expect(head).toMatch(/ OPENED +CLOSED +UNTIL /);
    expect(rejected).toContain(' 2026-03-01T12:00:00Z  2026-03-01T12:03:04Z ');
    expect(open).toMatch(/ 2026-03-01T12:00:00Z +- /);
  });

  it.each([
    ['Get', `show ${ID}`, `audit query --approval ${ID}`],
    ['Get', `wait ${ID}`, `audit query --approval ${ID}`],
    ['Get', `approve ${ID} --signature x`, `audit query --approval ${ID}`],
    ['Reject', `reject ${ID} --reason no`, `audit query --approval ${ID}`],
  ])('does not advise a role when %s is denied to `approvals %s`', async (method, line, advice) => {
    shell.broker.answers.set(method, () => {
      throw refusal('POLICY_DENIED', 'no', 'the policy does not allow this');
    });
    const { code, err } = await shell.run(`approvals ${line}`.split(' '));
    expect(code).toBe(1);
    expect(err).toContain('no role allows this');
    expect(err).toContain(advice);
  });

  it.each([
    ['a different request', approvalDocument({ ...ACT, key: 'treasury/other' })],
    ['a request with a hidden member', DOCUMENT.replace('{', '{"also":1,')],
    ['null instead of a request', 'null'],
  ])('show and approve exit 4 if the broker returns %s', async (_what, act) => {
    shell.answers('Get', approval({ act }));
    shell.answers('Approve', approval());
    writeFileSync(
      shell.path('key.pem'),
      generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }),
    );
    for (const argv of [
      ['show', ID],
      ['approve', ID, '--yes', '--jws-key', 'key.pem'],
    ]) {
      const run = await shell.run(['approvals', ...argv]);
      expect([run.code, run.err]).toEqual([
        4,
        expect.stringContaining('an approval request that does not match this ID'),
      ]);
    }
  });

  it.each([
    ['ed25519', generateKeyPairSync('ed25519')],
    ['P-256', generateKeyPairSync('ec', { namedCurve: 'P-256' })],
    ['P-521', generateKeyPairSync('ec', { namedCurve: 'P-521' })],
    ['RSA', generateKeyPairSync('rsa', { modulusLength: 2048 })],
  ])(
    'approve signs the displayed request (%s key, as PEM and JWK)',
    async (_kind, { publicKey, privateKey }) => {
      shell.answers('Get', approval());
      const key = { method: 'jws', publicKey: JSON.stringify(publicKey.export({ format: 'jwk' })) } as const;
      for (const text of [
        privateKey.export({ type: 'pkcs8', format: 'pem' }) as string,
        JSON.stringify(privateKey.export({ format: 'jwk' })),
      ]) {
        writeFileSync(shell.path('key'), text);
        shell.answers('Approve', approval({ approvals: 2, state: 'approved' }));
        const run = await shell.run(['approvals', 'approve', ID, '--yes', '--jws-key', 'key']);
        expect([run.code, run.out]).toEqual([0, expect.stringContaining('2 of 2')]);
        expect(run.err).toContain('pay 100');
        const signature = { method: 'jws', signature: shell.seen?.['jws'] as string } as const;
        expect(await verifyVote(signature, key, DOCUMENT, undefined)).toBeDefined();
      }
    },
  );

  it('approve requires confirmation and a matching copy of any attachment', async () => {
    shell.answers('Get', approval());
    shell.answers('Approve', approval());
    writeFileSync(
      shell.path('key'),
      generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }),
    );
    expect((await shell.run(['approvals', 'approve', ID, '--jws-key', 'key'])).code).toBe(2);
    expect((await shell.run(['approvals', 'approve', ID, '--yes'])).err).toContain('give one of');
    const attached = approvalDocument({
      ...ACT,
      content: { kind: 'attached', sha256: sha256('long'), bytes: 4 },
    });
    const id = approvalId(attached);
    shell.answers('Get', approval({ id, act: attached }));
    const approve = ['approvals', 'approve', id, '--yes', '--jws-key', 'key'];
    writeFileSync(shell.path('read'), 'other');
    expect((await shell.run([...approve, '--attachment', 'read'])).code).toBe(4);
    shell.answers('GetAttachment', { content: Buffer.from('wrong') });
    expect((await shell.run(['approvals', 'show', id, '--attachment', 'read'])).code).toBe(4);
    expect(shell.seen).not.toHaveProperty('jws');
    // The broker receives a proof of the reviewed content.
    writeFileSync(shell.path('read'), 'long');
    expect((await shell.run([...approve, '--attachment', 'read'])).code).toBe(0);
    expect(shell.seen).toMatchObject({ id, contentProof: contentProof(id, Buffer.from('long')) });
  });
});

describe('a request with attached content', () => {
  const TEXT = 'pay 100\nto \u202eDE02';
  const VERBS = ['show', 'show --json', 'show --signing-input', 'approve --yes --jws-key key'];

  async function run(
    verb: string,
    content: Buffer,
    { sent = content, operation = 'sign', state = 'open' } = {},
  ) {
    const digest = createHash('sha256').update(content).digest('base64url');
    const act = approvalDocument({
      ...ACT,
      operation,
      content: { kind: 'attached', sha256: digest, bytes: content.length },
    });
    const id = approvalId(act);
    writeFileSync(
      shell.path('key'),
      generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }),
    );
    shell.answers('Get', approval({ id, act, state }));
    shell.answers('Approve', approval());
    shell.answers('GetAttachment', { content: sent });
    if (sent === null) {
      shell.broker.answers.set('GetAttachment', () => {
        throw refusal('REQUEST_INVALID', 'no', 'the attachment does not exist or you may not see it');
      });
    }
    return { ...(await shell.run(['approvals', ...verb.split(' '), id])), id, act };
  }

  it('is displayed, escaped, by every command that leads to a vote', async () => {
    const quoted = '  | pay 100\n  | to \\u{202e}DE02\n';
    expect((await run('show', Buffer.from(TEXT))).out).toContain(quoted);
    expect(JSON.parse((await run('show --json', Buffer.from(TEXT))).out).text).toBe(TEXT);
    const exported = await run('show --signing-input', Buffer.from(TEXT));
    expect(exported).toMatchObject({ out: exported.act, err: expect.stringContaining(quoted) });
    const { id, ...voted } = await run('approve --yes --jws-key key', Buffer.from(TEXT));
    expect(voted).toMatchObject({ code: 0, err: expect.stringContaining(quoted) });
    expect(shell.seen).toMatchObject({ contentProof: contentProof(id, Buffer.from(TEXT)) });
  });

  it('is indented only for typed signing', async () => {
    const json = Buffer.from('{"claims":{"sub":"u1"}}');
    expect((await run('show', json, { operation: 'sign-jwt' })).out).toMatch(
      /content: +jwt\n.*\| {5}"sub": "u1"\n/s,
    );
    expect((await run('show', json)).out).toContain(`  | ${json}\n`);
  });

  it.each(VERBS)('`%s` exits 4, and displays nothing, if the text does not match', async (verb) => {
    const { code, out, err } = await run(verb, Buffer.from(TEXT), { sent: Buffer.from('pay 999') });
    expect([code, out, err]).toEqual([4, '', expect.stringContaining('does not match the digest')]);
    expect(err).not.toContain('pay 999');
  });

  it.each([
    [{ sent: null }, 'does not have the content'],
    [{ state: 'used' }, 'already used'],
  ])('gets no vote if the text is missing: %j', async (how, why) => {
    expect((await run('show', Buffer.from(TEXT), how)).out).toContain('NOT AVAILABLE');
    const refused = await run('approve --yes --jws-key key', Buffer.from(TEXT), how);
    expect(refused).toMatchObject({ code: 1, err: expect.stringContaining(why) });
    expect(shell.seen).not.toHaveProperty('jws');
  });

  it.each([
    ['binary', Buffer.from([0xff, 0x00])],
    ['above 64 KiB', Buffer.alloc(65_537, 'a')],
  ])("needs the approver's own copy if it is %s", async (_what, content) => {
    const refused = await run('approve --yes --jws-key key', content);
    expect(refused).toMatchObject({ code: 2, err: expect.stringContaining('--attachment FILE') });
    expect(shell.seen).not.toHaveProperty('jws');
  });
});

it('approve does not show or sign a list of files other than the one in the request', async () => {
  const list = `${'a'.repeat(64)}  app.tar\n`;
  const act = approvalDocument({
    ...ACT,
    content: { kind: 'manifest', sha256: sha256(list), bytes: list.length, files: 1 },
  });
  shell.answers('Get', approval({ act, id: approvalId(act) }));
  shell.answers('GetAttachment', { content: Buffer.from(list.replace('app', 'doc')) });
  const { code, err } = await shell.run([
    'approvals',
    'approve',
    approvalId(act),
    '--yes',
    '--jws-key',
    'key',
  ]);
  expect([code, err]).toEqual([4, expect.stringContaining('attachment that does not match')]);
  expect(err).not.toContain('doc.tar');
});

it('approve does not show the list of another request that the broker names as this one', async () => {
  const lists = ['app', 'doc'].map((name) => `${'a'.repeat(64)}  ${name}.tar\n`);
  const [signed, other] = lists.map((list) =>
    approvalDocument({
      ...ACT,
      content: { kind: 'manifest', sha256: sha256(list), bytes: list.length, files: 1 },
    }),
  );
  shell.broker.answers.set('Get', ({ id }) =>
    approval({ act: id === approvalId(signed) ? signed : other, id: approvalId(other) }),
  );
  shell.answers('GetAttachment', { content: Buffer.from(lists[1]) });
  const { code, err } = await shell.run([
    'approvals',
    'approve',
    approvalId(signed),
    '--yes',
    '--jws-key',
    'key',
  ]);
  expect([code, err]).toEqual([4, expect.stringContaining('attachment that does not match')]);
  expect(err).not.toContain('doc.tar');
});

describe('approve --attachment', () => {
  const list = `${'a'.repeat(64)}  app.tar\n`;
  const manifest = { kind: 'manifest', sha256: sha256(list), bytes: list.length, files: 1 };
  const CHECKED = '--attachment my.sums --require-attachment';

  async function approve(content, flags, own = list) {
    const act = approvalDocument({ ...ACT, content });
    const id = approvalId(act);
    const { privateKey } = generateKeyPairSync('ed25519');
    writeFileSync(shell.path('key'), privateKey.export({ type: 'pkcs8', format: 'pem' }));
    writeFileSync(shell.path('my.sums'), own);
    shell.answers('Get', approval({ id, act }));
    shell.answers('GetAttachment', { content: Buffer.from(list) });
    shell.answers('Approve', approval());
    const ended = await shell.run(`approvals approve ${id} --yes --jws-key key ${flags}`.split(' '));
    return { ...ended, hasVoted: shell.seen?.['jws'] !== undefined };
  }

  it.each([
    [list.replace('  ', ' *').replace('\n', '\r\n'), 0],
    [`SHA256 (app.tar) = ${'A'.repeat(64)}`, 0],
    [list.replace('app', 'other'), 4],
    [list.replace('a', 'b'), 4],
    ['', 2],
  ])('answers the list %j with exit code %i', async (own, code) => {
    expect(await approve(manifest, CHECKED, own)).toMatchObject({ code, hasVoted: code === 0 });
  });

  it("votes for the approver's own list", async () => {
    expect(await approve(manifest, CHECKED)).toMatchObject({ code: 0, hasVoted: true });
  });

  it.each([ACT.content, { kind: 'any' }, { kind: 'not-shown', sha256: sha256('a'), bytes: 32 }])(
    'casts no vote for content of the kind $kind, with or without --require-attachment',
    async (content) => {
      const err = expect.stringContaining('the request has no attachment');
      expect(await approve(content, CHECKED)).toMatchObject({ code: 4, err, hasVoted: false });
      expect(await approve(content, '--attachment my.sums')).toMatchObject({ code: 4, err, hasVoted: false });
    },
  );

  it("does not take the broker's list in place of the approver's", async () => {
    expect(await approve(manifest, '--json')).toMatchObject({
      code: 2,
      err: expect.stringContaining('your own build'),
      hasVoted: false,
    });
    expect(await approve(manifest, '--require-attachment')).toMatchObject({
      code: 2,
      err: expect.stringContaining('needs --attachment'),
      hasVoted: false,
    });
  });
});

describe('a list of approval requests that is cut short', () => {
  const { approval: one } = approval();

  it('says so, and keeps the JSON array and its warning', async () => {
    shell.answers('List', { approvals: [one], truncated: true });
    expect((await shell.run(['approvals', 'list'])).out).toContain('not included: older requests');
    const { out, err } = await shell.run(['approvals', 'list', '--json']);
    expect(JSON.parse(out)).toHaveLength(1);
    expect(JSON.parse(err)).toEqual({
      warnings: ['only the newest 1 requests are listed'],
      omissions: [{ what: 'older requests' }],
    });
  });

  it('exits 5 if the search found nothing before it stopped', async () => {
    shell.answers('List', { truncated: true });
    expect(await shell.run(['approvals', 'list', '--all'])).toMatchObject({
      code: 5,
      out: 'not included: older requests\n',
    });
  });

  it.each([[[]], [['--json']]])('is reported once beside the lines of `watch` %j', async (more) => {
    shell.answers('List', { approvals: [one, one, one], truncated: true });
    const { out, err } = await shell.run(['approvals', 'watch', '--count', '2', ...more]);
    expect(out.split('\n')).toEqual([expect.stringContaining(ID), expect.stringContaining(ID), '']);
    expect(err).toBe('not included: older requests\nnot included: newer requests (1); raise --count\n');
  });

  it('is reported to a workload that reaches the limit', async () => {
    const list = ['approvals', 'list', '--own', '--as', 'payments'];
    shell.answers('ListOwnApprovals', { approvals: Array(999).fill({ id: ID }) });
    expect((await shell.run(list)).out).not.toContain('not included');
    shell.answers('ListOwnApprovals', { approvals: Array(1000).fill({ id: ID }) });
    expect((await shell.run(list)).out).toContain('not included: any requests before the newest 1000');
  });
});
