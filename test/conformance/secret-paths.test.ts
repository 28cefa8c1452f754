// @module-tag heavy

import { readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { inspect } from 'node:util';
import { afterAll, expect, it } from 'vitest';
import { AGENT_OPTIONS, openAgent } from '../../broker/client/agent/core/agent.ts';
import { readSettings, Settings } from '../../broker/client/agent/core/settings.ts';
import { TransitPort } from '../../broker/client/agent/transit/port.ts';
import { connect } from '../../broker/client/client.ts';
import { withProfile } from '../../broker/client/connect-options.ts';
import { fetchJwt } from '../../broker/client/identity/evidence.ts';
import { CommandLine } from '../fakes/commands/command-line.ts';
import { ORDINARY_PATHS, SECRET_CONTENT, SECRETS } from '../fakes/commands/secret-cases.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
cli.answers('GenerateRandom', { random: Buffer.alloc(4), log: { origin: 'example.org/log', leafIndex: 1 } });
const instance = cli.path('.lastmile');
const read = (file: string) => readFileSync(resolve(instance, file), 'utf8');
const put = (file: string, text: string) => writeFileSync(resolve(instance, file), text);
const { control: _, ...files } = JSON.parse(read('client/payments.json'));
/** What the test container's `GET /clients/NAME` returns. */
const inline = {
  ...files,
  certificate: read(files.certificate),
  key: read(files.key),
  trustBundle: read(files.trustBundle),
};
const TOKEN_ONLY = { certificate: undefined, evidence: { from: 'file', path: 'token' } };
const writeProfile = (fields = {}) => put('client/app.json', JSON.stringify({ ...inline, ...fields }));
const random = (...args: string[]) => cli.run(['random', '4', '--as', 'app', ...args]);
const sdk = (options = {}) => connect({ profile: 'app', instance, ...options });
const dump = (value: unknown) => inspect(value, { depth: 9, showHidden: true });

async function agent(...args: string[]) {
  const env = { LASTMILE_AS: 'app', LASTMILE_INSTANCE: instance };
  return (await openAgent((await readSettings(args, AGENT_OPTIONS, [], env)).settings, 'test')).client;
}

/** Returns the error with its stack, properties and causes. */
const failureOf = (attempt: Promise<unknown>) => attempt.then(() => expect.fail('it succeeded'), dump);

async function failuresOfAll(profile = 'app') {
  const { code, err } = await random('--as', profile);
  expect(code).not.toBe(0);
  return [err, await failureOf(sdk({ profile })), await failureOf(agent(`--as=${profile}`))];
}

it('the SDK, the agent and the CLI call the broker with a profile of PEM text', async () => {
  writeProfile();
  for (const open of [sdk, agent]) {
    await using client = await open();
    await client.generateRandom(4);
    expect(dump(client)).not.toContain(inline.key.split('\n')[2]);
  }
  expect(await random()).toMatchObject({ code: 0, err: '' });
});

it('accepts PEM text in flags, in the agent’s file and as the key of a token', async () => {
  writeProfile({ key: 'absent' });
  expect(await random('--private-key', inline.key)).toMatchObject({ code: 0, err: '' });
  await (await agent('--private-key', inline.key)).close();
  put('agent.yaml', `private_key: |\n${inline.key.replace(/^/gm, '  ')}`);
  await (await agent('--config', resolve(instance, 'agent.yaml'))).close();
  writeProfile(TOKEN_ONLY);
  await (await sdk()).close();
});

it('reads and creates key files whose names do not look like paths', async () => {
  put('hunter=3', inline.key);
  writeProfile({ key: 'hunter=3' });
  expect(await random()).toMatchObject({ code: 0 });
  writeProfile({ ...TOKEN_ONLY, key: 'Mine' });
  await (await sdk()).close();
  expect(read('Mine')).toContain('PRIVATE KEY');
});

it('does not quote the name of a key file that it created for a token', async () => {
  writeProfile({ ...TOKEN_ONLY, key: 'hunter4' });
  const created = await random();
  expect(read('hunter4')).toContain('PRIVATE KEY');
  await using client = await sdk();
  expect(dump([created, await random(), await failureOf(client.generateRandom(4))])).not.toContain('hunter4');
  put('hunter4', 'damaged');
  expect(String(await failuresOfAll())).not.toContain('hunter4');
});

it.each(ORDINARY_PATHS)('names the missing file %s', async (key) => {
  writeProfile({ key });
  for (const text of await failuresOfAll()) expect(text).toContain(resolve(instance, key));
});

it.each(SECRETS)('does not quote $what in a profile or an option of the SDK', async ({ value, secret }) => {
  for (const field of ['certificate', 'key', 'trustBundle']) {
    writeProfile({ [field]: value });
    expect(String(await failuresOfAll())).not.toContain(secret);
  }
  const svid = { certificateFile: inline.certificate, keyFile: value, trustBundleFile: inline.trustBundle };
  expect(await failureOf(sdk({ svid }))).not.toContain(secret);
  writeProfile({ ...TOKEN_ONLY, key: `Absent/${value}` });
  expect(await failureOf(sdk())).not.toContain(secret);
  writeProfile({ onBehalfOf: { from: 'file', path: value } });
  expect(await jwtFailure(withProfile({ profile: 'app', instance }).onBehalfOf)).not.toContain(secret);
});

async function jwtFailure(source) {
  const text = await failureOf(fetchJwt(source, '', { env: {} }, { deadlineAt: performance.now() + 60_000 }));
  expect(text).toContain('no JWT from');
  return text;
}

it.each(SECRETS)('does not quote $what in a flag or a variable', async ({ value, secret }) => {
  writeProfile();
  expect((await random('--private-key', value, '--json')).err).not.toContain(secret);
  expect((await random(`--pin=${value}`)).err).not.toContain(secret);
  for (const flag of ['--private-key', '--config'])
    expect(await failureOf(agent(flag, value))).not.toContain(secret);
  const env = { LASTMILE_CA_PASSPHRASE_FILE: value, LASTMILE_CA_DIR: 'ca' };
  for (const argv of [
    ['doctor', '--pin-file', value],
    ['init', '--production', '--private-key', value],
    ['approvals', 'approve', 'a', '--jws-key', value],
    ['ca', 'passphrase', '--new-passphrase-file', 'new.txt'],
  ]) {
    const { err } = await cli.run(argv, { env });
    expect(err).toContain('names no file');
    expect(err).not.toContain(secret);
  }
});

it.each(SECRET_CONTENT)(
  'does not quote $what as the name of a profile or a variable',
  async ({ value, secret }) => {
    expect(String(await failuresOfAll(value))).not.toContain(secret);
    expect(await jwtFailure({ from: 'variable', name: value })).not.toContain(secret);
  },
);

it('does not quote a key that the shell split, a stray key, or a profile in place of the instance', async () => {
  for (const args of [
    ['--private-key', ...inline.key.trim().split(/\s/)],
    [inline.key],
    ['--instance', JSON.stringify(inline)],
  ]) {
    const said = (await random(...args)).err + (await failureOf(agent(...args)));
    expect(said).not.toContain(inline.key.slice(28, 40));
  }
});

it('does not quote malformed JSON or YAML', async () => {
  put('client/app.json', '{"key": hunter2}');
  expect(String(await failuresOfAll())).not.toContain('hunter2');
  for (const value of ['*hunter2', '|hunter2', '"hunter2']) {
    put('agent.yaml', `private_key: ${value}`);
    expect(await failureOf(agent('--config', resolve(instance, 'agent.yaml')))).not.toContain('hunter2');
  }
});

it('does not name a new token file after a token', () => {
  const settings = new Settings({ 'transit-port': ['0'], 'transit-token-file': [cli.path('ab'.repeat(32))] });
  expect(() => TransitPort.open(settings, 'socket')).toThrow('--transit-token-file names no file');
});
