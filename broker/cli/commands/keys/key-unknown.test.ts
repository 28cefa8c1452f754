import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';

const ADOPT = ['--adopt', '--reason', 'reverted'];
let shell: CommandLine;
let sizes: number[];

beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());
beforeEach(() => {
  sizes = [];
  shell.broker.answers.set('AdoptUnknownVersions', ({ objects }) => {
    sizes.push((objects as unknown[]).length);
    return {};
  });
});

const run = (...words: string[]) => shell.run(['keys', 'unknown', ...words]);
const replicas = (version: number, key = 'app/k') =>
  ['a', 'b', 'c'].map((token) => ({ key, version, token, ckaId: '01' }));

it('exits 5 after an incomplete search, and adopts without a replica only on request', async () => {
  shell.answers('ListUnknownVersions', {
    objects: replicas(2),
    unsearched: [{ token: 'c', why: 'it is down' }],
  });
  for (const words of [[], ['--json'], ADOPT])
    expect(await run(...words)).toMatchObject({
      code: 5,
      err: expect.stringContaining('token c: it is down'),
    });
  expect(sizes).toEqual([]);
  expect((await run(...ADOPT, '--allow-incomplete')).code).toBe(5);
  expect(sizes).toEqual([2]);
});

it("splits many versions into requests, keeps each one's replicas together, and skips the log key", async () => {
  const objects = Array.from({ length: 15 }, (_, i) => replicas(i + 2)).flat();
  shell.answers('ListUnknownVersions', { objects: [...objects, ...replicas(2, 'lastmile/log')] });
  expect(await run(...ADOPT)).toMatchObject({ code: 0, err: expect.stringContaining('--dismiss') });
  expect(sizes).toEqual([39, 6]);
});

it('lists a key that the catalog lacks, and neither adopts nor dismisses it without its name', async () => {
  shell.answers('ListUnknownVersions', { ofOtherKeys: replicas(1, 'app/lost') });
  for (const words of [[], ['--json'], ADOPT, ['--dismiss', '--reason', 'foreign']]) {
    const out = expect.stringContaining('app/lost');
    expect(await run(...words)).toMatchObject({ code: 0, out });
  }
  expect(sizes).toEqual([]);
});

it('exits 1 if a version is refused or the selection matches nothing', async () => {
  shell.answers('ListUnknownVersions', { objects: replicas(2) });
  shell.answers('AdoptUnknownVersions', { refused: [{ version: 2, why: 'extractable' }] });
  expect(await run(...ADOPT)).toMatchObject({ code: 1, out: 'app/k@2 is not adopted: extractable\n' });
  for (const words of [['app/k@3'], ['--token', 'typo'], ['--cka-id', '02']])
    expect((await run(...words)).code).toBe(1);
});

it.each([[['--adopt']], [[...ADOPT, '--dismiss']], [['app/k@0']]])('rejects %j', async (words) => {
  expect((await run(...words)).code).toBe(2);
});

it.each([
  ['lastmile/renewal-ca', []],
  ['', []],
  ['lastmile/log', [3]],
])('skips lastmile/renewal-ca only if it is the log key, which is %j', async (logKey, adopted) => {
  shell.answers('ListKeyVersions', { logKey });
  shell.answers('ListUnknownVersions', { objects: replicas(2, 'lastmile/renewal-ca') });
  await run(...ADOPT);
  expect(sizes).toEqual(adopted);
});
