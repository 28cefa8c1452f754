/**
 * Two brokers share their only token. Both keep serving while an operator changes its PIN by following the CLI's
 * instructions.
 */

import { execFileSync } from 'node:child_process';
import { dirname, join } from 'node:path';
import { expect, it } from 'vitest';
import { words } from '../../fakes/commands/shell-words.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { configureNextPins, typeTokens, writeNextPins } from '../../fakes/instance/changing-tokens.ts';
import { type RunningInstance, serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { operator, status, tokenOf, workload } from '../../fakes/instance/instance-clients.ts';
import { FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { edit, killTokenWorker, Load } from '../../fault/broker/harness.ts';
import { MODULE } from '../../integration/pkcs11/soft-token.ts';

/** Runs the `lastmile tokens VERB …` command that `said` suggests. @returns its output */
async function follow({ directory }: RunningInstance, said: string, verb: string): Promise<string> {
  const line = new RegExp(`(?<=lastmile )tokens ${verb} .*?--reason`).exec(said);
  expect(line, said).not.toBeNull();
  const argv = words(`${line![0]} routine`);
  const ended = await typeIn(directory, [...argv, '--instance', directory, '--as', 'operator']);
  expect(ended).toMatchObject({ code: 0, err: '' });
  return ended.out;
}

it('changes the PIN of a token that two brokers share, using `tokens hold` and `tokens release`, with no failed request or login', async () => {
  await using opened = new AsyncDisposableStack();
  const front = opened.adopt(new FaultyCryptoki(MODULE), (module) => module.remove());
  front.lockAfter = 2;
  let second = '';
  const stop = async (instance: RunningInstance) => void (await instance.stop());
  const prepare = async (directory: string): Promise<void> => {
    const config = join(directory, 'lastmile.yaml');
    const environment = JSON.stringify({ SOFTHSM2_CONF: 'softhsm2.conf', ...front.environment });
    edit(config, / {2}- name: b\n( {4}.*\n)+/, '');
    edit(config, /module: \S*libsofthsm2\S*/, `module: ${front.module}`);
    edit(config, /environment: \{ SOFTHSM2_CONF.*/, `environment: ${environment}`);
    edit(config, 'directory: tokens/a', `directory: ${join(directory, 'tokens/a')}`);
    configureNextPins(directory);
    writeNextPins(directory, 'a');
    // The second broker has its own state, audit log and PIN files, and shares the token directory.
    second = join(dirname(directory), 'second');
    execFileSync('cp', ['-a', directory, second]);
  };
  const here = opened.adopt(await startInstance({ prepare }), stop);
  const there = opened.adopt(await serveInstance({ parent: second, directory: second }), stop);
  const loads: Load[] = [];
  for (const instance of [here, there]) {
    const client = opened.use(await workload(instance, 'payments', { deadlineMs: 30_000 }));
    loads.push(opened.adopt(new Load(client, instance.directory, 2), (load) => load.stop()));
  }
  const bothServe = () => Promise.all(loads.map((load) => load.more(20)));
  await bothServe();

  const asked = await typeTokens(here.directory, 'change-pin a');
  await follow(there, asked.err, 'hold');
  await bothServe();
  expect([asked.code, front.calls('C_SetPIN')]).toEqual([2, 0]);
  const changed = await follow(here, asked.err, 'change-pin');
  await bothServe();
  // Without the hold, this would send the old PIN.
  expect(await typeTokens(second, 'swap-module a --trial 0s')).toMatchObject({
    code: 1,
    err: expect.stringContaining('logins are held'),
  });
  await follow(there, changed, 'release');
  expect(await typeTokens(here.directory, 'change-pin a --others-hold')).toMatchObject({
    code: 1,
    out: '',
    err: expect.stringContaining('nothing is changed'),
  });
  await bothServe();
  await Promise.all(loads.map((load) => load.stop()));
  expect(loads.map((load) => load.reasons())).toEqual([{}, {}]);

  for (const instance of [here, there]) {
    await using admin = await operator(instance);
    await killTokenWorker(admin, 'a');
    expect(tokenOf(await status(admin), 'a').state).toBe('ready');
  }
  expect([front.calls('C_SetPIN'), front.wrongPins]).toEqual([1, 0]);
});
