import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';

let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
  writeFileSync(shell.path('p.yaml'), 'version: 1\nrules: []\n');
});
afterAll(() => shell.stop());
beforeEach(() => shell.forgetWhatWas());

const IMPORT = ['keys', 'import', 'k', '--purpose', 'sign', '--algorithm', 'ES256', '--token', 'a'];
const OFFLINE = { policy: ['policy', 'check', 'p.yaml'], verify: ['audit', 'verify', '--directory', 'd'] };

describe('an option without effect', () => {
  it.each([
    ['--mechanism', [...IMPORT, '--cka-id', '01', '--mechanism', 'aes-kwp']],
    ['--unwrapping-key', [...IMPORT, '--label', 'x', '--unwrapping-key', '01']],
    ['--encoding', ['sign', 'k', 'p.yaml', '--as', 'payments', '--json', '--encoding', 'hex']],
    ['--encoding', ['random', '8', '--as', 'payments', '--json', '--encoding', 'hex']],
    ['--out', ['mac', 'k', 'p.yaml', '--as', 'payments', '--verify', 'p.yaml', '--out', 'x']],
    ['--encoding', ['mac', 'k', 'p.yaml', '--as', 'payments', '--verify', 'p.yaml', '--encoding', 'hex']],
    ['--format', ['public-key', 'k', '--as', 'payments', '--json', '--format', 'jwks']],
    ['--instance', ['audit', 'accept', '--reason', 'x', '--config', 'c', '--instance', 'i']],
    ['--instance', ['serve', '--config', 'c', '--instance', 'i']],
    ['--instance', ['init', '--directory', 'd', '--instance', 'i']],
    ['--as', [...OFFLINE.policy, '--as', 'operator']],
    ['--timeout', [...OFFLINE.verify, '--timeout', '7']],
    ['--control', ['policy', 'simulate', 'p.yaml', '--directory', 'd', '--control', '127.0.0.1:1']],
    ['--as', ['policy', 'suggest', '--directory', 'd', '--as', 'auditor']],
    [
      '--as',
      ['policy', 'explain', '--workload', 'w', '--operation', 'random', '--policy', 'p.yaml', '--as', 'a'],
    ],
    ['--signing-input', ['approvals', 'show', 'id', '--attachment', 'f', '--signing-input']],
    ['--json', ['approvals', 'show', 'id', '--signing-input', '--json']],
    ['--yes', ['approvals', 'approve', 'id', '--signature', 's', '--yes']],
    ['--instance', [...OFFLINE.verify, '--instance', 'i']],
    [
      '--narrow',
      [...IMPORT, '--wrapped', 'w', '--unwrapping-key', '01', '--mechanism', 'aes-kw', '--narrow'],
    ],
    ['--key-version', ['public-key', 'k', '--as', 'payments', '--with-previous', '--key-version', '1']],
    ['--format', ['public-key', 'k', '--as', 'payments', '--with-previous', '--format', 'pem']],
    ['--with-next', ['public-key', 'k', '--as', 'payments', '--with-next']],
    ['--origins-key', [...OFFLINE.verify, '--origins-key', 'k']],
  ])(
    'rejects the option %s in the command %j with a usage error that says it would have no effect',
    async (option, argv) => {
      const run = await shell.run(argv);
      expect(run).toMatchObject({ code: 2, out: '' });
      expect(run.err).toContain(`${option} would have no effect: `);
    },
  );

  it('lists all unused options in one error, and omits the options that take effect', async () => {
    const options = ['--cka-id', '01', '--mechanism', 'aes-kwp', '--unwrapping-key', '02', '--narrow'];
    const { err } = await shell.run([...IMPORT, ...options]);
    expect(err).toMatch(/^error: --unwrapping-key, --mechanism would have no effect: /);
  });
});

describe("the other listener's address", () => {
  it.each([
    ['status --target', 'GetStatus', '--control'],
    ['random 3 --as payments --control', 'GenerateRandom', '--target'],
  ])("is refused in `%s`, which would reach the client profile's broker", async (line, method, meant) => {
    shell.forgetWhatWas();
    shell.answers(method, {});
    const { code, err } = await shell.run([...line.split(' '), shell.broker.target]);
    expect([code, err, shell.seen]).toEqual([2, expect.stringContaining(`with ${meant}`), undefined]);
  });

  it('may accompany the right address', async () => {
    shell.answers('GenerateRandom', { random: Buffer.from('abc'), log: { origin: 'o', leafIndex: 1 } });
    const both = ['--target', shell.broker.target, '--control', shell.broker.target];
    const run = await shell.run(['random', '3', '--as', 'payments', ...both]);
    expect(run).toMatchObject({ code: 0, out: 'abc', err: '' });
  });
});
