import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { dirname, join } from 'node:path';
import { json } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { BILLING, operator, PAYMENTS, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const PATTERN = {
  signals: ['first-use'],
  workloads: [BILLING],
  max: 1,
  until: new Date(Date.now() + 86_400_000).toISOString(),
  reason: 'CHG-1',
};
const received = [];
const receiver = createServer(async (request, response) => {
  received.push({ path: request.url, ...(await json(request)) });
  response.end();
});
let instance: RunningInstance;
let guide: Guide;

beforeAll(async () => {
  await new Promise((resolve) => receiver.listen(0, '127.0.0.1', resolve));
  const webhook = (path) => ({
    url: `http://127.0.0.1:${receiver.address().port}/${path}`,
    secret: { file: 'secret' },
  });
  instance = await startInstance({
    prepare: async (directory) => {
      writeFileSync(join(directory, 'secret'), 'a secret of more than 24 bytes', { mode: 0o600 });
      const destinations = [
        { name: 'default', webhook: webhook('default') },
        { name: 'security', events: ['anomaly.finding'], webhook: webhook('security') },
        { name: 'pager', events: ['anomaly.alert'], webhook: webhook('pager') },
      ];
      await editYaml({ directory }, (yaml) => {
        yaml.set('courier', { destinations });
        yaml.set('telemetry', { metrics_file: 'metrics.prom', interval: '1s' });
      });
    },
  });
  const cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  guide = new Guide('docs/guides/detect-anomalies.md', { cwd });
});
afterAll(async () => {
  await instance?.stop();
  receiver.close();
});

async function findings(request = {}, name = 'operator') {
  await using client = await operator(instance, name);
  return await client.audit('ListFindings', request);
}

/** `ListFindings` waits only briefly for the detector. */
const findingsSoon = (count, request = {}) =>
  vi.waitFor(async () => {
    const answer = await findings(request);
    expect(answer.findings).toHaveLength(count);
    return answer;
  }, 30_000);

test('the anomaly detection guide works as written, and a canary key finding appears in `status`, metrics and webhooks', async () => {
  await guide.follow('Plant a canary key');
  await guide.follow('Choose the actions');
  await guide.next('Review a finding');
  const [finding] = (await findingsSoon(1)).findings;
  expect(finding).toMatchObject({
    signal: 'canary',
    workload: PAYMENTS,
    key: 'payments/master',
    frozen: true,
  });
  const fill = { 'canary-ID': finding.id };
  const printed = await guide.follow('Review a finding', fill);
  expect(printed.split('\n').filter((line) => line.length > 100)).toEqual([]);

  const message = { algorithm: 'ES256', message: 'm' };
  await using payments = await workload(instance, 'payments');
  expect((await refusal(payments.sign({ ...message, key: 'payments/jwt' }))).reason).toBe(
    'CREDENTIAL_FROZEN',
  );
  expect(await guide.run('lastmile status --as operator')).toMatchObject({
    code: 0,
    printed: expect.stringContaining('warning: open anomaly findings on this broker: 1'),
  });
  await vi.waitFor(() => {
    expect(received.toSorted((a, b) => a.path.localeCompare(b.path))).toMatchObject([
      { path: '/default', type: 'anomaly.alert' },
      { path: '/pager', type: 'anomaly.alert', data: { alertReason: 'a canary key' } },
      { path: '/security', data: { finding: finding.id, frozen: true } },
    ]);
    expect(readFileSync(join(instance.directory, 'metrics.prom'), 'utf8')).toMatch(
      /anomaly_findings\{signal="canary".*\} 1/,
    );
  }, 30_000);

  expect(printed).toMatch(/from 127\.0\.0\.1\S* with credential\s+\w{64}/);
  const acknowledge = (words) => guide.run(`lastmile findings acknowledge ${finding.id} ${words}`);
  expect((await acknowledge('--reason " " --as operator')).printed).toContain('a reason is required');
  expect((await acknowledge('--reason x --as auditor')).printed).toContain('POLICY_DENIED');
  expect((await acknowledge('canary-1 --reason x --as operator')).printed).toContain('none was acknowledged');
  expect(await guide.follow('Acknowledge it', fill)).toContain('is still frozen');
  const [pattern] = /expected-\w+/.exec(await guide.follow('Expect a pattern'));
  expect((await guide.run('lastmile findings list --as auditor')).printed).toContain(
    `${pattern}: new-network`,
  );
  await guide.follow('End a pattern', { 'expected-ID': pattern });
  expect((await findings()).expected).toEqual([]);
  expect(guide.left()).toEqual([]);
  await payments.sign({ ...message, key: 'payments/jwt' });
  expect((await guide.run('lastmile audit mine --from 1h --out trail.txt --as payments')).code).toBe(0);
  expect(readFileSync(join(instance.directory, '../trail.txt'), 'utf8')).not.toMatch(/canary|anomaly|master/);
});

test('anomaly findings survive a crash and an upgrade, and an auditor sees only those for workloads in its scope', async () => {
  await using billing = await workload(instance, 'billing');
  // More key names than the log records one by one must not hide the canary.
  for (let i = 0; i < 70; i++)
    await refusal(billing.sign({ key: `guess/${i}`, algorithm: 'ES256', message: 'm' }));
  await refusal(billing.sign({ key: 'payments/master', algorithm: 'ES256', message: 'm' }));
  await expect
    .poll(findings, { timeout: 30_000 })
    .toMatchObject({ findings: [{ notified: expect.arrayContaining(['security', 'pager']) }] });
  const before = await findingsSoon(2, { includeAcknowledged: true });
  expect(before.findings.map(({ acknowledged }) => acknowledged)).toEqual([false, true]);
  {
    await using client = await operator(instance, 'operator');
    await client.admin('ExpectFindings', PATTERN);
  }
  await instance.end('SIGKILL');
  expect((await guide.run('lastmile findings list --as auditor')).code).toBe(3);
  await editYaml(
    instance,
    (yaml) => yaml.setIn(['roles', 0, 'allow'], { methods: ['Audit.*'], scope: { workloads: [BILLING] } }),
    'policy.yaml',
  );
  instance = await instance.serveAgain();
  expect(await guide.run('lastmile upgrade --reason test --as operator')).toMatchObject({ code: 0 });
  await vi.waitFor(async () => {
    expect(await findings({ includeAcknowledged: true })).toMatchObject({
      findings: before.findings,
      problems: [],
      expected: [PATTERN],
    });
  }, 30_000);
  expect(await findings({ includeAcknowledged: true }, 'auditor')).toMatchObject({
    scoped: true,
    expected: [],
    findings: [{ workload: BILLING }],
  });
  const hidden = await guide.run(`lastmile findings show ${before.findings[1].id} --as auditor`);
  expect(hidden).toMatchObject({ code: 1, printed: expect.stringContaining('in your scope') });
});

test('a malformed canary key request from a frozen credential raises a finding but does not freeze the whole workload', async () => {
  await using thief = await workload(instance, 'payments');
  const credential = JSON.parse(
    (await guide.run('lastmile whoami --json --as payments')).printed,
  ).credentialSha256;
  const freeze = await guide.run(`lastmile freeze credential ${credential} --reason stolen --as operator`);
  expect(freeze).toMatchObject({ code: 0 });
  const malformed = thief.sign({ key: 'payments/master', algorithm: 'none', message: 'm' });
  expect((await refusal(malformed)).reason).toBe('REQUEST_INVALID');
  expect((await findingsSoon(1, { workload: PAYMENTS })).findings).toMatchObject([
    { signal: 'canary', frozen: false },
  ]);
  expect((await guide.run('lastmile freezes --as operator')).printed).not.toContain(PAYMENTS);
});

test.each([
  ['operator', { signals: ['canary'] }, 'never expected'],
  ['operator', { signals: ['rate'] }, 'must be one of'],
  ['operator', { workloads: ['ci'] }, 'spiffe://'],
  ['operator', { max: 0 }, 'positive'],
  ['operator', { until: '2020-01-01T00:00:00Z' }, '400 days'],
  ['operator', { end: 'expected-0' }, 'no active pattern'],
  ['auditor', {}, 'POLICY_DENIED'],
])(
  'rejects an invalid or unauthorised request to suppress anomaly findings (caller %s, fields %j)',
  async (name, change, text) => {
    await using client = await operator(instance, name);
    const { reason, message } = await refusal(client.admin('ExpectFindings', { ...PATTERN, ...change }));
    expect(`${reason} ${message}`).toContain(text);
  },
);
