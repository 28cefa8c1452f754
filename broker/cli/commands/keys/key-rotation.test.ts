import { afterAll, beforeAll, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';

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
