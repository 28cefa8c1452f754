// @module-tag slow

/** Injects each token fault and runs its runbook. The tests share one broker and run in order, without a restart. */

import { execFileSync } from 'node:child_process';
import { readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { startInstance } from '../../fakes/instance/instance.ts';
import { entries, operator, tokenOf } from '../../fakes/instance/instance-clients.ts';
import { initialiseAgain, MODULE, wipe } from '../../fakes/instance/instance-tokens.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { isRunning, isServing, killTokenWorker, processOf } from '../../fault/broker/harness.ts';
import { OnCall } from './on-call.ts';

const LONG = { timeout: 180_000 };
let at: OnCall;
let directory: string;

beforeAll(async () => {
  at = new OnCall(await startInstance());
  ({ directory } = at.instance);
});
afterAll(() => at?.instance.stop());

/** Removes or restores the token's files while the module is loaded. */
function plug(token: string, isIn: boolean): void {
  const [inside, aside] = ['objects', 'unplugged'].map((name) => join(directory, 'tokens', token, name));
  execFileSync('bash', [
    '-c',
    'mkdir -p "$2" && mv "$1"/* "$2"',
    '-',
    ...(isIn ? [aside!, inside!] : [inside!, aside!]),
  ]);
}

/** Changes the PIN outside the broker, with OpenSC. */
function changePin(token: string, next: string): void {
  const cwd = join(directory, 'tokens', token);
  const { uid, gid } = statSync(cwd);
  const pin = readFileSync(join(directory, 'secrets', `token-${token}.pin`), 'utf8').trim();
  execFileSync(
    'pkcs11-tool',
    [
      '--module',
      MODULE,
      '--token-label',
      `lastmile-${token}`,
      '--login',
      '--pin',
      pin,
      '--change-pin',
      '--new-pin',
      next,
    ],
    { cwd, uid, gid, env: { PATH: process.env['PATH'], SOFTHSM2_CONF: 'softhsm2.conf' }, stdio: 'pipe' },
  );
}

const untilAway = (...tokens: string[]) =>
  at.until((now) =>
    tokens.every(
      (token) =>
        tokenOf(now, token).advice.includes('no token with label') &&
        tokenOf(now, token).advice.includes('died'),
    ),
  );

it('the commands in the runbook index work as written', async () => {
  const index = at.open('README.md');
  await index.follow();
  expect(index.left()).toEqual([]);
});

it('pin-changed.md restores service after an external PIN change', LONG, async () => {
  const runbook = at.open('pin-changed.md');
  await using admin = await operator(at.instance);
  for (const [token, pin] of [
    ['a', '13572468'],
    ['b', '24681357'],
  ] as const) {
    changePin(token, pin);
    writeFileSync(at.file(`${token}.pin`), `${pin}\n`);
  }
  await killTokenWorker(admin, 'a');
  await runbook.follow('Symptoms');
  await at.signs();
  await killTokenWorker(admin, 'b');
  runbook.shows('Impact', await at.signs(1));

  await runbook.follow('Steps');
  await runbook.follow('Verify recovery');
  await at.signs();
  expect(await entries(admin, { operation: 'login-rejected' })).toHaveLength(2);
  expect(runbook.left()).toEqual([]);
});

it('hsm-down.md restores service after an outage and a device replacement', LONG, async () => {
  const runbook = at.open('hsm-down.md');
  for (const token of ['a', 'b']) plug(token, false);
  expect(await at.signs(1)).toMatch(/KEY_UNUSABLE|TOKEN_UNREACHABLE/);
  await untilAway('a', 'b');
  await runbook.follow('Symptoms');
  runbook.shows('Impact', await at.signs(1));
  await runbook.follow('1.');

  plug('a', true);
  await at.until((now) => isServing(now, 'a'));
  await runbook.follow('2.');
  await at.signs();
  await runbook.next('3.');
  plug('b', true);
  await runbook.next('3.');

  await using admin = await operator(at.instance);
  const { pid } = await processOf(admin, 'token worker b');
  expect(pid).toBeGreaterThan(0);
  const serial = await initialiseAgain({ directory, token: 'b' });
  // Replacing a device closes its sessions. The worker may have exited already.
  if (isRunning(pid)) process.kill(pid, 'SIGKILL');
  await at.until((now) => tokenOf(now, 'b').state === 'blocked');
  expect(await runbook.next('4.')).toContain(serial);
  await runbook.next('4.', { SERIAL: serial });
  await runbook.follow('Results in doubt', { SERIAL: serial });
  await runbook.follow('Verify recovery');
  await at.signs();
  expect(runbook.left()).toEqual([]);
});

it(
  'log-key-lost.md replaces a stolen audit log key, and then one that was lost with its token',
  LONG,
  async () => {
    const runbook = at.open('log-key-lost.md');
    const copy = { 'copy/': join(directory, 'audit') };
    await at.types('audit verifier-key --out log.vkey');
    await at.types('audit checkpoint --out kept.checkpoint');
    await runbook.follow('Compromised key', copy);

    renameSync(at.file('new.vkey'), at.file('log.vkey'));
    await at.types('audit checkpoint --newest --out kept.checkpoint');
    await wipe({ directory, token: 'b' });
    await at.signs();
    await untilAway('b');
    await runbook.follow('Symptoms');
    const { log } = JSON.parse(await at.types('sign payments/jwt message --as payments --json'));
    await at.types(`receipt ${log.leafIndex} --as payments`, 1);
    expect(
      await at.types('keys create lastmile/log --purpose sign --algorithm Ed25519 --token a', 1),
    ).toContain('remove a dead token from lastmile.yaml');

    await runbook.next('2.');
    await editYaml(at.instance, (yaml) => yaml.deleteIn(['tokens', 1]));
    await runbook.follow('Lost key', copy);
    await runbook.follow('Verify recovery');
    await at.types(`receipt ${log.leafIndex} --as payments`);
    expect(await at.types('status')).not.toContain('not signed');
    expect(runbook.left()).toEqual([]);
  },
);
