/** Changes lastmile.yaml under one running broker, with the commands of the guides. */

import { chownSync, copyFileSync, existsSync, mkdirSync, readFileSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest';
import { type Document, parse } from 'yaml';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { words } from '../../fakes/commands/shell-words.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  allowPayments,
  entries,
  operator,
  refusal,
  status,
  tokenOf,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { addToken, wipe } from '../../fakes/instance/instance-tokens.ts';
import { editYaml, putFile, reload } from '../../fakes/instance-config.ts';

const GUIDE = ['configuration-management', 'replace-an-hsm']
  .map((page) => readFileSync(new URL(`../../../docs/guides/${page}.md`, import.meta.url), 'utf8'))
  .join('\n')
  .replaceAll('/etc/lastmile', '.lastmile');
const blocksOf = (section: string) =>
  GUIDE.split('\n## ')
    .find((text) => text.startsWith(section))!
    .match(/^(?:lastmile .*\n)+/gm)!;
const SIGN = { key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a message') };

let instance: RunningInstance;
let admin: ControlClient;
let client: LastmileClient;
let original: string;
const at = (name: string) => join(instance.directory, name);
const type = (line: string) => typeIn(dirname(instance.directory), words(line.replace(/^lastmile /, '')));
const workers = async () =>
  (await status(admin)).processes
    .filter(({ role }) => role.startsWith('token'))
    .map(({ pid, uid }) => ({ pid, uid }));

async function run(block: string): Promise<string> {
  let said = '';
  for (const line of block.trim().split('\n')) {
    const { code, out, err } = await type(line);
    expect(code, `${line}\n${err}`).toBe(0);
    said += out;
  }
  return said;
}

beforeAll(async () => {
  instance = await startInstance({ prepare: (directory) => allowPayments(directory, 'own', 'own/*') });
  symlinkSync(instance.directory, at('../.lastmile'));
  original = readFileSync(at('lastmile.yaml'), 'utf8');
  admin = await operator(instance);
  client = await workload(instance, 'payments', { maxAttempts: 1 });
});
afterEach(async () => {
  await putFile(instance, 'lastmile.yaml', original);
  await reload(admin);
  await client.sign(SIGN);
});
afterAll(async () => {
  admin?.close();
  client?.close();
  await instance?.stop();
});

it('checks, diffs and applies a new configuration, and later key-use audit entries reference it', async () => {
  const [before, after] = [...blocksOf('Check the change'), ...blocksOf('Apply it')];
  const next = `${original}telemetry: { metrics_file: lastmile.prom }\n`;
  await putFile(instance, 'lastmile.new.yaml', next);
  const change = /telemetry.metrics_file +live +\(none\) -> lastmile.prom/;
  expect(await run(before!)).toMatch(change);
  expect(existsSync(at('lastmile.prom'))).toBe(false);
  await putFile(instance, 'lastmile.yaml', next);
  expect(await run(after!)).toMatch(change);
  await editYaml(instance, (yaml) => yaml.setIn(['telemetry', 'metrics_file'], 'other.prom'));
  const { sha256, softwareGeneration } = await reload(admin);
  for (const name of ['lastmile.prom', 'other.prom'])
    expect(readFileSync(at(name), 'utf8')).toContain('# HELP lastmile_');
  await client.sign(SIGN);
  expect((await entries(admin, { kind: 'software-generation' }))[0]).toMatchObject({
    leaf: softwareGeneration,
    detail: { configuration: sha256 },
  });
  expect((await entries(admin, { kind: 'key-use' }))[0]).toMatchObject({ generation: softwareGeneration });
});

it('applies reloaded limits to the gateway, including after its restart', async () => {
  await client.sign(SIGN);
  await editYaml(instance, (yaml) => yaml.set('limits', { max_connections: 1 }));
  await reload(admin);
  const connectAnother = async () => {
    await using other = await workload(instance, 'payments', { maxAttempts: 1 });
    await other.sign(SIGN);
  };
  await refusal(connectAnother());
  await client.sign(SIGN);
  process.kill((await status(admin)).processes.find(({ role }) => role === 'gateway-1')!.pid, 'SIGKILL');
  await untilStatus(admin, ({ processes }) =>
    processes.some(({ restarts, state }) => restarts === 1 && state === 'listening'),
  );
  await vi.waitFor(() => client.sign(SIGN), 20_000);
  await refusal(connectAnother());
  await putFile(instance, 'lastmile.yaml', original);
  await reload(admin);
  await connectAnother();
});

it('names and rejects a setting that needs a restart, and applies a new log level', async () => {
  await editYaml(instance, (yaml) => yaml.set('telemetry', { log_level: 'warn' }));
  const { sha256 } = await reload(admin);
  await editYaml(instance, (yaml) => yaml.setIn(['listen', 'gateways'], 2));
  const named = expect.stringContaining('listen.gateways needs a restart');
  await instance.says(/listen.gateways needs a restart/);
  expect(instance.output()).not.toContain(sha256);
  expect((await status(admin)).warnings).toContainEqual(named);
  for (const verb of ['diff', 'reload'])
    expect(await type(`config ${verb}`)).toMatchObject({ code: 1, err: named });
});

it('SIGHUP reloads a previously rejected configuration, and changes to `administrators` apply to open connections', async () => {
  await using auditor = await operator(instance, 'auditor');
  const [id] = /spiffe:\S+/.exec((await refusal(reload(auditor))).message)!;
  await editYaml(instance, (yaml) => {
    yaml.addIn(['administrators'], id);
    yaml.set('trust_bundle', 'pki/late.crt');
  });
  await instance.says(/there is no file \S+late.crt/);
  copyFileSync(at('pki/ca.crt'), at('pki/late.crt'));
  process.kill(instance.pid, 'SIGHUP');
  await instance.says(/"keys":"trust_bundle administrators"/);
  await reload(auditor);
  await putFile(instance, 'lastmile.yaml', original);
  await reload(admin);
  expect((await refusal(reload(auditor))).reason).toBe('POLICY_DENIED');
});

it("a reload rejects a broker certificate with a different SPIFFE ID, whether its path or the file's content changed", async () => {
  await editYaml(instance, (yaml) =>
    yaml.set('broker', { certificate: 'pki/payments.crt', key: 'pki/payments.key' }),
  );
  await expect(reload(admin)).rejects.toThrow('clients know the broker as');
  await putFile(instance, 'lastmile.yaml', original);
  const own = readFileSync(at('pki/broker.crt'), 'utf8');
  copyFileSync(at('pki/payments.crt'), at('pki/broker.crt'));
  expect(await type('config reload')).toMatchObject({
    code: 1,
    err: expect.stringContaining(
      'broker.certificate: the file was rejected, and the previous version stays active',
    ),
  });
  await putFile(instance, 'pki/broker.crt', own);
});

it("rolls back the first token's new settings if the same reload fails for the second token", async () => {
  await putFile(instance, 'broken.so', 'no module');
  await editYaml(instance, (yaml) => {
    yaml.setIn(['tokens', 0, 'sessions'], 2);
    yaml.setIn(['tokens', 1, 'module'], at('broken.so'));
  });
  await instance.says(/token b keeps its worker/);
  expect((await status(admin)).tokens).toMatchObject(Array(2).fill({ state: 'ready', sessionsLimit: 4 }));
});

it('aborts an upgrade during which the configuration is reloaded, and succeeds on retry', async () => {
  const upgrading = type('upgrade --reason test');
  await instance.says(/logging-in/);
  await editYaml(instance, (yaml) => yaml.set('limits', { max_connections: 99 }));
  await reload(admin);
  expect(await upgrading).toMatchObject({ code: 1, err: expect.stringContaining('reloaded meanwhile') });
  await run('upgrade --reason test');
});

const addC = (yaml: Document, more: object = {}) => {
  const { tokens } = parse(original) as { tokens: object[] };
  const c = {
    ...structuredClone(tokens[0]),
    name: 'c',
    label: 'lastmile-c',
    directory: 'tokens/c',
    pin: { file: 'secrets/token-c.pin' },
    ...more,
  };
  yaml.set('tokens', [c, ...tokens]);
};

it('a reload adds a token, and removes it only once no key depends on that token alone', async () => {
  const [adding] = blocksOf('Add the token');
  const retiring = blocksOf('Retire the old token').join('').replace('drain a', 'drain c');
  const before = await workers();
  await editYaml(instance, addC);
  await expect(reload(admin)).rejects.toThrow(/tokens\[c\]: there is no file/);
  mkdirSync(at('tokens/c/objects'), { recursive: true });
  copyFileSync(at('tokens/a/softhsm2.conf'), at('tokens/c/softhsm2.conf'));
  for (const secret of ['pin', 'so-pin'])
    copyFileSync(at(`secrets/token-a.${secret}`), at(`secrets/token-c.${secret}`));
  const uid = process.getuid!() || before[1]!.uid + 1;
  for (const name of ['', 'objects', 'softhsm2.conf'])
    chownSync(at(`tokens/c/${name}`), uid, process.getgid!() || uid);
  const serial = await addToken({ ...instance, token: 'c' });
  copyFileSync(at('secrets/token-c.pin'), at('secrets/c,pin'));
  await editYaml(instance, (yaml) => addC(yaml, { pin: { file: 'secrets/c,pin' } }));
  await expect(reload(admin)).rejects.toThrow(/stays active.*cannot be granted/);
  await editYaml(instance, addC);
  expect(await run(adding)).toMatch(/tokens\[c\] +live +added/);
  const withC = await workers();
  expect(withC).toMatchObject([...before, { uid }]);
  await run('keys create own/jwt --token c --purpose sign --algorithm ES256');

  await putFile(instance, 'lastmile.yaml', original);
  await expect(reload(admin)).rejects.toThrow(/tokens\[c\] cannot be removed.*own\/jwt#1/);
  await client.sign({ ...SIGN, key: 'own/jwt' });
  await run('tokens move c --to b --overlap 0s --keep 0s --reason retired');
  await vi.waitFor(() => run('config diff'), 20_000);
  await run(retiring.replace('SERIAL', serial));
  expect(await workers()).toEqual(before);
  expect(() => process.kill(withC[2]!.pid, 0)).toThrow('ESRCH');
  await client.sign({ ...SIGN, key: 'own/jwt' });
});

it("a reload keeps a re-added token drained, and removes a token with a key's only copy only once it is drained and down", async () => {
  await editYaml(instance, addC);
  await reload(admin);
  const { state, workerPid } = tokenOf(await status(admin), 'c');
  expect(state).toBe('draining');
  await run(`tokens undrain c --reason back
keys create own/sole --token c --purpose sign --algorithm ES256
tokens drain c --stranded 1 --reason lost`);
  await putFile(instance, 'lastmile.yaml', original);
  await expect(reload(admin)).rejects.toThrow('own/sole#1');
  await wipe({ ...instance, token: 'c' });
  process.kill(workerPid, 'SIGKILL');
  await untilStatus(admin, (now) => tokenOf(now, 'c').state !== 'draining');
  expect((await reload(admin)).warnings).toContainEqual(
    expect.stringMatching(/no token can use: .*own\/sole#1/),
  );
});
