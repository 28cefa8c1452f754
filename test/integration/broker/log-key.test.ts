/** Runs docs/guides/rotate-log-key.md, with a kill during the overlap and a restore of older state. */

import { cpSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createLocalJWKSet, type JSONWebKeySet, jwtVerify } from 'jose';
import { expect, it, onTestFinished } from 'vitest';
import { words } from '../../fakes/commands/shell-words.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { startPublishingInstance, trustInstance } from '../../fakes/instance/publishing-instance.ts';

const [begin, verify, back, compromised, toEcdsa] = readFileSync(
  new URL('../../../docs/guides/rotate-log-key.md', import.meta.url),
  'utf8',
).match(/^(?:lastmile .*\n)+/gm)!;

/** Returns the working directory, and a function that runs commands there and requires them to succeed. */
function terminalOf(instance: RunningInstance) {
  const cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  symlinkSync(join(instance.directory, 'audit'), join(cwd, 'copy'));
  const run = async (lines = ''): Promise<string> => {
    let printed = '';
    for (const line of lines.trim().split('\n')) {
      const { code, out, err } = await typeIn(cwd, words(line.replace(/^lastmile /, '')));
      expect(code, `${line}\n${out}${err}`).toBe(0);
      printed += out;
    }
    return printed;
  };
  return { cwd, run };
}

it('receipts, the monitor, the key status list, a restart and a backup all work after the log key switches to ES256', async () => {
  let instance: RunningInstance = await startPublishingInstance();
  onTestFinished(async () => void (await instance.stop()));
  const { cwd, run } = terminalOf(instance);
  // For a second after the start, the newest checkpoint ends with `log.close`, which the monitor reports as an outage.
  await run('audit checkpoint');
  await run(
    'audit verifier-key --out log.vkey\naudit monitor --once --state monitor.db --verifier-key @log.vkey',
  );
  await run(`${toEcdsa!.trim()} --overlap 0 --no-wait\n${verify}`);
  expect(readFileSync(join(cwd, 'current.vkey'), 'utf8')).toContain('+AjBZMBMGByqGSM49');
  await instance.end('SIGKILL');
  instance = await instance.serveAgain();
  await run(`audit show 1 --verifier-key @current.vkey
audit monitor --once --state monitor.db --verifier-key @log.vkey
backup create backup
backup verify backup --verifier-key @log.vkey`);
  onTestFinished(trustInstance(instance.directory));
  const published = (path: string) => fetch(`https://localhost:${instance.publicationPort}/${path}`);
  await expect.poll(async () => (await published('key-status.jwt')).status, { timeout: 30_000 }).toBe(200);
  const keys = createLocalJWKSet((await (await published('jwks.json')).json()) as JSONWebKeySet);
  const { protectedHeader } = await jwtVerify(await (await published('key-status.jwt')).text(), keys);
  expect(protectedHeader.alg).toBe('ES256');
});

it('a verifier that pinned the first log key can still verify the log after several key rotations', async () => {
  let instance = await startInstance();
  onTestFinished(async () => void (await instance.stop()));
  const { cwd, run } = terminalOf(instance);
  const signatures = async () => (await run('audit checkpoint')).match(/ example\.org\S+ /g)?.length;
  const current = () => readFileSync(join(cwd, 'current.vkey'), 'utf8');
  const [state, backup] = [join(instance.directory, 'state'), join(cwd, 'state-backup')];
  await run('audit verifier-key --out log.vkey\naudit checkpoint --out kept');

  expect(await run(begin)).toContain('version 2 signs together with the previous version');
  await instance.end('SIGKILL');
  cpSync(state, backup, { recursive: true });
  instance = await instance.serveAgain();
  expect(await signatures()).toBe(2);
  await run(verify);
  const [first, givenUp] = JSON.parse(await run('audit checkpoint --json')).verifierKeys as [string, string];
  expect([current(), await run('audit verifier-key')]).toEqual([`${first}\n`, `${first}\n`]);
  writeFileSync(join(cwd, 'both.vkey'), `${first}\n${givenUp}\n`);
  await run(back);
  expect(await signatures()).toBe(1);
  expect((await typeIn(cwd, ['audit', 'verifier-key', '--verifier-key', givenUp])).code).toBe(4);

  expect(await run(compromised)).toContain('version 3 is the only signing key');
  await run('audit rotate-key --overlap 0 --reason again');
  expect((await run(verify)).match(/^current key|key is retired/gm)).toEqual([
    'current key',
    'key is retired',
  ]);
  expect(current()).toBe(await run('audit verifier-key'));
  await run(
    'audit verify --verifier-key @current.vkey --checkpoint kept\naudit show 1 --verifier-key @both.vkey',
  );

  // The backup knows neither version 3 nor 4, and has the retired versions in use.
  await instance.end('SIGKILL');
  rmSync(state, { recursive: true });
  cpSync(backup, state, { recursive: true });
  instance = await instance.serveAgain();
  // Importing the retired version 3 by mistake must not reactivate it.
  for (const label of ['lastmile/log#3', 'lastmile/log#4']) {
    expect(await run('status')).toContain('keys import lastmile/log');
    await run(`keys import lastmile/log --purpose sign --algorithm Ed25519 --token b --label '${label}'`);
  }
  expect(await run('audit verify --verifier-key @log.vkey --checkpoint kept')).toContain(current());
});
