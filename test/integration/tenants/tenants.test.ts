import { readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { codec, declaredMethods, messageType } from '../../../broker/proto/codec.ts';
import { TENANT_METHODS } from '../../../policy/schema/vocabulary.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  entries,
  operator,
  type ProfileName,
  rawCall,
  rawClient,
  refusal,
  workload,
} from '../../fakes/instance/instance-clients.ts';

/** Runs docs/guides/tenants.md as written, then calls every control method of a real broker as the tenant's owner. */

const TESS = 'tess' as ProfileName;
const RIVAL = `version: 1
rules: [{ id: rival.signs, workloads: [spiffe://example.org/ns/rival/sa/a], keys: [rival/secret], operations: [sign] }]
`;

let instance: RunningInstance;
let admin: ControlClient;
let owner: ControlClient;

beforeAll(async () => {
  instance = await startInstance();
  admin = await operator(instance);
});
afterAll(async () => {
  admin?.close();
  owner?.close();
  await instance?.stop();
});

it('the commands in docs/guides/tenants.md work as written', async () => {
  const guide = new Guide('docs/guides/tenants.md', {
    cwd: dirname(instance.directory),
    env: { LASTMILE_INSTANCE: instance.directory },
    fill: { '/etc/lastmile': instance.directory },
  });
  const printed = await guide.follow();
  expect(guide.left()).toEqual([]);
  expect(printed).toMatch(/spiffe:\/\/example.org\/ns\/shop\/sa\/checkout.*shop\/receipts/);
  owner = await operator(instance, TESS);
});

it('applies concurrent policy updates from two tenants', async () => {
  const file = join(instance.directory, 'policy.yaml');
  const rival =
    '{ id: rival, owners: [spiffe://example.org/human/rival], workloads: ["spiffe://example.org/ns/rival/**"] }';
  const text = await readFile(file, 'utf8');
  await writeFile(file, `${text.replace('\ntenants:\n', `\ntenants:\n  - ${rival}\n`)}--- # tenant rival\n`);
  await admin.admin('ReloadPolicy', {});
  const own = `${(await owner.admin('GetTenantPolicy', {})).content}# again\n`;
  await Promise.all([
    admin.admin('SetTenantPolicy', { tenant: 'rival', content: Buffer.from(RIVAL), reason: 'test' }),
    owner.admin('SetTenantPolicy', { content: Buffer.from(own), reason: 'test' }),
  ]);
  const { content } = await admin.admin('GetPolicy', {});
  expect(String(content)).toContain(`--- # tenant shop\n${own}--- # tenant rival\n${RIVAL}`);
  expect(await readFile(file)).toEqual(content);
});

/** Builds a request with `name` in every identifier field and typical values in the others. */
function requestAbout(type: string, name: string, more: object): object {
  const naming = new Set(['key', 'keys', 'subject', 'tenant', 'id']);
  const usual: Readonly<Record<string, unknown>> = {
    reason: 'test',
    version: 1,
    purpose: 'sign',
    algorithms: ['ES256'],
    selection: { key: name },
  };
  const fields = messageType(type).fieldsArray.map((field) => {
    const isNaming = field.type === 'string' && naming.has(field.name);
    return [field.name, isNaming ? (field.repeated ? [name] : name) : usual[field.name]];
  });
  return { ...Object.fromEntries(fields), ...more };
}

it("no control method reveals or changes another tenant's resources", async () => {
  await admin.admin('CreateKey', { key: 'rival/secret', purpose: 'sign', algorithms: ['ES256'] });
  await admin.admin('RotateKey', { key: 'rival/secret', reason: 'test' });
  await admin.admin('Freeze', { kind: 'key', subject: 'rival/secret', reason: 'test' });
  await admin.admin('Freeze', { kind: 'rule', subject: 'rival.signs', reason: 'test' });
  const payments = await workload(instance, 'payments');
  await payments.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('seen') });
  payments.close();
  const [foreign] = await entries(admin, { key: 'payments/jwt' });
  const state = async () => [
    (await admin.admin('ListKeyVersions', {})).keys
      .map(({ key }) => key)
      .filter((key, i, all) => all.indexOf(key) === i),
    (await admin.admin('GetKey', { key: 'payments/jwt' })).versions.map((version) => version.state),
    (await admin.admin('ListFreezes', {})).freezes,
    (await admin.admin('GetPolicy', {})).policyHash,
  ];
  const before = await state();

  const variants: Readonly<Record<string, readonly object[]>> = {
    Freeze: [{ kind: 'key' }, { kind: 'rule' }, { kind: 'token', subject: 'a' }],
    Unfreeze: [{ kind: 'key' }, { kind: 'rule' }],
    ExplainPolicy: [{}, { key: 'shop/receipts' }].map((key) => ({
      workload: 'spiffe://example.org/ns/rival/sa/a',
      operation: 'sign',
      ...key,
    })),
    Query: [{}, { key: '' }],
    Count: [{ by: ['key', 'rule', 'workload'] }],
    GetEntry: [{ leafIndex: foreign?.leaf }],
    GetProof: [{ leafIndex: 0 }],
  };
  const client = rawClient(instance, TESS, 'control');
  const served = new Set<string>();
  for (const { service, name, requestType } of declaredMethods()) {
    if (service === 'KeyUse' || service === 'Attestation') continue;
    const method = `${service}.${name}`;
    const ask = async (about: string, more: object) => {
      const bytes = codec(requestType).encode(requestAbout(requestType, about, more));
      const { reason, details, ok } = await rawCall(
        client,
        `/lastmile.v1.${service}/${name}`,
        Buffer.from(bytes),
        30_000,
      );
      // ListBudgets repeats the caller's own filter once.
      const echo = name === 'ListBudgets' ? about : '';
      expect(`${details} ${ok?.toString('latin1').replace(echo, '')}`, method).not.toMatch(
        /rival[/.](?!sa)|payments|billing|lastmile\/log/,
      );
      if (reason === '') served.add(method);
      return { reason, details };
    };
    if (!TENANT_METHODS.some((own) => own === method)) {
      expect((await ask('shop/receipts', {})).reason, method).toBe('POLICY_DENIED');
      continue;
    }
    for (const more of variants[name] ?? [{}]) {
      const isRule = 'kind' in more && more.kind === 'rule';
      const there = name.endsWith('TenantPolicy') ? 'rival' : isRule ? 'rival.signs' : 'rival/secret';
      expect(await ask(there, more), method).toEqual(await ask(`${there}2`, more));
    }
  }
  client.close();
  // These methods take no name or filter their response by tenant. Their success shows that the requests were valid.
  expect([...served].sort()).toEqual([
    'Admin.ExplainPolicy',
    'Admin.ListBudgets',
    'Admin.ListFreezes',
    'Admin.ListKeyVersions',
    'Admin.ListOwners',
    'Admin.ListRotations',
    'Audit.Count',
    'Audit.GetCheckpoint',
    'Audit.GetProof',
    'Audit.ListFindings',
    'Audit.Query',
    'Audit.Tail',
  ]);
  expect(await state()).toEqual(before);
});

it("a tenant owner can rotate the tenant's key, but cannot lift or replace an operator's freeze of it", async () => {
  const key = 'shop/receipts';
  await owner.admin('RotateKey', { key, reason: 'test' });
  expect((await owner.admin('ListRotations', {})).rotations.map((one) => one.key)).toEqual([key]);
  const freeze = { kind: 'key', subject: key, reason: 'test' };
  await admin.admin('Freeze', freeze);
  for (const method of ['Freeze', 'Unfreeze'] as const)
    expect((await refusal(owner.admin(method, freeze))).message).toContain('only an operator can lift');
});
