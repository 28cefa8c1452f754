// @module-tag heavy

/** Takes a real broker, whose policy an older release accepted, through each path that changes or reads a policy. The tests run in order. */

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { hashOf } from '../../fakes/approvals/governance-fixture.ts';
import { words } from '../../fakes/commands/shell-words.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { EDIT, flawedRule, LENIENT, soundRule, withRule } from '../../fakes/policy/findings.ts';
import { openConsole } from '../audit/access-histories/console.ts';

const OLD = flawedRule('old-flaw');
const SHOP = {
  id: 'shop',
  owners: ['spiffe://example.org/human/tess'],
  workloads: ['spiffe://example.org/ns/shop/**'],
};
const SHOP_RULES = [flawedRule('shop.old-flaw', 'shop')];
const tenantFile = (rules: object[]) => `${JSON.stringify({ version: 1, rules })}\n`;

let instance: RunningInstance;
let directory: string;

const read = (name: string) => readFileSync(join(directory, name), 'utf8');
const put = (name: string, text: string) => writeFileSync(join(directory, name), text);
const serve = () => serveInstance({ parent: dirname(directory), directory });

async function lastmile(line: string) {
  const { code, out, err } = await typeIn(directory, words(line), '', { LASTMILE_INSTANCE: directory });
  return { code, out, printed: out + err };
}

async function succeeds(line: string): Promise<string> {
  const { code, printed } = await lastmile(line);
  expect(code, printed).toBe(0);
  return printed;
}

const activeHash = async () => JSON.parse((await lastmile('policy history --json')).out).policyHash;

async function alarms(id = 'policy-outdated'): Promise<{ about: string[]; summary: string }[]> {
  return JSON.parse((await lastmile('status --json')).out).alarms.filter((one) => one.id === id);
}

async function expectService(): Promise<void> {
  await using client = await workload(instance, 'payments');
  await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: 'a message' });
}

async function restartWith(text: string): Promise<void> {
  await instance.end();
  put('policy.yaml', text);
  instance = await serve();
}

beforeAll(async () => {
  instance = await startInstance({
    program: LENIENT,
    async prepare(own) {
      directory = own;
      const tenants = `tenants: ${JSON.stringify([SHOP])}\n--- # tenant shop\n${tenantFile(SHOP_RULES)}`;
      put('policy.yaml', withRule(read('policy.yaml'), OLD) + tenants);
    },
  });
  await restartWith(read('policy.yaml'));
}, 180_000);
afterAll(() => instance?.stop());

it('serves after the upgrade, and prints each edit in `status`', async () => {
  await expectService();
  expect(await alarms()).toMatchObject([
    { about: ['rules[0].operations'], summary: expect.stringMatching(`\`old-flaw\`.*${EDIT}`) },
    { about: ['rules[0].operations#shop'], summary: expect.stringMatching(`\`shop.old-flaw\`.*${EDIT}`) },
  ]);
  expect((await lastmile('status')).printed).toContain('old-flaw');
  expect(await succeeds('policy reload')).toContain('2 errors that an older release accepted');
});

it('`policy check` without a broker fails, and prints each edit', async () => {
  const { code, printed } = await lastmile('policy check policy.yaml');
  expect(code).toBe(1);
  expect(printed).toMatch(new RegExp(`\`old-flaw\`.*${EDIT}.*\n.*\`shop.old-flaw\`.*${EDIT}`));
});

it.each([
  'config check lastmile.yaml',
  'policy diff policy.yaml policy.yaml',
  `policy explain --workload ${PAYMENTS} --key payments/jwt --operation sign --algorithm ES256`,
  `policy explain --policy policy.yaml --workload ${PAYMENTS} --key payments/jwt --operation sign --algorithm ES256`,
  'policy simulate policy.yaml',
  'policy suggest',
  'policy test cases.yaml --policy policy.yaml',
  `policy blast-radius ${PAYMENTS}`,
  'audit access-review',
  'audit access-review --policy policy.yaml',
  'tenants compose policy.yaml shop=shop.yaml --out composed.yaml',
])('`%s` still reads the policy', async (line) => {
  put('shop.yaml', tenantFile(SHOP_RULES));
  const asked = { workload: PAYMENTS, key: 'payments/jwt', operation: 'sign', algorithm: 'ES256' };
  put('cases.yaml', JSON.stringify({ version: 1, cases: [{ name: 'signs', ...asked, expect: 'allow' }] }));
  await succeeds(line);
});

it('the console still reads the policy', async () => {
  await using page = await openConsole(directory);
  const changes = await page.changes({ since: '1d', until: new Date().toISOString() });
  expect(changes.size).toBeGreaterThan(0);
});

it('`audit posture` still reads the policy', async () => {
  const { out } = await lastmile('audit posture --format json');
  expect(out).toContain('old-flaw');
});

/** Each offers a whole policy, and returns what it printed if that was refused. */
const PATHS: Record<string, (text: string) => Promise<string | undefined>> = {
  async 'policy check --online'(text) {
    put('next.yaml', text);
    const { code, printed } = await lastmile('policy check --online next.yaml');
    return code === 0 ? undefined : printed;
  },
  async 'policy diff'(text) {
    put('next.yaml', text);
    return /a broker refuses.*/.exec(await succeeds('policy diff policy.yaml next.yaml'))?.[0];
  },
  async 'policy reload'(text) {
    put('policy.yaml', text);
    const { printed } = await lastmile('policy reload');
    return (await activeHash()) === hashOf(text) ? undefined : printed;
  },
  async 'config check'(text) {
    put('next.yaml', text);
    put('next-config.yaml', `${read('lastmile.yaml').replace(/^policy:.*\n/m, '')}policy: next.yaml\n`);
    const { code, printed } = await lastmile('config check next-config.yaml');
    return code === 0 ? undefined : printed;
  },
  async 'a start'(text) {
    const active = read('policy.yaml');
    try {
      await restartWith(text);
      return undefined;
    } catch (error) {
      await restartWith(active);
      return String(error);
    }
  },
};

describe.each(Object.keys(PATHS).entries().toArray())('path %i, %s,', (i, path) => {
  it('refuses a new finding, and no other', async () => {
    const active = read('policy.yaml');
    const refusal = await PATHS[path](withRule(active, flawedRule('new-flaw')));
    put('policy.yaml', active);
    expect(refusal).toMatch(new RegExp(`\`new-flaw\`.*${EDIT}`));
    expect(refusal).not.toContain('old-flaw');
    expect(await activeHash()).toBe(hashOf(active));
    await expectService();
  });

  it('takes an unrelated change, and keeps the alarms', async () => {
    expect(await PATHS[path](withRule(read('policy.yaml'), soundRule(`more-${i}`)))).toBeUndefined();
    expect(await alarms()).toHaveLength(2);
  });
});

it("`config check` judges the policy file by the broker's keys", async () => {
  const deny = {
    id: 'no',
    effect: 'deny',
    workloads: [PAYMENTS],
    keys: ['payments/jwts'],
    operations: ['all'],
  };
  expect(await PATHS['config check'](withRule(read('policy.yaml'), deny))).toContain(
    'the similar `payments/jwt`',
  );
});

it('a live upgrade keeps the policy and its alarms', async () => {
  await succeeds('upgrade --reason test');
  await expectService();
  expect(await alarms()).toHaveLength(2);
});

it('the file watcher takes an unrelated change', async () => {
  const text = withRule(read('policy.yaml'), soundRule('watched'));
  put('policy.yaml', text);
  await vi.waitFor(async () => expect(await activeHash()).toBe(hashOf(text)), { timeout: 30_000 });
  expect(await alarms()).toHaveLength(2);
});

it.each([
  'workload add job --key payments/jwt --allow sign',
  'workload remove job',
  'client add carol --role auditors',
  'client remove carol --reason test',
])('`%s` edits the policy', async (line) => {
  await succeeds(line);
  expect(await activeHash()).toBe(hashOf(read('policy.yaml')));
});

it.each(['check shop.yaml', 'apply shop.yaml --reason test'])(
  "`tenants %s` refuses only a tenant's new finding, and names none of the platform's",
  async (line) => {
    const submit = (rule: object) => {
      put('shop.yaml', tenantFile([rule, ...SHOP_RULES]));
      return lastmile(`tenants ${line} --tenant shop`);
    };
    const refused = await submit(flawedRule('shop.new-flaw', 'shop'));
    expect(refused).toMatchObject({ code: 1, printed: expect.stringContaining('`shop.new-flaw`') });
    expect(refused.printed).not.toContain('old-flaw');
    const accepted = await submit(soundRule('shop.more', 'shop'));
    expect(accepted).toMatchObject({ code: 0, printed: expect.stringMatching(/warning: .*`shop.old-flaw`/) });
    expect(accepted.printed).not.toContain('`old-flaw`');
  },
);

it('a restore keeps the policy, and compares an edited file with it', async () => {
  const active = read('policy.yaml');
  await succeeds('backup create backup');
  await instance.end();
  for (const lost of ['state', 'audit']) rmSync(join(directory, lost), { recursive: true });
  const report = await succeeds('restore backup --reason test');
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'origin'], /^origin: +(\S+)/m.exec(report)[1]));
  await expect(restartWith(withRule(active, flawedRule('new-flaw')))).rejects.toThrow('`new-flaw`');
  await restartWith(withRule(active, soundRule('restored')));
  await succeeds('unfreeze rule all-after-restore --reason test');
  await expectService();
  expect(await alarms()).toHaveLength(2);
});

it('rolls back to a policy only while the active one has its findings, and the edits end the alarm', async () => {
  const earlier = read('policy.yaml');
  await PATHS['policy reload'](withRule(earlier, soundRule('mistake')));
  const back = `policy activate --hash ${hashOf(earlier)} --reason back`;
  await succeeds(back);

  put('policy.yaml', earlier.replaceAll('"operations":["sign-certificate"]', '"operations":["sign"]'));
  expect(await succeeds('policy reload')).not.toContain('older release');
  expect(await alarms()).toEqual([]);
  expect(await lastmile(back)).toMatchObject({ code: 1, printed: expect.stringContaining('`old-flaw`') });
});
