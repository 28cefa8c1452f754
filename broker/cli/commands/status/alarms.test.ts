// @module-tag heavy

import { afterAll, beforeAll, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';

let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());

const PAGE = { page: 'docs/runbooks/hsm-down.md' };
const DOWN = { id: 'token-down', severity: 'critical', summary: 'down', remedy: [PAGE], needsPerson: true };
const WAITING = { id: 'waiting', severity: 'info', summary: 'it waits', remedy: [{ untilMs: 1000 }] };
const accepted = (name) => ({ ...DOWN, id: 'soft', about: [name], needsPerson: false, accepted: 'a trial' });

async function status(answer, ...flags) {
  shell.answers('GetStatus', { state: 'serving', brokers: [{ origin: 'one', state: 'serving' }], ...answer });
  const run = await shell.run(['status', ...flags]);
  return { ...run, lines: run.out.split('\n\n')[0].split('\n') };
}

it('prints the verdict, each summary once with its steps, and accepted risks on one line', async () => {
  const remedy = [
    PAGE,
    { command: 'lastmile tokens list', when: 'it is back', note: 'check it' },
    { setting: 'tokens[a].module', note: 'correct it' },
    { setting: 'policy:rules[a]', note: 'remove it' },
  ];
  const { code, lines } = await status({
    alarms: [DOWN, { ...DOWN, remedy }, WAITING, accepted('a'), accepted('b')],
  });
  expect(code).toBe(0);
  expect(lines).toEqual([
    '2 alarms need a person.',
    'warning: down [token-down, critical, 2 alarms]',
    '  see docs/runbooks/hsm-down.md',
    '  if it is back, check it: run `lastmile tokens list`',
    '  edit `tokens[a].module` in lastmile.yaml: correct it',
    '  edit `rules[a]` in the policy: remove it',
    'warning: it waits [waiting, info]',
    '  wait until 1970-01-01T00:00:01.000Z at the latest',
    'accepted: soft (a, b): a trial',
  ]);
});

it.each([[[]], [['--json']], [['--all']], [['--all', '--json']]])(
  '--check with %j exits 1 only while an alarm needs a person, or a warning has no alarm',
  async (flags) => {
    const check = (answer) => status({ warnings: ['a text'], ...answer }, '--check', ...flags);
    expect((await check({ alarms: [WAITING, accepted('a')] })).code).toBe(0);
    expect(await check({ alarms: [DOWN] })).toMatchObject({
      code: 1,
      out: expect.stringContaining('token-down'),
    });
    expect((await check({})).code).toBe(1);
    expect((await check({ warnings: [] })).code).toBe(0);
  },
);

it('never says healthy about a broker that is not serving', async () => {
  expect((await status({})).lines).toEqual(['Healthy: no alarm needs a person.']);
  expect((await status({ state: 'not-serving' })).lines).toEqual(['Not serving.']);
  const brokers = ['serving', 'silent'].map((state) => ({ origin: state, state }));
  expect((await status({ brokers }, '--all')).lines[0]).toMatch(/^Not known to be serving: 1 of 2/);
});

it('lets no summary, step or reason forge a line', async () => {
  const forged = 'x\nHealthy';
  const alarms = [
    { ...DOWN, summary: forged, remedy: [{ ...PAGE, note: forged }] },
    { ...accepted(forged), accepted: forged },
  ];
  expect((await status({ alarms })).lines).toHaveLength(4);
});

it('--json always has `alarms` with every field', async () => {
  const alarmsOf = async (answer) => JSON.parse((await status(answer, '--json')).out).alarms;
  expect(await alarmsOf({})).toEqual([]);
  expect(await alarmsOf({ alarms: [WAITING] })).toEqual([
    { ...WAITING, remedy: [{ untilMs: '1000' }], about: [], needsPerson: false, accepted: '' },
  ]);
});

it('says in JSON when the broker left out due certificates', async () => {
  shell.answers('GetStatus', {
    state: 'serving',
    certificates: { due: [{ kind: 'client' }], omitted: 7 },
  });
  expect(JSON.parse((await shell.run(['status', '--json'])).out).omissions).toHaveLength(1);
  expect((await shell.run(['status'])).out).not.toContain('not included');
});

it('prints a cause first, at the severity of its worst effect, and its effects below its remedy', async () => {
  const drained = { ...WAITING, id: 'token-drained', about: ['a'], summary: 'drained' };
  const cause = { id: 'token-drained', about: ['a'] };
  const unusable = { ...DOWN, id: 'key-unusable', summary: 'unusable', cause };
  const lost = { ...DOWN, id: 'key-lost', summary: 'lost', remedy: [...drained.remedy, PAGE], cause };
  const other = { ...DOWN, id: 'other', severity: 'warning', summary: 'other' };
  const alarms = [unusable, lost, other, drained];
  const { lines, err } = await status({ alarms }, '--check');
  expect(lines).toEqual([
    '2 alarms need a person, and explain 2 more.',
    'warning: drained [token-drained, critical]',
    '  wait until 1970-01-01T00:00:01.000Z at the latest',
    '  effect: unusable [key-unusable, critical]',
    '  effect: lost [key-lost, critical]',
    '    see docs/runbooks/hsm-down.md',
    'warning: other [other, warning]',
    '  see docs/runbooks/hsm-down.md',
  ]);
  expect(err).toContain('more: token-drained, other');
  const listed = JSON.parse((await status({ alarms }, '--json')).out).alarms;
  expect(listed.map((one) => [one.id, one.severity, one.cause])).toEqual([
    ['key-unusable', 'critical', cause],
    ['key-lost', 'critical', cause],
    ['other', 'warning', undefined],
    ['token-drained', 'info', undefined],
  ]);
});
