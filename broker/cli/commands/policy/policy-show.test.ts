import { hash } from 'node:crypto';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';

let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
});
afterEach(() => shell.forgetWhatWas());
afterAll(() => shell.stop());

describe.each([
  ['policy', 'GetPolicy'],
  ['tenants', 'GetTenantPolicy'],
])('printing a policy file with `lastmile %s show`', (verb, method) => {
  it.each([
    ['CR line ends', '# note\rversion: 1\r', '# note\nversion: 1\n'],
    ['a byte-order mark', '\ufeffversion: 1\r\n', 'version: 1\r\n'],
    ['an escape sequence', '# \u001b[2K\nversion: 1\n', '# \\u{1b}[2K\nversion: 1\n'],
  ])(
    'safely prints a policy file that has %s, without changing its meaning as YAML',
    async (_form, saved, printed) => {
      shell.answers(method, { content: Buffer.from(saved) });
      expect((await shell.run([verb, 'show'])).out).toBe(printed);
    },
  );
});

describe('`policy show` for a role that has Audit.GetAccess', () => {
  const ACTIVE = 'version: 1 # active\n';
  const EARLIER = 'version: 1 # earlier\n';
  const hashOf = (text: string) => `sha256:${hash('sha256', text)}`;
  const show = async (text: string) =>
    JSON.parse((await shell.run(['policy', 'show', '--hash', hashOf(text), '--json'])).out);

  it('needs no other method, and tells the active policy from an earlier one', async () => {
    shell.broker.answers.set('GetAccess', ({ policyHash }) => ({
      policy: Buffer.from(policyHash === hashOf(EARLIER) ? EARLIER : ACTIVE),
    }));
    expect((await shell.run(['policy', 'show'])).out).toBe(ACTIVE);
    expect(await show(ACTIVE)).toEqual({ policyHash: hashOf(ACTIVE), inForce: true, content: ACTIVE });
    expect(await show(EARLIER)).toEqual({ policyHash: hashOf(EARLIER), inForce: false, content: EARLIER });
  });

  it('does not take the active policy of a broker that ignores the hash', async () => {
    shell.answers('GetAccess', { policy: Buffer.from(ACTIVE) });
    shell.answers('GetPolicy', { policyHash: hashOf(EARLIER), content: Buffer.from(EARLIER) });
    expect(await show(EARLIER)).toMatchObject({ content: EARLIER });
  });
});
