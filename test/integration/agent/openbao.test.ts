// @module-tag slow

/** Follows the page on OpenBao, with the requests that its `transit` plug-in 2.1.2 sends in place of `bao`. */

import { constants, createHash, createPublicKey, verify } from 'node:crypto';
import { once } from 'node:events';
import { appendFile, writeFile } from 'node:fs/promises';
import { request } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { startAgent } from '../../fakes/agent/agent.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { BILLING } from '../../fakes/instance/instance-clients.ts';

const MESSAGE = Buffer.from('the signed part of a certificate');
/** The page has the alias `root-1`. The other keys get theirs in the same way. */
const OTHER_KEYS = ['es256', 'es384', 'es512', 'rs256', 'ps256', 'ed25519', 'states', 'unknown', 'pairs'];
let instance: RunningInstance;
let agent: Awaited<ReturnType<typeof startAgent>>;
let guide: Guide;

beforeAll(async () => {
  instance = await startInstance();
  const cwd = instance.directory;
  guide = new Guide('docs/integrations/vault-clients.md', { cwd, env: { LASTMILE_INSTANCE: cwd } });
  guide.only('Keep OpenBao');
  await guide.run('lastmile policy show --out next.yaml');
  await appendFile(join(cwd, 'next.yaml'), guide.take('1.').replace('rules:', ''));
  await guide.next('1.');
  const command = guide.take('2.').replace(/ --socket \S+/, '');
  const aliases = ['jwt=payments/jwt', ...OTHER_KEYS.map((name) => `${name}=openbao/${name}`)];
  agent = await startAgent([
    ...command.split(' ').slice(1),
    ...aliases.flatMap((alias) => ['--alias', alias]),
    '--instance',
    cwd,
    '--timeout',
    '60s',
  ]);
});
afterAll(async () => {
  await agent?.stop();
  await instance?.stop();
});

async function lastmile(command) {
  const { code, printed } = await guide.run(`lastmile ${command}`);
  expect(code, printed).toBe(0);
  return printed;
}

async function transit(path, body?) {
  const call = request({
    socketPath: agent.socket,
    method: body ? 'PUT' : 'GET',
    path: `/v1/transit/${path}`,
  });
  const [response] = await once(call.end(JSON.stringify(body)), 'response');
  return { status: response.statusCode, ...(await json(response)) };
}

/** The plug-in ignores slashes at the ends of its `name`, and sends no request if any other remains. */
function configured(name: string): string {
  const trimmed = name.replace(/^\/+|\/+$/g, '');
  if (/^\.{0,2}$|\//.test(trimmed)) throw new Error(`the plug-in refuses the name ${name}`);
  return trimmed;
}

const aliasOf = (key: string): string => configured(key.replace(/^(openbao|payments)\//, ''));

const exported = (key, version) => transit(`export/public-key/${aliasOf(key)}/${version}?format=der`);

function sign(key, bits, more = { signature_algorithm: 'pkcs1v15' }) {
  const input = bits ? createHash(`sha${bits}`).update(MESSAGE).digest() : MESSAGE;
  const hashing = bits ? { hash_algorithm: `sha2-${bits}`, prehashed: true } : { prehashed: false };
  return transit(`sign/${aliasOf(key)}`, {
    key_version: '1',
    input: input.toString('base64'),
    ...hashing,
    ...more,
  });
}

test("the page's check shows the public key", async () => {
  await guide.next('2.', { '/run/lastmile-agent/transit.sock': agent.socket });
});

test('the plug-in accepts the name that the page gives it, and the agent signs under that name', async () => {
  const [, name = ''] = / name=(\S+)/.exec(guide.take('3.')) ?? [];
  expect((await sign(configured(name), 384)).status).toBe(200);
  expect(guide.left()).toEqual([]);
});

test.each([
  ['ES256', 256],
  ['ES384', 384],
  ['ES512', 512],
  ['RS256', 256],
  ['PS256', 256, { salt_length: 'hash' }],
  ['Ed25519', 0],
])(
  "the exported %s key verifies the plug-in's signature, which is audited as a plain `sign`",
  async (algorithm, bits, pss) => {
    const name = `openbao/${algorithm.toLowerCase()}`;
    await lastmile(`keys create ${name} --purpose sign --algorithm ${algorithm} --token a`);
    const { keys } = (await exported(name, 1)).data;
    expect(Object.keys(keys)).toEqual(['1']);
    const key = createPublicKey({ key: Buffer.from(keys[1], 'base64'), format: 'der', type: 'spki' });
    const signature = Buffer.from(
      (await sign(name, bits, pss)).data.signature.replace('vault:v1:', ''),
      'base64',
    );
    const padding = pss && { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 32 };
    expect(verify(bits ? `sha${bits}` : null, MESSAGE, { key, ...padding }, signature)).toBe(true);
    await writeFile(join(instance.directory, 'found.sig'), signature);
    const found = await lastmile('audit find --signature found.sig --json');
    expect(JSON.parse(found).findings[0].entries).toMatchObject([{ subject: BILLING, operation: 'sign' }]);
  },
);

test('an export does not acknowledge the next version, so a rotation keeps waiting for OpenBao', async () => {
  const key = 'openbao/root-1';
  const first = await exported(key, 1);
  expect((await sign(key, 384)).status).toBe(200);
  await lastmile(`keys rotate ${key} --overlap 0s --keep 1d --reason test`);
  await expect.poll(() => lastmile(`keys rotation show ${key}`)).toContain(BILLING);
  expect(await exported(key, 1)).toEqual(first);
  expect(await exported(key, 'latest')).toEqual(first);
  expect(Object.keys((await exported(key, '')).data.keys)).toEqual(['1', '2']);
  expect((await sign(key, 384)).status).toBe(200);
  expect(await lastmile(`keys consumers ${key} --json`)).not.toMatch(/"known_?version": ?2/i);
  await lastmile(`keys rotation roll-back ${key} --reason test`);
  expect((await sign(key, 384)).status).toBe(200);
});

test('a version is exported while it is deactivated, but not while it is suspended or compromised', async () => {
  const key = 'openbao/states';
  await lastmile(`keys create ${key} --purpose sign --algorithm ES256`);
  const active = await exported(key, 1);
  expect(active.status).toBe(200);
  await lastmile(`keys suspend ${key}@1 --reason test`);
  expect(await exported(key, 1)).toMatchObject({
    status: 400,
    errors: [expect.stringContaining('suspended')],
  });
  for (const change of ['resume', 'deactivate']) {
    await lastmile(`keys ${change} ${key}@1 --reason test`);
    expect(await exported(key, 1), change).toEqual(active);
  }
  await lastmile(`keys compromise ${key}@1 --reason test`);
  expect(await exported(key, 1)).toMatchObject({
    status: 400,
    errors: [expect.stringContaining('compromised')],
  });
});

test('a forbidden key and an unknown key get the same refusal', async () => {
  const forbidden = await exported('payments/jwt', 1);
  expect(forbidden).toMatchObject({ status: 403, reason: 'POLICY_DENIED' });
  expect(await exported('openbao/unknown', 1)).toEqual(forbidden);
});

test('refuses a version that has its own key pair on each token', async () => {
  await lastmile('keys create openbao/pairs --purpose sign --algorithm Ed25519 --token a --token b');
  expect(await exported('openbao/pairs', 1)).toMatchObject({
    status: 400,
    errors: [expect.stringContaining('2 key pairs')],
  });
});
