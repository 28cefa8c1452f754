import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { loadConfig } from '../../../broker/server/config/config.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { commandsOf, expectRemedy } from '../../fakes/monitoring/alarms.ts';

let instance: RunningInstance;

async function run(line: string, exitCode = 0): Promise<string> {
  const { code, out, err } = await typeIn(instance.directory, `${line} --timeout 100`.split(' '), '', {
    LASTMILE_INSTANCE: instance.directory,
  });
  expect(code, `${line}\n${out}${err}`).toBe(exitCode);
  return exitCode === 0 ? out : err;
}

const json = async (line: string) => JSON.parse(await run(`${line} --json`));
const alarms = async () => (await json('status')).alarms;
const tokenA = async () => (await json('tokens list')).find(({ name }) => name === 'a');
const declare = (date: string, exitCode = 0) =>
  run(`tokens declare-pin-change a --date ${date} --reason ticket-1`, exitCode);

async function configure(edit): Promise<void> {
  await editYaml(instance, edit);
  await run('config reload');
}

beforeAll(async () => {
  instance = await startInstance();
});
afterAll(() => instance?.stop());

it('dates a new PIN by its first use, and raises nothing', async () => {
  expect(await tokenA()).toMatchObject({ pinState: 'young', pinBasis: 'first-use' });
  expect(await alarms()).not.toContainEqual(expect.objectContaining({ id: 'pin-old' }));
});

it('shows a declared date in each report, audits it, and warns until the remedy is followed', async () => {
  const text = 'no recorded change since 2021-03-04 (declared by an operator)';
  expect(await declare('2021-03-04')).toContain(text);
  for (const line of ['tokens list', 'tokens status a', 'audit posture', 'keys dossier payments/jwt']) {
    expect((await run(line)).replaceAll('\\', ''), line).toContain(text);
  }
  const audited = await run('audit query --operation Admin.DeclarePinChange --json');
  expect(audited).toMatch(/"changedAt": ?"2021-03-04T00:00:00.000Z"/);
  expect(audited).toContain('ticket-1');
  expect(await run('audit report')).toContain('Declare a PIN change of token a');
  await expectRemedy('pin-old', alarms, (found) => run(commandsOf(found)[1].join(' ')));
});

it('refuses a date in the future or a malformed one, and keeps the date', async () => {
  const { pinSince } = await tokenA();
  expect(await declare('2999-01-01', 1)).toContain('in the future');
  await declare('2021-02-30', 2);
  expect(await tokenA()).toMatchObject({ pinSince });
});

it('follows `pin_max_age` and `accepted_risks` at a reload', async () => {
  await declare('100d');
  expect(await tokenA()).toMatchObject({ pinState: 'young' });
  await configure((yaml) => yaml.set('pin_max_age', '90d'));
  expect(await alarms()).toContainEqual(expect.objectContaining({ id: 'pin-old', needsPerson: true }));
  await configure((yaml) => yaml.setIn(['accepted_risks', 'pin-old', 'a'], 'the device is being retired'));
  expect(await alarms()).toContainEqual(expect.objectContaining({ id: 'pin-old', needsPerson: false }));
});

it('a change sets the date, which the audit log also keeps if the file is lost', async () => {
  await run('tokens declare-pin-change b --date 2021-03-04 --reason ticket-2');
  const before = new Date().toISOString();
  writeFileSync(join(instance.directory, 'new.pin'), '24681357\n', { mode: 0o600 });
  await run('tokens change-pin a --new-pin-file new.pin --others-hold --reason yearly');
  const { pinSince, pinBasis } = await tokenA();
  expect([pinBasis, pinSince >= before]).toEqual(['changed', true]);
  expect(await alarms()).toContainEqual(expect.objectContaining({ about: ['accepted_risks.pin-old.a'] }));
  expect((await json(`audit report --since ${before}`)).accessChanges).toContainEqual(
    expect.objectContaining({ sentences: ['Start a PIN change of token a'], reason: 'yearly' }),
  );

  await instance.end();
  rmSync(join(loadConfig(join(instance.directory, 'lastmile.yaml')).state, 'pin-dates.json'));
  instance = await instance.serveAgain();
  expect(await json('tokens list')).toMatchObject([
    { name: 'a', pinSince, pinBasis },
    { name: 'b', pinSince: '2021-03-04T00:00:00.000Z', pinBasis: 'declared' },
  ]);
});
