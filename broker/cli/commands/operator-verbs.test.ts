// @module-tag heavy

import { generateKeyPairSync } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';
import { refusal } from '../../../test/fakes/network/fake-broker.ts';

const LOG = { origin: 'example.org/log', leafIndex: 7 };
let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());
beforeEach(() => shell.forgetWhatWas());

const KEY = {
  key: 'payments/jwt',
  version: 1,
  purpose: 'sign',
  algorithms: ['ES256'],
  state: 'active',
  createdAt: '2026-11-21T04:00:00.000Z',
  provenance: 'replicated',
  tokens: ['a', 'b'],
  provenOn: ['a'],
  madeWith: 3,
  replicas: [
    { serial: '01', token: 'a', state: 'live', why: '' },
    { serial: '02', token: 'b', state: 'away', why: 'token b is down' },
    { serial: '91aa', token: '', state: 'gone', why: 'no configured token has this serial' },
  ],
  verify: 'always',
  publicKeyPem: '-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n',
  kid: 'kid1',
};

describe('keys', () => {
  it('list prints an aligned table', async () => {
    shell.answers('ListKeyVersions', { keys: [KEY] });
    expect((await shell.run(['keys', 'list'])).out).toBe(
      'KEY           VERSION  PURPOSE  ALGORITHMS  STATE   REPLICAS  TOKENS                    PROVENANCE  CURRENT\n' +
        'payments/jwt  1        sign     ES256       active  1/3       a, b (away), 91aa (gone)  replicated  yes\n',
    );
    expect(JSON.parse((await shell.run(['keys', 'list', '--json'])).out)).toMatchObject([KEY]);
  });

  it('show prints the replicas and the public key', async () => {
    shell.answers('GetKey', { versions: [KEY] });
    const run = await shell.run(['keys', 'show', 'payments/jwt']);
    expect(shell.seen).toMatchObject({ key: 'payments/jwt' });
    expect(run.out).toContain('a (serial 01): live\n');
    expect(run.out).toContain('serial 91aa: gone, no configured token has this serial\n');
    expect(run.out).toContain('1 of the original 3\n');
    expect(run.out.endsWith('-----END PUBLIC KEY-----\n')).toBe(true);
  });

  it('show gives the size of an RSA key', async () => {
    const { publicKey } = generateKeyPairSync('rsa', { modulusLength: 1024 });
    const publicKeyPem = publicKey.export({ type: 'spki', format: 'pem' });
    shell.answers('GetKey', { versions: [{ ...KEY, algorithms: ['RS256'], publicKeyPem }] });
    expect((await shell.run(['keys', 'show', 'payments/jwt'])).out).toMatch(/^modulus bits: +1024$/m);
  });

  it('show lists each public key of a key that differs per token, and create says where a key is', async () => {
    const pem = (name: string) => `-----BEGIN PUBLIC KEY-----\n${name}\n-----END PUBLIC KEY-----\n`;
    const replicas = ['a', 'b'].map((token) => ({
      serial: `0${token}`,
      token,
      state: 'live',
      kid: `kid-${token}`,
      publicKeyPem: pem(token),
    }));
    const several = { ...KEY, algorithms: ['Ed25519'], publicKeyPem: '', kid: '', publicKeys: 2, replicas };
    shell.answers('GetKey', { versions: [several] });
    const { out } = await shell.run(['keys', 'show', 'payments/jwt']);
    expect(out).toContain('Verifiers need all 2:\n');
    for (const token of ['a', 'b']) expect(out).toContain(`\n${token}, kid kid-${token}:\n${pem(token)}`);
    shell.answers('CreateKey', { versions: [several], log: LOG });
    const argv = ['keys', 'create', 'payments/jwt', '--purpose', 'sign', '--algorithm', 'Ed25519'];
    expect((await shell.run(argv)).err).toMatch(/payments\/jwt@1 has 2 key pairs.*--format jwks/);
    shell.answers('CreateKey', { versions: [{ ...KEY, publicKeys: 1 }], log: LOG, soleToken: 'a' });
    expect((await shell.run(argv)).err).toContain('cannot be replicated, so it is on one token, a,');
    shell.answers('CreateKey', { versions: [{ ...KEY, publicKeys: 1 }], log: LOG });
    expect((await shell.run(argv)).err).toBe('');
  });

  it('create sends the given options', async () => {
    shell.answers('CreateKey', { versions: [KEY], log: LOG });
    const argv = [
      'keys',
      'create',
      'r',
      '--purpose',
      'sign',
      '--algorithm',
      'RS256',
      '--algorithm',
      'PS256',
      '--token',
      'b',
      '--modulus-bits',
      '3072',
    ];
    expect((await shell.run(argv)).code).toBe(0);
    expect(shell.seen).toMatchObject({
      key: 'r',
      purpose: 'sign',
      algorithms: ['RS256', 'PS256'],
      tokens: ['b'],
      modulusBits: 3072,
      verify: '',
    });
  });

  it('`keys import` sends either the label of an existing token object or a wrapped key with its unwrapping options', async () => {
    shell.answers('ImportKey', { version: KEY, log: LOG });
    const argv = ['keys', 'import', 'k', '--purpose', 'sign', '--algorithm', 'ES256', '--token', 'a'];
    await shell.run([...argv, '--label', 'old']);
    expect(shell.seen).toMatchObject({ key: 'k', token: 'a', label: 'old' });
    writeFileSync(shell.path('blob'), Buffer.alloc(40));
    writeFileSync(shell.path('key.pem'), 'PEM');
    await shell.run([
      ...argv,
      '--wrapped',
      'blob',
      '--unwrapping-key',
      '01',
      '--mechanism',
      'aes-kwp',
      '--public-key',
      'key.pem',
    ]);
    expect(shell.seen?.['wrapped']).toMatchObject({
      blob: Buffer.alloc(40),
      unwrappingKey: '01',
      mechanism: 'aes-kwp',
      publicKeyPem: 'PEM',
    });
  });

  it('keys prepare requires a reason and prints the activation command', async () => {
    shell.answers('PrepareKeyVersion', { version: { key: 'app/a', version: 2 }, log: LOG });
    expect((await shell.run(['keys', 'prepare', 'app/a'])).code).toBe(2);
    const { code, out } = await shell.run(['keys', 'prepare', 'app/a', '--reason', 'old', '--token', 'b']);
    expect([code, out]).toEqual([0, expect.stringContaining("lastmile keys activate app/a@2 --reason '…'")]);
    expect(shell.seen).toMatchObject({ key: 'app/a', tokens: ['b'], reason: 'old' });
  });

  it('keys compromise accepts several versions and continues after a failure', async () => {
    const seen: unknown[] = [];
    shell.broker.answers.set('CompromiseKeyVersion', (request) => {
      seen.push(request);
      if (request['key'] === 'app/b')
        throw refusal('CONFLICT', 'no', 'app/b#1 is destroyed', { cause: 'key-state' });
      return { version: KEY, log: LOG, active: request['key'] === 'app/c' ? 0 : 4 };
    });
    expect((await shell.run(['keys', 'compromise', 'app/a', '--reason', 'x'])).code).toBe(2);
    const verb = ['keys', 'compromise', 'app/b@1', 'app/a@3', 'app/c#1', '--reason', 'incident'];
    const { code, out, err } = await shell.run(verb);
    expect(code).toBe(1);
    expect(seen).toMatchObject([
      { key: 'app/b', version: 1, reason: 'incident' },
      { key: 'app/a', version: 3 },
      { key: 'app/c', version: 1 },
    ]);
    expect(out).toMatch(/^app\/a@3 is permanently disabled.*\napp\/c@1 /);
    expect(err).toContain('app/b@1: error: CONFLICT: app/b#1 is destroyed\nnext: ');
    expect(out).toContain('app/c has no active version');
    expect(out).toContain('the default version is 4');
    expect(err).toContain('1 of 3 failed');
  });

  it('`keys rotate` prints when the new version will be activated, and `keys rotation list` shows why a rotation is blocked', async () => {
    const rotation = {
      key: 'app/a',
      version: 2,
      step: 'activate',
      dueAt: '2026-12-24T08:00:00.000Z',
      problem: '',
      by: 'spiffe://example.org/human/operator',
      reason: 'old',
    };
    shell.answers('RotateKey', { rotation, log: LOG });
    const rotate = await shell.run(['keys', 'rotate', 'app/a', '--reason', 'old', '--keep', '7d']);
    expect(rotate.out).toBe('app/a@2 takes over at 2026-12-24 08:00 UTC at the earliest\n');
    expect(shell.seen).toMatchObject({ key: 'app/a', reason: 'old', keepSeconds: 604_800, noWait: false });
    expect(shell.seen).not.toHaveProperty('_overlapSeconds');
    await shell.run(['keys', 'rotate', 'app/a', '--reason', 'old', '--keep', '0s', '--overlap', '0']);
    expect(shell.seen).toMatchObject({ keepSeconds: 0, overlapSeconds: 0 });
    const other = ['--algorithm', 'ES384', '--verifiers-checked', 'they said so', '--overrule-workloads'];
    expect((await shell.run(['keys', 'rotate', 'app/a', '--reason', 'old', ...other])).code).toBe(0);
    expect(shell.seen).toMatchObject({
      key: 'app/a',
      algorithm: 'ES384',
      verifiersChecked: 'they said so',
      overruleWorkloads: true,
    });
    shell.answers('ListRotations', { rotations: [{ ...rotation, problem: 'token b is down' }] });
    expect((await shell.run(['keys', 'rotation', 'list'])).out).toContain('token b is down');
    for (const [verb, method] of [
      ['pause', 'PauseRotation'],
      ['resume', 'ResumeRotation'],
      ['roll-back', 'RollBackRotation'],
    ] as const) {
      shell.answers(method, { rotation: { ...rotation, paused: verb === 'pause' }, log: LOG });
      const { code, out } = await shell.run(['keys', 'rotation', verb, 'app/a', '--reason', 'x']);
      expect([code, out.includes('the rotation is paused')]).toEqual([0, verb === 'pause']);
    }
    shell.answers('RollBackRotation', { rotation: { key: 'app/a' }, log: LOG });
    const { out } = await shell.run(['keys', 'rotation', 'roll-back', 'app/a', '--reason', 'x']);
    expect(out).toMatch(/^app\/a is rolled back; /);
  });
});

describe('freeze', () => {
  it.each(['freeze', 'unfreeze'])(
    "`%s` sends the target's type and name and the operator's reason to the broker",
    async (verb) => {
      shell.answers(verb === 'freeze' ? 'Freeze' : 'Unfreeze', { log: LOG });
      const run = await shell.run([verb, 'key', 'payments/jwt', '--reason', 'INC-12']);
      expect(run.out).toMatch(/^key payments\/jwt is .*frozen; log entry 7\n$/);
      expect(shell.seen).toMatchObject({ kind: 'key', subject: 'payments/jwt', reason: 'INC-12' });
    },
  );

  it('accepts several subjects and continues after a failure', async () => {
    const frozen: unknown[] = [];
    shell.broker.answers.set('Freeze', ({ subject }) => {
      if (subject === 'billing/b') throw refusal('REQUEST_INVALID', 'no', 'there is no such key');
      frozen.push(subject);
      return { log: LOG };
    });
    const run = await shell.run([
      ...['freeze', 'key', 'billing/a', 'billing/b', 'billing/c', '--reason', 'INC-12'],
    ]);
    expect([run.code, frozen]).toEqual([1, ['billing/a', 'billing/c']]);
    expect(run.err).toContain('billing/b: ');
  });
});

describe('status', () => {
  const status = {
    state: 'serving',
    alarms: ['processes not isolated', 'software token'].map((summary) => ({
      id: 'risk',
      severity: 'warning',
      summary,
      needsPerson: true,
    })),
    version: '0.1.0',
    origin: 'example.org/log',
    policyHash: 'sha256:00',
    logSize: 12,
    checkpointSize: 10,
    processes: [{ role: 'broker', pid: 1, uid: 0, state: 'running', restarts: 0, residentBytes: 69206016 }],
    tokens: [{ name: 'a', state: 'blocked' }],
    trustDomains: [],
    refusedHandshakes: { SVID_EXPIRED: 3 },
    reads: { Verify: 12, ListKeys: 1 },
  };

  it('prints warnings first', async () => {
    shell.answers('GetStatus', status);
    const run = await shell.run(['status']);
    expect(run.code).toBe(0);
    expect(run.out).toMatch(
      /^2 alarms need a person.\nwarning: processes not isolated .*\nwarning: software token .*\n\nstate: +serving\n/,
    );
    expect(run.out).toContain('12 (10 covered by a signed checkpoint)');
    expect(run.out).toContain('SVID_EXPIRED 3');
    expect(run.out).toMatch(/^reads: +Verify 12, ListKeys 1$/m);
    expect(run.out).toContain('66 MiB');
  });

  it('exits 1 when the broker is not serving', async () => {
    const notServing = ['no token serves: a is draining'];
    shell.answers('GetStatus', { ...status, state: 'not-serving', notServing });
    expect(await shell.run(['status'])).toMatchObject({
      code: 1,
      out: expect.stringContaining('no token serves: a is draining\n'),
      err: 'error: the broker is not-serving: no token serves: a is draining\n',
    });
  });
});
