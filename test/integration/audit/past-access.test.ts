/** Changes access on a real broker, and reviews the times in between. */

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { policyHash } from '../../../broker/server/policy/history.ts';
import { applied, factTexts } from '../../fakes/audit/access-facts.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { editYaml } from '../../fakes/instance-config.ts';

let instance: RunningInstance;
const at: Record<string, string> = {};
let policyWithOrders: Buffer;
const human = (name: string) => `spiffe://example.org/human/${name}`;
const ORDERS = 'spiffe://example.org/workload/orders';

async function run(line: string, exitCode = 0) {
  const { directory } = instance;
  const words = [...line.split(' '), '--timeout', '60'];
  const { code, out, err } = await typeIn(directory, words, 'message', { LASTMILE_INSTANCE: directory });
  expect(code, `${line}\n${out}${err}`).toBe(exitCode);
  return line.includes('--json') ? out : (out + err).replaceAll(/\s+/g, ' ');
}
const review = async (options: string, exitCode = 0) =>
  JSON.parse(await run(`audit access-review --json ${options}`, exitCode));

/** Names a time that no entry has. */
async function mark(name: string) {
  await delay(2);
  at[name] = new Date().toISOString();
  await delay(2);
}

beforeAll(async () => {
  // The instance is a copy, whose log may have begun at any time in this test run.
  at.nothing = new Date(Date.now() - 86_400_000).toISOString();
  instance = await startInstance();
  await mark('started');
  await run('keys create orders/jwt --purpose sign --algorithm ES256');
  await run('workload add orders --key orders/jwt --allow sign');
  await run('client add frank --role administrators');
  policyWithOrders = readFileSync(join(instance.directory, 'policy.yaml'));
  await mark('granted');
  await run('sign orders/jwt --as orders');
  await run(`freeze workload ${ORDERS} --reason INC-1`);
  await mark('frozen');
  await run(`unfreeze workload ${ORDERS} --reason INC-1`);
  await run('keys suspend orders/jwt@1 --reason INC-1');
  await mark('suspended');
  await run('client add operator --role auditors');
  await editYaml(instance, (yaml) => yaml.setIn(['administrators'], [human('operator')]));
  await run('config reload');
  await mark('removed');
}, 120_000);
afterAll(() => instance?.stop());

it('says who could use a key at each time, whatever its state is now', async () => {
  const conclusion = (name: string) => run(`audit access-review --key orders/jwt --at ${at[name]}`);
  expect(await conclusion('started')).toContain('had no usable version');
  expect(await conclusion('granted')).toMatch(
    /^Access as it was at .* 1 workload could use orders\/jwt then/,
  );
  expect(await conclusion('frozen')).toMatch(/No workload could use .* the workload is frozen/);
  expect(await conclusion('suspended')).toContain('had no usable version');
});

it('does what the guide shows', async () => {
  const { directory: cwd } = instance;
  const fill = { '--at 2026-03-01': `--at ${at.granted}` };
  const guide = new Guide('docs/guides/review-access.md', { cwd, env: { LASTMILE_INSTANCE: cwd }, fill });
  await guide.only('Access at a past time').follow();
  expect(guide.left()).toEqual([]);
});

it('shows an administrator only for the time in which they were one', async () => {
  const isAdministrator = async (name: string) =>
    (await review(`--person ${human('frank')} --at ${at[name]}`)).isAdministrator;
  expect(await isAdministrator('started')).toBe(false);
  expect(await isAdministrator('granted')).toBe(true);
  expect(await isAdministrator('removed')).toBe(false);
});

it('counts only the uses before that time', async () => {
  const use = { workload: ORDERS, operation: 'sign' };
  expect((await review(`--at ${at.granted}`)).unused).toContainEqual(
    expect.objectContaining({ ...use, lastUsed: '' }),
  );
  expect((await review(`--at ${at.frozen}`)).used).toContainEqual(
    expect.objectContaining({ ...use, uses: 1 }),
  );
});

it('lists the changes that turn the facts of each time into those of the next', async () => {
  const times = Object.values(at);
  for (const [i, until] of times.slice(1).entries()) {
    const { facts } = await review(`--at ${times[i]}`, i === 0 ? 5 : 0);
    const { accessChanges } = JSON.parse(
      await run(`audit report --json --since ${times[i]} --until ${until}`),
    );
    expect(applied(facts, accessChanges)).toEqual(factTexts((await review(`--at ${until}`)).facts));
  }
}, 60_000);

it('words a removal, and marks a grant to oneself', async () => {
  const text = await run(`audit report --since ${at.suspended}`);
  expect(text).toContain(`${human('frank')} is no longer an administrator`);
  expect(text.replaceAll(/\s+/g, ' ')).toMatch(
    new RegExp(
      `${human('operator')} joined the role auditors, and so can call [^(]+\\(a grant to oneself\\)`,
    ),
  );
});

it('concludes nothing about the time before the log, and refuses the future', async () => {
  const text = await run(`audit access-review --key orders/jwt --at ${at.nothing}`, 5);
  expect(text).toMatch(/INCOMPLETE: .* the logs that were read begin at .* it is not known who had access/);
  expect(await run('audit access-review --at 2999-01-01', 2)).toContain('is in the future');
  expect(await run(`audit access-review --at ${at.started} --since ${at.frozen}`, 2)).toContain(
    'is not before --at',
  );
});

it('names a policy whose text is lost, and takes only that very text in its place', async () => {
  const hash = policyHash(policyWithOrders);
  rmSync(join(instance.directory, 'state/policies', `${hash.slice('sha256:'.length)}.yaml`));
  expect(await review(`--at ${at.frozen}`, 5)).toMatchObject({
    policy: hash,
    hasPolicy: false,
    unknown: ['policy'],
    administrators: expect.arrayContaining([human('frank')]),
    frozen: [{ kind: 'workload', subject: ORDERS }],
  });
  expect(await run(`audit access-review --at ${at.frozen} --policy policy.yaml`, 2)).toContain(hash);
  writeFileSync(join(instance.directory, 'old.yaml'), policyWithOrders);
  const live = await review(`--at ${at.frozen} --policy old.yaml`);
  await run('audit checkpoint');
  const words = [
    'audit',
    'access-review',
    '--json',
    '--at',
    at.frozen,
    '--policy',
    'old.yaml',
    '--directory',
    'audit',
  ];
  const copy = await typeIn(instance.directory, words);
  expect(copy.code, copy.err).toBe(0);
  expect(JSON.parse(copy.out)).toMatchObject({ facts: live.facts, used: live.used, unused: live.unused });
});
