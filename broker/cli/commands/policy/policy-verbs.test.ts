// @module-tag heavy

import { generateKeyPairSync } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { compilePolicy } from '../../../../policy/decide/compile.ts';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { textForms } from '../../../../test/fakes/commands/text-forms.ts';
import { refusal } from '../../../../test/fakes/network/fake-broker.ts';
import { formatTreeHead } from '../../../audit/tlog/checkpoint.ts';
import { formatNote } from '../../../audit/tlog/note.ts';
import { TILE_WIDTH, tilePath } from '../../../audit/tlog/tile.ts';

const API = 'spiffe://example.org/ns/payments/sa/api';
const POLICY = `version: 1
rules:
  - id: signs
    workloads: [${API}]
    keys: [payments/jwt]
    operations: [sign]
`;
const CASES = `version: 1
policy: policy.yaml
cases:
  - name: the API signs
    workload: ${API}
    key: payments/jwt
    operation: sign
    expect: allow
`;

let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
  writeFileSync(shell.path('policy.yaml'), POLICY);
  writeFileSync(shell.path('wider.yaml'), POLICY.replace('[sign]', '[sign, verify]'));
  writeFileSync(shell.path('wrong.yaml'), 'version: 1\nrules: 7\n');
  writeFileSync(shell.path('cases.yaml'), CASES);
});
afterAll(() => shell.stop());
beforeEach(() => shell.forgetWhatWas());

describe('policy test', () => {
  it('runs cases against the policy they name or the one given by --policy', async () => {
    expect(await shell.run(['policy', 'test', 'cases.yaml'])).toMatchObject({
      code: 0,
      out: '1 of 1 cases pass\n',
    });
    const run = await shell.run(['policy', 'test', 'cases.yaml', '--policy', 'wider.yaml', '--json']);
    expect(JSON.parse(run.out)).toEqual({ policy: 'wider.yaml', cases: 1, passed: 1, failures: [] });
  });

  it.each(textForms(CASES))('reads a file of policy test cases saved as %s', async (_form, bytes) => {
    writeFileSync(shell.path('saved.yaml'), bytes);
    expect(await shell.run(['policy', 'test', 'saved.yaml'])).toMatchObject({
      code: 0,
      out: '1 of 1 cases pass\n',
    });
  });

  it('reports the position of a failed expectation', async () => {
    writeFileSync(shell.path('failing.yaml'), CASES.replace('sign\n    expect', 'verify\n    expect'));
    const run = await shell.run(['policy', 'test', 'failing.yaml']);
    expect(run.code).toBe(1);
    expect(run.out).toMatch(/^failing\.yaml:8:13: the API signs: expected allow, but got deny: /);
    expect(run.err).toContain('1 of 1 cases fail');
  });

  it.each([
    ['an invalid case file', ['wrong.yaml'], 2, 'wrong.yaml:2:1: '],
    ['cases without a policy', ['nameless.yaml'], 2, 'no policy to test'],
    ['an invalid policy', ['cases.yaml', '--policy', 'wrong.yaml'], 1, 'wrong.yaml:2:8: '],
    ['a missing file', ['nowhere.yaml'], 2, 'cannot read `nowhere.yaml`'],
  ])('exits with an error that explains the problem when given %s', async (_what, argv, code, message) => {
    writeFileSync(shell.path('nameless.yaml'), CASES.replace('policy: policy.yaml\n', ''));
    const run = await shell.run(['policy', 'test', ...argv]);
    expect([run.code, run.err.includes(message)]).toEqual([code, true]);
  });
});

describe('policy diff', () => {
  it('lists rule changes and the access that workloads gain', async () => {
    const run = await shell.run(['policy', 'diff', 'policy.yaml', 'wider.yaml']);
    expect(run).toMatchObject({
      code: 0,
      out: `${API} gains verify with payments/jwt, by signs\nrule signs changed\n  operations: adds "verify"\n`,
    });
    const { out } = await shell.run(['policy', 'diff', 'policy.yaml', 'wider.yaml', '--json']);
    expect(JSON.parse(out)).toMatchObject({
      isCut: false,
      access: [{ change: 'gains', operation: 'verify' }],
    });
  });

  it('names the quorums that the change weakens', async () => {
    const publicKey = JSON.stringify(generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' }));
    const people = {
      approvers: [{ id: 'ann', keys: [{ method: 'jws', publicKey }] }],
      groups: { a: ['ann'] },
    };
    const rule = { id: 'release', workloads: [API], keys: ['a/b'], operations: ['sign'] };
    const quorum = { approvals: 1, of: 'a', within: '1h' };
    writeFileSync(
      shell.path('old.yaml'),
      JSON.stringify({ version: 1, ...people, rules: [{ ...rule, quorum }] }),
    );
    writeFileSync(shell.path('new.yaml'), JSON.stringify({ version: 1, ...people, rules: [rule] }));
    const { out } = await shell.run(['policy', 'diff', 'old.yaml', 'new.yaml']);
    expect(out).toContain('weakens the quorum of release');
  });

  it('names the invalid file', async () => {
    const run = await shell.run(['policy', 'diff', 'policy.yaml', 'wrong.yaml']);
    expect([run.code, run.err.includes('wrong.yaml:2:8: ')]).toEqual([2, true]);
  });
});

/** A log of `count` uses of a key, one a minute; every tenth is refused. */
const START = Date.UTC(2026, 9, 1);
function entry(leaf: number): Buffer {
  const isAllowed = leaf % 10 !== 0;
  return Buffer.from(
    JSON.stringify({
      v: 1,
      seq: leaf,
      salt: '',
      prev: '',
      leaf,
      time: new Date(START + leaf * 60_000).toISOString(),
      kind: 'key-use',
      subject: API,
      operation: isAllowed ? 'sign' : 'decrypt',
      key: 'payments/jwt',
      algorithm: isAllowed ? 'ES256' : 'A256GCM',
      decision: isAllowed ? 'allow' : 'deny',
      ...(isAllowed ? { rule: 'old', performed: 'yes' } : { reason: 'POLICY_DENIED', performed: 'no' }),
      inputs: { at: START + leaf * 60_000, bytes: 1, content: 'message', evidence: ['x509-svid'], peer: '' },
    }),
  );
}

function bundle(index: number, width: number): Buffer {
  return Buffer.concat(
    Array.from({ length: width }, (_, i) => {
      const bytes = entry(index * TILE_WIDTH + i);
      const length = Buffer.alloc(2);
      length.writeUInt16BE(bytes.length);
      return Buffer.concat([length, bytes]);
    }),
  );
}

const SIZE = 5 * TILE_WIDTH + 20;
const head = formatTreeHead({ origin: 'example.org/log', treeSize: SIZE, rootHash: new Uint8Array(32) });

function files(): Map<string, Buffer> {
  const found = new Map<string, Buffer>();
  for (let index = 0; index < 5; index++) {
    found.set(tilePath({ level: 'entries', index, width: TILE_WIDTH }), bundle(index, TILE_WIDTH));
  }
  found.set(tilePath({ level: 'entries', index: 5, width: 20 }), bundle(5, 20));
  return found;
}

describe('policy simulate and suggest', () => {
  const since = (leaf: number) => new Date(START + leaf * 60_000).toISOString();
  const denying = POLICY.replace('[sign]', '[verify]');
  let asked: string[];

  beforeAll(() => {
    for (const [path, bytes] of files()) {
      mkdirSync(dirname(join(shell.path('log'), path)), { recursive: true });
      writeFileSync(join(shell.path('log'), path), bytes);
    }
    writeFileSync(join(shell.path('log'), 'treehead'), head);
    writeFileSync(shell.path('denying.yaml'), denying);
  });
  beforeEach(() => {
    asked = [];
    shell.broker.answers.set('GetCheckpoint', () => ({
      checkpoint: formatNote({
        text: head,
        signatures: [
          { name: 'example.org/log', noteKeyId: new Uint8Array(4), signature: new Uint8Array(64) },
        ],
      }),
      verifierKey: '',
    }));
    shell.answers('Query', {});
    shell.broker.answers.set('ReadTile', ({ path }) => {
      asked.push(String(path));
      const content = files().get(String(path));
      if (content === undefined) throw refusal('REQUEST_INVALID', 'no');
      return { content };
    });
  });

  it.each([
    ['from a broker', []],
    ['from a directory', ['--directory', 'log']],
  ])(
    '`policy simulate --since` reports the past requests that the new policy would deny, reading %s',
    async (_where, more) => {
      const argv = ['policy', 'simulate', 'denying.yaml', '--since', since(1000), ...more];
      const report = JSON.parse((await shell.run([...argv, '--json'])).out);
      expect(report).toMatchObject({
        entries: SIZE - 1000,
        requests: SIZE - 1000,
        nowDenied: 270,
        stillDenied: 30,
        firstTime: since(1000),
        lastTime: since(SIZE - 1),
      });
      expect(report.flips).toMatchObject([{ change: 'now denied', ruleBefore: 'old', requests: 270 }]);
      expect(report.flips[0].entries.slice(0, 2)).toEqual([1001, 1002]);
      const { out, code } = await shell.run(argv);
      expect(code).toBe(0);
      expect(out).toContain(
        `now denied  270       ${API}  sign       payments/jwt  old -> -  1001,1002,1003,1004,1005,…  no rule allows it; nearest is signs: operation sign is not among verify`,
      );
    },
  );

  it('does not download audit log tiles whose entries are all older than --since', async () => {
    await shell.run(['policy', 'simulate', 'policy.yaml', '--since', since(1100), '--json']);
    expect(asked).not.toContain(tilePath({ level: 'entries', index: 0, width: TILE_WIDTH }));
    expect(asked).not.toContain(tilePath({ level: 'entries', index: 1, width: TILE_WIDTH }));
  });

  it('suggests a policy that allows only the previously allowed requests', async () => {
    const argv = ['policy', 'suggest', '--since', since(0), '--directory', 'log'];
    expect((await shell.run([...argv, '--out', 'suggested.yaml'])).code).toBe(0);
    const suggested = readFileSync(shell.path('suggested.yaml'));
    const policy = compilePolicy(suggested, { hash: 'sha256:suggested' });
    const question = { spiffeId: API, key: 'payments/jwt', operation: 'sign', algorithm: 'ES256' } as const;
    expect(policy.decide(question).effect).toBe('allow');
    expect(policy.decide({ ...question, algorithm: 'ES384' }).effect).toBe('deny');
    const other = ['--workload', 'spiffe://example.org/nobody', '--json'];
    expect(JSON.parse((await shell.run([...argv, ...other])).out)).toMatchObject({ rules: 0, requests: 0 });
  });

  it('exits 5 for an incomplete log and 2 for a directory without one', async () => {
    shell.broker.answers.set('ReadTile', () => {
      throw refusal('REQUEST_INVALID', 'no');
    });
    const run = await shell.run(['policy', 'simulate', 'policy.yaml']);
    expect(run.code).toBe(5);
    expect(run.err).toContain(
      'error: the log: tile/entries/005.p/20 is missing\nnext: the broker has lost files that it published',
    );
    const none = await shell.run(['policy', 'simulate', 'policy.yaml', '--directory', '.']);
    expect(none.code).toBe(2);
  });

  it('`policy suggest` fails for an auditor whose role may read only part of the audit log', async () => {
    shell.broker.answers.set('ReadTile', () => {
      throw refusal('POLICY_DENIED', 'no', 'your role sees part of the log');
    });
    const run = await shell.run(['policy', 'suggest']);
    expect([run.code, run.err.includes('your role sees part of the log')]).toEqual([1, true]);
  });
});

describe('policy versions', () => {
  const HASH = `sha256:${'a'.repeat(64)}`;

  it('history lists each activation with its time, author and changes', async () => {
    shell.answers('ListPolicies', {
      policyHash: HASH,
      activations: [
        {
          policyHash: HASH,
          before: '',
          at: '2026-11-21T07:00:00.000Z',
          by: 'spiffe://example.org/human/operator',
          rules: 3,
          leafIndex: 17,
          differences: ['rule signs removed\u001b[31m'],
          isKept: true,
        },
      ],
    });
    const { out } = await shell.run(['policy', 'history', '--limit', '5']);
    expect(shell.seen).toEqual({ limit: 5 });
    expect(out).toBe(
      `policy:    ${HASH}\nsince:     2026-11-21T07:00:00.000Z\nby:        spiffe://example.org/human/operator\nrules:     3\nlog entry: 17\n  rule signs removed\\u{1b}[31m\n\n`,
    );
  });

  it.each([
    ['1', HASH, [{ what: 'older activations', advice: 'raise --limit' }]],
    ['1', '', undefined],
    ['2', HASH, undefined],
  ])(
    'history --limit %s says whether it leaves out the activation of %j',
    async (limit, before, omissions) => {
      shell.answers('ListPolicies', { policyHash: HASH, activations: [{ policyHash: HASH, before }] });
      const { out } = await shell.run(['policy', 'history', '--limit', limit, '--json']);
      expect(JSON.parse(out).omissions).toEqual(omissions);
    },
  );

  it('history says how many lines of a change did not fit its audit entry', async () => {
    shell.answers('ListPolicies', { activations: [{ policyHash: HASH, omittedDifferences: 7 }] });
    expect((await shell.run(['policy', 'history'])).out).toContain(
      'not included: lines of large changes (7)',
    );
  });

  it('`policy show` outputs the stored policy file byte for byte', async () => {
    const content = Buffer.from(`# caf\u00e9\r\n${POLICY}`);
    shell.answers('GetPolicy', { policyHash: HASH, content, inForce: false });
    expect((await shell.run(['policy', 'show', '--hash', HASH, '--out', 'shown.yaml'])).code).toBe(0);
    expect(shell.seen).toEqual({ policyHash: HASH });
    expect(readFileSync(shell.path('shown.yaml'))).toEqual(content);
    expect((await shell.run(['policy', 'show'])).stdout).toEqual(content);
  });

  it("`policy propose` sends the given file or defaults to the broker's policy file, and prints the activation command", async () => {
    shell.answers('ProposePolicy', {
      policyHash: HASH,
      approval: 'a-1',
      approved: false,
      differences: ['rule signs removed\u001b[31m'],
      log: { origin: 'o', leafIndex: 9 },
    });
    expect((await shell.run(['policy', 'propose', 'policy.yaml'])).code).toBe(2);
    writeFileSync(shell.path('next.yaml'), POLICY);
    const run = await shell.run(['policy', 'propose', 'next.yaml', '--reason', 'CHG-7']);
    expect(shell.seen).toEqual({ content: Buffer.from(POLICY), reason: 'CHG-7' });
    expect(run.out).toBe(
      `policy:    ${HASH}\napproval:  a-1\nnext:      when it is approved: lastmile policy activate --hash ${HASH} --reason '…'\nlog entry: 9\n  rule signs removed\\u{1b}[31m\n`,
    );
    await shell.run(['policy', 'propose', '--reason', 'CHG-7']);
    expect(shell.seen).toEqual({ content: Buffer.alloc(0), reason: 'CHG-7' });
    // The broker would read empty content as a request to use its own file.
    writeFileSync(shell.path('empty.yaml'), '');
    expect((await shell.run(['policy', 'propose', 'empty.yaml', '--reason', 'CHG-7'])).code).toBe(2);
  });

  it('activate needs a hash and a reason, and sends them', async () => {
    shell.answers('GetPolicy', {});
    shell.answers('ActivatePolicy', { policyHash: HASH, log: { origin: 'o', leafIndex: 9 } });
    expect((await shell.run(['policy', 'activate', '--hash', HASH])).code).toBe(2);
    const run = await shell.run(['policy', 'activate', '--hash', HASH, '--reason', 'INC-12']);
    expect(shell.seen).toEqual({ policyHash: HASH, reason: 'INC-12' });
    expect(run.out).toBe(`policy:    ${HASH}\nlog entry: 9\n`);
  });
});

describe('staged policy rollouts', () => {
  const activate = ['policy', 'activate', '--hash', 'sha256:1', '--reason', 'CHG-7'];
  const stage = { id: 'x', policyHash: 'sha256:1', steps: [1, 3], holdSeconds: 600, state: 'preparing' };

  it.each([
    [['--stage', '1']],
    [['--stage', 'all']],
    [['--stage', '0,all']],
    [['--stage', '1,all', '--at-once']],
    [['--hold', '10m']],
  ])('`policy activate` rejects the invalid or conflicting rollout flags %j', async (flags) => {
    expect((await shell.run([...activate, ...flags])).code).toBe(2);
  });

  it('starts a staged rollout with the given flags, and returns immediately with --detach', async () => {
    shell.answers('GetPolicy', {});
    shell.answers('ActivatePolicy', { stage });
    const run = await shell.run([...activate, '--stage', '1,3,all', '--expect-denials', '--detach']);
    expect(shell.seen).toMatchObject({
      stages: { steps: [1, 3], holdSeconds: 600, minRequests: 100, expectsDenials: true },
    });
    expect(run).toMatchObject({ code: 0, out: expect.stringContaining('1,3,all, 10m each') });
  });

  it.each([
    [{ state: 'completed' }, 0, 'continues if this command exits'],
    [{ state: 'went-back', finding: 'too little traffic' }, 1, 'went-back, too little traffic'],
    [{ id: 'y', state: 'completed' }, 1, 'another has started'],
  ])(
    '`policy activate --stage` waits for the rollout and exits 0 only if that rollout completed (final status: %j)',
    async (end, code, words) => {
      shell.answers('GetPolicy', {});
      shell.answers('ActivatePolicy', { stage });
      shell.answers('GetPolicyStage', { stage: { ...stage, ...end } });
      const run = await shell.run([...activate, '--stage', '1,3,all']);
      expect(run).toMatchObject({ code, err: expect.stringContaining(words) });
    },
  );

  it('aborts a rollout with a reason', async () => {
    shell.answers('AbortPolicyStage', { stage: { ...stage, state: 'aborted' } });
    expect((await shell.run(['policy', 'abort', '--reason', 'off'])).out).toContain('aborted');
    expect(shell.seen).toEqual({ reason: 'off' });
  });
});
