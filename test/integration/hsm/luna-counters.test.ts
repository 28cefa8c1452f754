/** Follows "Detect direct use" in docs/hsm/luna.md, on a simulation that counts only keys with a usage limit. */

import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import {
  allowPayments,
  operator,
  refusal,
  status,
  tokenOf,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { CountingCryptoki, ckaIdOf } from '../../fakes/modules/counting-cryptoki.ts';

const PAGE = readFileSync(new URL('../../../docs/hsm/luna.md', import.meta.url), 'utf8');
const DOCUMENTED = parse(/## Detect direct use.*?```yaml\n(.*?)```/s.exec(PAGE)![1]!);
const LOW_LIMIT = 10;
const message = Buffer.from('pay');

const opened = new AsyncDisposableStack();
let shim: CountingCryptoki;
let instance: RunningInstance;
let auditor: ControlClient;
let payments: Awaited<ReturnType<typeof workload>>;

beforeAll(async () => {
  shim = opened.adopt(new CountingCryptoki({ needsLimit: true }), (made) => made.remove());
  const low = { attribute: '0x80000200', value: LOW_LIMIT, object: 'private', keys: ['P-384'] };
  const prepare = async (directory: string) => {
    await allowPayments(directory, 'counted', 'counted/*');
    await editYaml({ directory }, (yaml) => {
      yaml.setIn(['tokens', 0, 'module'], shim.module);
      yaml.setIn(['tokens', 0, 'profile'], 'luna');
      yaml.setIn(['tokens', 0, 'overrides'], {
        templates: [...DOCUMENTED.tokens[0].overrides.templates, low],
      });
      yaml.set('reconciliation', DOCUMENTED.reconciliation);
    });
  };
  instance = opened.adopt(await startInstance({ prepare }), (started) => started.stop());
  auditor = opened.adopt(await operator(instance, 'auditor'), (client) => client.close());
  payments = opened.adopt(await workload(instance, 'payments'), (client) => client.close());
});
afterAll(() => opened.disposeAsync());

const lastmile = (words: string) =>
  runLastmile([...words.split(' '), '--instance', instance.directory, '--as', 'operator']);
const create = (name: string, purpose: string, algorithm: string) =>
  lastmile(`keys create counted/${name} --purpose ${purpose} --algorithm ${algorithm} --token a`);
const reconcile = () => auditor.audit('Reconcile', {});

it('counts every use of the keys that are created with the override, and says that older keys have no counter', async () => {
  await create('jwt', 'sign', 'ES256');
  await create('data', 'encrypt', 'A256GCM');
  await reconcile();
  await create('mac', 'mac', 'HS256');
  await payments.sign({ key: 'counted/jwt', algorithm: 'ES256', message });
  await payments.encrypt({ key: 'counted/data', plaintext: message });
  await payments.mac({ key: 'counted/mac', message });
  const { tokens, findings, problems } = await reconcile();
  expect(findings).toEqual([]);
  expect(problems).toEqual([expect.stringMatching(/without a counter: \d+, such as (?!counted)[^;]*$/)]);
  const counted = tokens.flatMap(({ keys }) => keys).filter(({ key }) => key.startsWith('counted/'));
  expect(counted.map(({ token }) => token > 0)).toEqual([true, true, true]);
});

it("a counted key's dossier doubts the limit's attribute, the simulation's custody and the older keys' missing counters", async () => {
  await reconcile();
  expect(JSON.parse(await lastmile('keys dossier counted/mac --json'))).toMatchObject({
    verdict: 'unproven',
    concerns: [],
    unproven: [
      'Version 1 has unverified attributes on token a: 0x80000200.',
      expect.stringContaining('is a software token'),
      expect.stringContaining('records lack a complete usage count'),
    ],
  });
});

it('detects a direct signature with a retired version', async () => {
  const ckaId = await ckaIdOf(auditor, 'counted/jwt');
  await lastmile('keys rotate counted/jwt --overlap 0 --reason test');
  await lastmile('keys deactivate counted/jwt@1 --reason test');
  await expect
    .poll(() => lastmile('keys retire counted/jwt --older-than 1s --reason test'), { timeout: 60_000 })
    .toContain('jwt@1 retired');
  await shim.signAround({ ...instance, token: 'a' }, ckaId);
  expect((await reconcile()).findings).toMatchObject([
    { kind: 'around-the-broker', key: 'counted/jwt#1', count: 1 },
  ]);
});

it('a key stops at its limit, and the token keeps serving other keys', async () => {
  await create('short', 'sign', 'ES384');
  const sign = () => payments.sign({ key: 'counted/short', algorithm: 'ES384', message });
  const { tokens } = await reconcile();
  const { own } = tokens.flatMap(({ keys }) => keys).find(({ key }) => key === 'counted/short#1')!;
  for (let use = own; use < LOW_LIMIT; use++) await sign();
  for (let more = 0; more < 10; more++) expect((await refusal(sign())).reason).toBe('KEY_UNUSABLE');
  await payments.mac({ key: 'counted/mac', message });
  const admin = opened.adopt(await operator(instance), (client) => client.close());
  expect(tokenOf(await status(admin), 'a').state).toBe('ready');
});
