// @module-tag heavy

/** A tenant's rule that voided the platform's limit under an older release, on a real broker. The tests run in order. */

import { appendFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { LENIENT, withRule } from '../../fakes/policy/findings.ts';

const rule = (id: string, key: string) => ({ id, workloads: [PAYMENTS], keys: [key], operations: ['sign'] });
const MAIN = { ...rule('main', 'shop/*'), limits: [{ max: 9, per: '1h', by: 'key' }] };
const SHOP = { id: 'shop', owners: ['spiffe://example.org/human/tess'], workloads: [PAYMENTS] };
const shopFile = (keyOfA: string) =>
  `${JSON.stringify({ version: 1, rules: [rule('shop.a', keyOfA), rule('shop.b', 'shop/b')] })}\n`;

let instance: RunningInstance;
let directory: string;

const serve = () => serveInstance({ parent: dirname(directory), directory });

async function lastmile(line: string): Promise<string> {
  const { out, err } = await typeIn(directory, line.split(' '), '', { LASTMILE_INSTANCE: directory });
  return out + err;
}

const lasting = async () => /alternatives: \[(.*?)\]/.exec(await lastmile('status --json'))?.[1];

beforeAll(async () => {
  instance = await startInstance({
    program: LENIENT,
    async prepare(own) {
      directory = own;
      const file = join(own, 'policy.yaml');
      writeFileSync(file, withRule(readFileSync(file, 'utf8'), MAIN));
      appendFileSync(file, `tenants: ${JSON.stringify([SHOP])}\n--- # tenant shop\n${shopFile('shop/a')}`);
    },
  });
  await instance.end();
  instance = await serve();
}, 180_000);
afterAll(() => instance?.stop());

it('`tenants apply` says that an edit ends an overlap, without naming the rule of the platform', async () => {
  expect(await lasting()).toBe('shop.a, shop.b');
  writeFileSync(join(directory, 'shop.yaml'), shopFile('shop/*'));
  const printed = await lastmile('tenants apply shop.yaml --tenant shop --reason test');
  expect(printed).toMatch(/warning: shop.yaml:.*an overlap ends: shop.a .* a rule of the platform/);
  expect(await lasting()).toBe('shop.b');
});

it('a restore keeps the overlaps that lasted, and brings none back', async () => {
  await lastmile('backup create backup');
  await instance.end();
  for (const lost of ['state', 'audit']) rmSync(join(directory, lost), { recursive: true });
  const report = await lastmile('restore backup --reason test');
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'origin'], /^origin: +(\S+)/m.exec(report)[1]));
  instance = await serve();
  expect(await lasting()).toBe('shop.b');
});

it('`workload add` says which overlaps its change ends', async () => {
  const printed = await lastmile('workload add job --key payments/jwt --allow sign');
  expect(printed).toContain('an overlap ends: shop.b');
  expect(await lasting()).toBeUndefined();
});
