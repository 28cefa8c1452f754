import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { WITH_KEY_CHANGES } from '../../../base/methods.ts';

let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());

const CLIENTS = { problem: 'api has not fetched version 2', problemId: 'rotation-awaits-clients' };
const PAST = '2020-01-01T00:00:00.000Z';
const activatesBy = '2099-01-08T14:05:00.000Z';

async function rotate(more: object): Promise<string> {
  const rotation = { key: 'app/a', version: 2, step: 'activate', dueAt: '2099-01-01T14:05:00.000Z', ...more };
  shell.answers('RotateKey', { rotation });
  return (await shell.run(['keys', 'rotate', 'app/a', '--reason', 'old'])).out;
}

it.each([
  ['once its clients have fetched it, not before 2099-01-01 14:05 UTC', CLIENTS],
  ['once its clients have fetched it', { ...CLIENTS, dueAt: PAST }],
  ['once its clients have fetched it, by 2099-01-08 14:05 UTC', { ...CLIENTS, dueAt: PAST, activatesBy }],
  ['between 2099-01-01 14:05 UTC and 2099-01-08 14:05 UTC', { ...CLIENTS, activatesBy }],
])('a healthy rotation says that the version takes over %s', async (when, rotation) => {
  expect(await rotate(rotation)).toBe(`app/a@2 takes over ${when}\n`);
});

it.each(['rotation-needs-confirmation', ''])(
  'a rotation with the problem %j describes it in full',
  async (problemId) => {
    expect(await rotate({ problem: 'it needs a certificate', problemId })).toContain(
      'waiting: it needs a certificate',
    );
  },
);

type Sent = { tokens?: string[]; changes?: { tokens: string[] } };

describe.each([
  ['RotateKey', 'keys rotate app/a'],
  ['PrepareKeyVersion', 'keys prepare app/a'],
  ['StartRotationPlan', 'rotate start app/a'],
])('%s', (method, command) => {
  async function sent(options: string): Promise<Sent> {
    let request: Sent = {};
    shell.broker.answers.set(method, (asked) => {
      request = (asked['settings'] ?? asked) as Sent;
      return {};
    });
    expect((await shell.run(`${command} --reason old ${options}`.trim().split(' '))).code).toBe(0);
    return request;
  }

  it('sends every setting of `keys create`, in a form that an older broker refuses', async () => {
    const request = await sent(
      '--algorithm RS256 --algorithm PS256 --modulus-bits 3072 --verify always --raw-signing --token b',
    );
    expect(request).toMatchObject({
      algorithm: WITH_KEY_CHANGES,
      changes: { algorithms: ['RS256', 'PS256'], modulusBits: 3072, verify: 'always', rawSigning: true },
    });
    expect(request.tokens ?? request.changes?.tokens).toEqual(['b']);
    expect((await sent('--no-raw-signing')).changes).toMatchObject({
      rawSigning: false,
      _rawSigning: 'rawSigning',
    });
  });

  it('sends no changes for the current settings, or for one algorithm', async () => {
    expect(await sent('')).toMatchObject({ algorithm: '', changes: null });
    expect(await sent('--algorithm ES384')).toMatchObject({ algorithm: 'ES384', changes: null });
  });
});
