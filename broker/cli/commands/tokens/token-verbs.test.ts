import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';

const LOG = { origin: 'example.org/log', leafIndex: 7 };
let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());
beforeEach(() => shell.forgetWhatWas());

const TOKEN = {
  name: 'a',
  serial: '0123',
  label: 'token-a\u001b[31m',
  model: 'SoftHSM v2',
  state: 'blocked',
  advice: 'correct the PIN, then `lastmile tokens unblock a`',
  software: true,
  custody: 'software',
  sessionsLimit: 8,
  sessionsInUse: 1,
  keys: ['payments/jwt'],
  marks: [],
  unusableKeys: ['payments/data#1: missing'],
};

describe('tokens', () => {
  it.each([
    ['software', 'yes'],
    ['hardware', 'no'],
    ['unknown', 'unknown'],
    ['', 'unknown'],
  ])(
    'for a token whose key storage is reported as %j, `tokens list` prints %s in the SOFTWARE column',
    async (custody, shown) => {
      shell.answers('ListTokens', {
        tokens: [{ ...TOKEN, advice: '', unusableKeys: [], software: false, custody }],
      });
      expect((await shell.run(['tokens', 'list'])).out).toMatch(new RegExp(` ${shown}\n$`));
    },
  );

  it('list shows the firmware and mode that the module reports', async () => {
    const [a, b] = [
      { ...TOKEN, firmware: '7.8', mode: 'fips' },
      { ...TOKEN, firmware: '2.6', mode: 'unknown' },
    ];
    shell.answers('ListTokens', { tokens: [a, b] });
    const { out } = await shell.run(['tokens', 'list']);
    expect(out).toMatch(/^TOKEN .* FIRMWARE +MODE +/);
    expect(out).toMatch(/ 7\.8 +fips +1\/8 .*\n.* 2\.6 +unknown +1\/8 /);
  });

  it('list shows the progress of the self-tests', async () => {
    shell.answers('ListTokens', { tokens: [{ ...TOKEN, untestedKeys: 998 }] });
    expect((await shell.run(['tokens', 'list'])).out).toContain('a: 2 of 1000 key versions are self-tested;');
  });

  it('list cuts a long list of marks, and names the command that shows all', async () => {
    shell.answers('ListTokens', { tokens: [{ ...TOKEN, marks: Array(500).fill('encrypt') }] });
    const { out } = await shell.run(['tokens', 'list']);
    expect(out.match(/fails to encrypt/g)).toHaveLength(16);
    expect(out).toContain(
      'not included: more problems of token a (484); `lastmile tokens status a` lists all',
    );
  });

  it('list prints hints and escapes control characters in labels', async () => {
    shell.answers('ListTokens', { tokens: [TOKEN] });
    const { out } = await shell.run(['tokens', 'list']);
    expect(out).toContain('a: correct the PIN, then `lastmile tokens unblock a`\n');
    expect(out).toContain('a: cannot use payments/data#1: missing\n');
    expect(out).not.toContain('\u001b');
  });

  it('status shows a token’s errors and rejects an unknown name', async () => {
    const errors = { CKR_DEVICE_ERROR: 3 };
    shell.answers('ListTokens', { tokens: [{ ...TOKEN, errors, serviceMicros: 1250, pinFinalTry: true }] });
    const { out } = await shell.run(['tokens', 'status', 'a']);
    expect(out).toContain('CKR_DEVICE_ERROR 3\n');
    expect(out).toContain('1.25 ms\n');
    expect(out).toContain('one attempt left before it locks\n');
    expect(out).not.toContain('\u001b');
    expect((await shell.run(['tokens', 'status', 'z'])).code).toBe(2);
  });

  it('`tokens drain` warns of keys that only slow tokens will serve, and drains', async () => {
    shell.answers('ListTokens', { tokens: [{ ...TOKEN, state: 'ready', keysLeftSlow: ['payments/jwt#1'] }] });
    shell.answers('DrainToken', { log: LOG, inFlight: 0 });
    const { code, err } = await shell.run(['tokens', 'drain', 'a', '--reason', 'firmware']);
    expect(err).toMatch(/warning: without a, 1 key has only slow tokens.*payments\/jwt#1/);
    expect(code).toBe(0);
  });

  it('`tokens drain` warns of lost capacity and of keys with no other token, and sends the count confirmed with --stranded', async () => {
    const soleKeys = ['payments/jwt#1', 'payments/data#2'];
    shell.answers('ListTokens', { tokens: [{ ...TOKEN, state: 'ready', capacityPercent: 75, soleKeys }] });
    shell.answers('DrainToken', { log: LOG, inFlight: 0 });
    const drain = ['tokens', 'drain', 'a', '--reason', 'firmware'];
    const { err } = await shell.run(drain);
    expect(err).toBe(
      'draining a removes 75 % of capacity; 2 keys have no other serving token: payments/jwt#1, payments/data#2\n',
    );
    // Without a terminal there is no prompt, so the broker would refuse the drain.
    expect(shell.seen).toMatchObject({ token: 'a', stranded: 0 });
    expect((await shell.run([...drain, '--stranded', '2'])).code).toBe(0);
    expect(shell.seen).toMatchObject({ token: 'a', stranded: 2 });
    expect((await shell.run([...drain, '--stranded', 'all'])).code).toBe(2);
    shell.answers('ListTokens', { tokens: [{ ...TOKEN, state: 'blocked' }] });
    expect((await shell.run(drain)).err).toBe('a is blocked, so draining it removes no capacity\n');
    shell.answers('ListTokens', { tokens: [{ ...TOKEN, state: 'starting', soleKeys }] });
    expect((await shell.run(drain)).err).toContain('2 keys have no other serving token');
  });

  it.each(['drain', 'undrain'])('`tokens %s` requires --reason and sends it to the broker', async (verb) => {
    shell.answers('ListTokens', { tokens: [TOKEN] });
    shell.answers(verb === 'drain' ? 'DrainToken' : 'UndrainToken', { log: LOG, inFlight: 2 });
    expect((await shell.run(['tokens', verb, 'a'])).code).toBe(2);
    const { code, out } = await shell.run(['tokens', verb, 'a', '--reason', 'firmware']);
    expect(code).toBe(0);
    expect(out).toBe(
      verb === 'drain'
        ? 'a gets no more work; 2 operations are still in flight\n'
        : 'a is in service again; `lastmile tokens list` shows its state\n',
    );
    expect(shell.seen).toMatchObject({ token: 'a', reason: 'firmware' });
  });

  it('accept takes several NAME=SERIAL pairs and requires a reason', async () => {
    shell.answers('AcceptToken', { log: LOG });
    expect((await shell.run(['tokens', 'accept', 'a=01'])).code).toBe(2);
    for (const pair of ['a', 'a=', '=01'])
      expect((await shell.run(['tokens', 'accept', pair, '--reason', 'flashed'])).code).toBe(2);
    expect(shell.seen).toBeUndefined();
    const { code, out } = await shell.run(['tokens', 'accept', 'a=01', 'b=0 =2', '--reason', 'flashed']);
    expect(code).toBe(0);
    expect(out).toContain(
      'a now refers to the token with serial 01\nb now refers to the token with serial 0 =2\n',
    );
    expect(shell.seen).toMatchObject({ token: 'b', serial: '0 =2', reason: 'flashed' });
  });

  it('`keys take-off` sends the serial of the token to remove, and lists keys that stay on it as their only replica', async () => {
    shell.answers('TakeOffReplicas', { takenOff: ['app/a#1'], kept: ['app/b#1'], log: LOG });
    expect((await shell.run(['keys', 'take-off', '91aa'])).code).toBe(2);
    const { code, out } = await shell.run([
      'keys',
      'take-off',
      '91aa',
      '--key',
      'app/a',
      '--reason',
      'broken',
    ]);
    expect(code).toBe(0);
    expect(out).toContain('app/a#1\n');
    expect(out).toMatch(/kept \(only replica\): +app\/b#1\n/);
    expect(shell.seen).toMatchObject({ tokenSerial: '91aa', keys: ['app/a'], reason: 'broken' });
  });

  it('unblock needs a reason and sends it', async () => {
    shell.answers('UnblockToken', { log: LOG });
    expect((await shell.run(['tokens', 'unblock', 'a'])).code).toBe(2);
    expect((await shell.run(['tokens', 'unblock', 'a', '--reason', 'corrected'])).code).toBe(0);
    expect(shell.seen).toMatchObject({ token: 'a', reason: 'corrected' });
  });
});

it('`status` counts the token problems that its text cuts, and its JSON cuts none', async () => {
  shell.answers('GetStatus', {
    state: 'serving',
    tokens: [{ ...TOKEN, unusableKeys: Array(20).fill('k@1') }],
  });
  expect((await shell.run(['status'])).out).toContain('not included: more problems of token a (4)');
  expect(JSON.parse((await shell.run(['status', '--json'])).out)).not.toHaveProperty('omissions');
});
