// @module-tag slow

/** Tests the ssh, transit and kubernetes services through rotations and rollbacks at a real broker. */

import { once } from 'node:events';
import { appendFile } from 'node:fs/promises';
import { request } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import protobuf from 'protobufjs';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { startAgent } from '../../fakes/agent/agent.ts';
import { socketClient } from '../../fakes/agent/agent-grpc.ts';
import { LIST, signRequest, sshClient } from '../../fakes/agent/ssh-agent.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';

const POLICY = `
  - { id: rotating, workloads: ["${PAYMENTS}"], keys: ["r/*"], operations: [sign, verify, encrypt, decrypt] }
keys:
  - { id: distributed, keys: [r/login], rotation: { needs: distribution } }
`;
let instance: RunningInstance;
let shell: Guide;

beforeAll(async () => {
  instance = await startInstance({
    prepare: (directory) => appendFile(join(directory, 'policy.yaml'), POLICY),
  });
  shell = new Guide('docs/guides/agent.md', {
    cwd: instance.directory,
    env: { LASTMILE_INSTANCE: instance.directory },
  });
});
afterAll(() => instance.stop());

async function sh(command) {
  const { code, printed } = await shell.run(command);
  expect(code, printed).toBe(0);
  return printed;
}
const create = (key) => sh(`lastmile keys create ${key} --purpose sign --algorithm ES256`);
const change = (command) => sh(`lastmile keys ${command} --reason test`);
const rotate = (key) => change(`rotate ${key} --overlap 0s --keep 1d`);
const waits = (key, text = PAYMENTS) =>
  expect.poll(() => sh(`lastmile keys rotation show ${key}`)).toContain(text);
const knownVersions = async (key) =>
  (await sh(`lastmile keys consumers ${key} --json`)).match(/(?<="known_?version": ?)\d+/gi);

async function start(...args) {
  const agent = await startAgent([
    ...args,
    '--as',
    'payments',
    '--instance',
    instance.directory,
    '--timeout',
    '60s',
  ]);
  onTestFinished(() => agent.stop());
  return agent;
}

async function startSsh(key) {
  await create(key);
  const client = sshClient((await start('ssh', '--ssh-key', key)).socket);
  /** The broker exports no suspended version. */
  const publicKeys = new Map();
  return {
    list: async () =>
      String(await client.ask(LIST))
        .match(new RegExp(`(?<=${key}@)\\d`, 'g'))
        ?.join(),
    async signs(version) {
      const command = `lastmile public-key ${key} --key-version ${version} --format openssh --as payments`;
      const line = await publicKeys.getOrInsertComputed(version, () => sh(command));
      return (await client.ask(signRequest(Buffer.from(line.split(' ')[1], 'base64'), 'data')))[0] === 14;
    },
    async signsWithFirst() {
      const listing = await client.ask(LIST);
      return (
        (await client.ask(signRequest(listing.subarray(9, 9 + listing.readUInt32BE(5)), 'data')))[0] === 14
      );
    },
  };
}

async function transit({ socket }, path, body?) {
  const call = request({ socketPath: socket, method: body ? 'POST' : 'GET', path: `/v1/transit/${path}` });
  const [response] = await once(call.end(JSON.stringify(body)), 'response');
  const { data, errors } = await json(response);
  expect(errors).toBeUndefined();
  return data;
}

/** Sends the values as the fields 1, 2, … and returns those of the response. */
async function kms({ socket }, method, ...values) {
  using client = socketClient(socket);
  const writer = protobuf.Writer.create();
  for (const [at, value] of values.entries()) writer.uint32(8 * at + 10).bytes(Buffer.from(value));
  const reader = protobuf.Reader.create(
    await client.call(`/v2.KeyManagementService/${method}`, writer.finish(), { deadlineMs: 60_000 }),
  );
  const fields = [];
  while (reader.pos < reader.len) fields[(reader.uint32() >> 3) - 1] = reader.bytes();
  return fields;
}

test('offers a rotated SSH key only after `keys confirm`, and follows its rollback, suspension and resumption', async () => {
  const ssh = await startSsh('r/login');
  await rotate('r/login');
  await waits('r/login', 'keys confirm');
  expect([await ssh.signsWithFirst(), await ssh.list()]).toEqual([true, '1']);
  expect(await knownVersions('r/login')).toEqual(['0']);
  expect(await ssh.signs(2)).toBe(false);
  await change('confirm r/login@2');
  await expect.poll(ssh.list).toBe('2,1');
  await change('rotation roll-back r/login');
  expect([await ssh.list(), await ssh.signs(1), await ssh.signs(2)]).toEqual(['1,2', true, true]);
  await change('suspend r/login@2');
  expect([await ssh.list(), await ssh.signs(2)]).toEqual(['1', false]);
  await change('resume r/login@2');
  expect((await ssh.list()).split(',')[0]).toBe('1');
  await change('resume r/login@2');
  expect([await ssh.list(), await ssh.signs(2)]).toEqual(['2,1', true]);
});

test('the rotation of a key that has signed for SSH waits for an operator; only listing keys does not count as use', async () => {
  const ssh = await startSsh('r/plain');
  await ssh.list();
  expect(await knownVersions('r/plain')).toBeNull();
  await ssh.signsWithFirst();
  await rotate('r/plain');
  await waits('r/plain');
  expect([await ssh.list(), await knownVersions('r/plain')]).toEqual(['1', ['1']]);
  expect(await ssh.signsWithFirst()).toBe(true);
  expect([await ssh.list(), await knownVersions('r/plain')]).toEqual(['1', ['1']]);
  await waits('r/plain', 'keys activate');
  await change('activate r/plain@2');
  await expect.poll(ssh.list).toBe('2,1');
});

test('a key rotation waits for a Vault Transit client that pins key_version, and the reported latest_version follows a rollback', async () => {
  await create('r/transit');
  const agent = await start('transit');
  const latest = async () => (await transit(agent, 'keys/r/transit')).latest_version;
  expect([await latest(), await knownVersions('r/transit')]).toEqual([1, null]);
  await transit(agent, 'sign/r/transit', { input: 'aGk=', key_version: 1 });
  await rotate('r/transit');
  await waits('r/transit');
  await expect.poll(latest).toBe(2);
  const { signature } = await transit(agent, 'sign/r/transit', { input: 'aGk=' });
  await change('rotation roll-back r/transit');
  expect(await latest()).toBe(1);
  expect(await transit(agent, 'verify/r/transit', { input: 'aGk=', signature })).toEqual({ valid: true });
  await change('suspend r/transit@1');
  expect(await latest()).toBe(0);
});

test('the Kubernetes KMS plugin never reuses a key_id across rotations, and a second plugin agrees on it and decrypts old data', async () => {
  await sh('lastmile keys create r/etcd --purpose encrypt --algorithm A256GCM');
  const agent = await start('kubernetes', '--kms-key', 'r/etcd');
  const status = async () => String((await kms(agent, 'Status'))[2]);
  const stored = new Map([['r/etcd@1', (await kms(agent, 'Encrypt', 'seed'))[0]]]);
  expect(await status()).toBe('r/etcd@1');
  for (const [command, version] of [
    ['rotate r/etcd --overlap 0s --keep 1d', 2],
    ['rotation roll-back r/etcd', 1],
    ['resume r/etcd@2', 2],
    ['suspend r/etcd@2', 1],
    ['resume r/etcd@2', 2],
  ]) {
    await change(command);
    const time = command.startsWith('rotate') ? '' : '\\d{13}';
    await expect.poll(status).toMatch(new RegExp(`^r/etcd@${version}${time}$`));
    const replica = await start('kubernetes', '--kms-key', 'r/etcd');
    const [ciphertext, id] = await kms(replica, 'Encrypt', 'seed');
    expect(String(id)).toBe(await status());
    expect([...stored.keys()]).not.toContain(String(id));
    stored.set(String(id), ciphertext);
    if (command.startsWith('suspend')) continue;
    for (const [keyId, data] of stored)
      expect(String(await kms(replica, 'Decrypt', data, 'uid', keyId))).toBe('seed');
  }
});
