/** Access review, blast radius and relint against a whole broker. The real linters are in test/counterparts/slow. */

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import type { RunningInstance } from '../../fakes/instance/instance.ts';
import { entries, operator, PAYMENTS, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { startReviewed } from '../../fakes/instance/reviewed-instance.ts';

let instance: RunningInstance;
beforeAll(async () => {
  instance = await startReviewed();
});
afterAll(() => instance?.stop());

const path = (name: string): string => join(instance.directory, name);
const type = (line: string) => {
  const at = line.includes('--directory') ? [] : ['--instance', instance.directory];
  return typeIn(instance.directory, [...line.split(' '), ...at], '', { PATH: path('bin') });
};
async function report(line: string, code = 0) {
  const ended = await type(`${line} --json`);
  expect(ended.code, ended.err).toBe(code);
  return JSON.parse(ended.out);
}

it('the access review lists unused permissions first, online and offline', async () => {
  const expected = {
    unusedRules: [{ rule: 'forgotten' }, { rule: 'releases' }],
    used: [
      { workload: PAYMENTS, key: 'r/jwt', uses: 2 },
      { key: 'r/ca', uses: 1 },
    ],
  };
  expect(await report('audit access-review')).toMatchObject({
    ...expected,
    unused: [{ key: 'r/box', operation: 'decrypt' }, { key: 'r/release' }],
  });
  expect((await type('audit access-review')).out).toMatch(
    /Unused rules.*Unused permissions.*Used permissions/s,
  );
  await report('audit checkpoint');
  expect(await report('audit access-review --directory audit --policy policy.yaml')).toMatchObject(expected);
});

it("`policy blast-radius` lists a workload's possible key uses, accounting for limits, granted approvals and frozen rules", async () => {
  await using client = await workload(instance, 'payments');
  const { metadata } = await refusal(
    client.sign({ key: 'r/release', algorithm: 'ES256', message: Buffer.from('a') }),
  );
  await report(`approvals approve ${metadata['approval']} --as ann --jws-key approvers/ann.pem --yes`);
  await report('freeze rule certifies --reason test');
  expect((await report('identity show --as payments')).rules).toContainEqual(
    expect.objectContaining({ id: 'certifies', missing: ['the rule is frozen'] }),
  );
  expect((await type('freeze rule certifeis --reason test')).code).toBe(1);
  expect((await report(`policy blast-radius ${PAYMENTS}`)).workloads).toMatchObject([
    {
      alone: [
        { operation: 'decrypt', key: 'r/box' },
        { key: 'r/jwt', maxCalls: 600, terms: ['valid for 2h at most'] },
      ],
      approved: [{ key: 'r/release', uses: 5, anyContent: true }],
      withApprovers: [{ key: 'r/release' }],
      stopped: [{ key: 'r/ca', stoppedBy: 'the rule is frozen' }],
    },
  ]);
  expect((await type(`policy blast-radius ${PAYMENTS} spiffe://example.org/nobody`)).out).toMatch(
    /no limit.*600 calls.*nobody\nnothing/s,
  );
});

it("`audit relint` lists past signatures that a stricter policy would deny, within the scope of the caller's role", async () => {
  expect(await report('audit relint --since 1h')).toMatchObject({ signatures: 3, findings: [] });
  writeFileSync(
    path('strict.yaml'),
    readFileSync(path('policy.yaml'), 'utf8')
      .replace('maxLifetime: 2h', 'maxLifetime: 1h')
      .replace('max: 30d', 'max: 7d'),
  );
  const line = 'audit relint --since 1h --policy strict.yaml';
  const jwt = {
    by: 'rules',
    key: 'r/jwt',
    unexpired: 1,
    what: expect.stringContaining('lifetime is over 1h'),
  };
  expect((await report(line, 4)).findings).toMatchObject([
    jwt,
    { by: 'profile', serials: [expect.any(String)] },
  ]);
  expect((await type(line)).out).toContain('3: 2 with findings');
  expect(await report(`${line} --as ann`, 4)).toMatchObject({ scoped: true, findings: [jwt] });
  expect((await type('audit access-review --as ann')).err).toContain('your role has a scope');
});

it("`audit relint --certificates` audits zlint's version and configuration, and fails if zlint, its result or a certificate is missing", async () => {
  const line = 'audit relint --since 1h --certificates';
  expect((await type(`${line} issued`)).code).toBe(2);
  mkdirSync(path('bin'));
  const install = (verdict: string) =>
    writeFileSync(path('bin/zlint'), `#!/bin/sh\n[ "$1" = -version ] && echo 3.0 || echo '${verdict}'`, {
      mode: 0o755,
    });
  install('{}');
  expect(await type(`${line} issued`)).toMatchObject({
    code: 1,
    err: expect.stringContaining('no usable result'),
  });
  install('{"e_one":{"result":"error"},"e_two":{"result":"pass"}}');
  expect(await report(`${line} bin`, 5)).toMatchObject({ linted: 0, notChecked: 1 });
  writeFileSync(path('zlint.toml'), '[e_one]');
  expect((await report(`${line} issued --zlint-config zlint.toml`, 4)).findings).toMatchObject([
    { by: 'zlint', what: 'error e_one' },
  ]);
  await using admin = await operator(instance);
  const [entry] = await entries(admin, { operation: 'Audit.RecordRelint' });
  expect(entry).toMatchObject({
    detail: { relint: { withFindings: 1, linters: [{ version: '3.0', configuration: '[e_one]' }] } },
  });
  for (const summary of ['{"a":0.5}', '[]', `{"a":${'['.repeat(99)}${']'.repeat(99)}}`])
    expect((await refusal(admin.audit('RecordRelint', { summary }))).reason).toBe('REQUEST_INVALID');
});

it('`audit relint` reports a JWT as unchecked if its claims were too large for the audit entry', async () => {
  await using client = await workload(instance, 'payments');
  await client.signJwt({ key: 'r/jwt', claims: { sub: 'x'.repeat(3000) }, lifetimeSeconds: 60 });
  expect(await report('audit relint --since 1h', 5)).toMatchObject({
    findings: [],
    unchecked: [{ key: 'r/jwt' }],
  });
});

it('`audit access-review --key` says who can use a key and who approves, on one screen', async () => {
  const { code, out } = await type('audit access-review --key r/release');
  expect(code).toBe(0);
  expect(out.replaceAll(/\s+/g, ' ')).toMatch(
    /^Conclusion: .*1 wildcard can use r\/release now, only with approval.*approved by ann.*sa\/\* \(wildcard\): sign by rule releases.*seen so far: \S+sa\/api.*Can rotate it or destroy it, without approval.*Can change its rules/,
  );
  const lines = out.split('\n');
  expect(lines.length).toBeLessThan(40);
  expect(lines.filter(({ length }) => length > 100)).toEqual([]);
  expect(await report('audit access-review --key r/release')).toMatchObject({
    workloads: [{ isWildcard: true, seen: [PAYMENTS] }],
    approvals: [{ rule: 'releases', approvers: [{ id: 'ann' }] }],
  });
  expect((await type('audit access-review --key r/release@1')).code).toBe(2);
  expect((await type('audit access-review --key r/release --as ann')).err).toContain('your role has a scope');
});

it.each([
  ['audit access-review --key r/relaese', 'r/release'],
  [`policy blast-radius ${PAYMENTS.replace('payments', 'paymnets')}`, PAYMENTS],
  [`audit grants --workload ${PAYMENTS.replace('payments', 'paymnets')}`, PAYMENTS],
])('`%s` gives no all-clear for a name that the broker has never known', async (line, nearest) => {
  expect((await type(line)).out).toMatch(/never\s+known/);
  expect((await report(line)).unknownNames).toMatchObject([{ nearest: expect.arrayContaining([nearest]) }]);
});

it('`audit query --token` gives the same count for a name as for its serial', async () => {
  const tokens = await report('tokens list');
  const count = async (token) => (await report(`audit query --token ${token} --count`)).total;
  expect(await count(tokens[0].serial)).toBeGreaterThan(0);
  expect(await count(tokens[0].name)).toBe(await count(tokens[0].serial));
});

it.each(['query', 'impact'])(
  '`audit %s` tells a scoped role of its scope, not to check the spelling',
  async (verb) => {
    const { out, err } = await type(`audit ${verb} --workload spiffe://example.org/elsewhere --as ann`);
    expect((out + err).replaceAll(/\s+/g, ' ')).toContain("outside your role's scope");
    expect(out + err).not.toMatch(/spelling|never\s+known/);
  },
);

it('every review marks a frozen key and a frozen workload', async () => {
  await report('freeze key r/box --reason test');
  await report(`freeze workload ${PAYMENTS} --reason test`);
  expect((await type('audit access-review')).out).toMatch(/sa\/api \(frozen\) +decrypt +r\/box \(frozen\)/);
  expect((await type('audit access-review --key r/box')).out).toMatch(
    /^Conclusion: The key r\/box is frozen/,
  );
  expect((await type('audit access-review --key r/jwt')).out).toMatch(/except\s+the\s+frozen\s+\S+sa\/api/);
  expect((await report(`policy blast-radius ${PAYMENTS}`)).workloads).toMatchObject([
    { frozen: ['workload'], alone: [], approved: [{ stoppedBy: 'the workload is frozen' }] },
  ]);
  expect((await report(`audit grants --workload ${PAYMENTS}`)).now).toMatchObject({
    frozen: ['workload'],
    usable: [],
  });
});
