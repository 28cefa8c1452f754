import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { moduleConfigProblem } from './nethsm-config.ts';

const API = { url: 'https://hsm/api/v1', user: 'operator', fingerprints: [] };
const SLOT = `slots:
  - label: payments
    operator: { username: "operator" }
    instances:
      - url: https://hsm/api/v1/   # the first
`;

function problemOf(text: string, api = {}) {
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-nethsm-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const moduleConfig = join(directory, 'p11nethsm.conf');
  writeFileSync(moduleConfig, text);
  return moduleConfigProblem({ ...API, moduleConfig, ...api });
}

it.each([
  '',
  '    # retries: { count: 3, delay_seconds: 1 }',
  '    retries: { count: 0, delay_seconds: 1 }',
  '    tcp_keepalive: { time_seconds: 600, interval_seconds: 60, retries: 3 }',
])('accepts a module configuration that resends no request: %j', (line) => {
  expect(problemOf(SLOT + line)).toBeUndefined();
});

it.each([
  '    retries:\n      count: 3\n      delay_seconds: 1',
  '    retries: {delay_seconds: 1,count: 10}',
  '    "retries": {"count":1, "delay_seconds":1}',
  '    retries:\r\n      count:\r\n        *three\r\n',
])('refuses a module configuration with retries: %j', (lines) => {
  expect(problemOf(SLOT + lines)).toContain('`retries`');
});

it.each([
  [{ url: 'https://other/api/v1' }, '`usage_api.url`'],
  [{ user: 'operater' }, '`usage_api.user`'],
  [{ moduleConfig: '/nonexistent/p11nethsm.conf' }, 'ENOENT'],
])('refuses %j, which the module’s configuration does not confirm', (api, why) => {
  expect(problemOf(SLOT, api)).toContain(why);
});

it.each([
  'operator: { username: operator }\n    administrator: { username: admin, password: "secret" }',
  'administrator:\n      username: admin\n    operator:\n      password: secret\n      username: operator',
  '"operator": {"username":"operator"}\n    "administrator": {"username":"admin"}',
])('accepts the Operator, but not the Administrator, whose passphrase is not the PIN: %j', (users) => {
  const text = SLOT.replace('operator: { username: "operator" }', users);
  expect(problemOf(text)).toBeUndefined();
  expect(problemOf(text, { user: 'admin' })).toContain('`usage_api.user`');
});

const OTHER_SLOT =
  '  - label: other\n    instances: [{ url: "https://b/api/v1" }, { url: "https://c/api/v1" }]\n';

it.each([
  `${SLOT}      - url: https://second/api/v1`,
  SLOT.replace(
    /instances:.*/s,
    '"instances": [{"url":"https://second/api/v1"},{"url":"https://hsm/api/v1"}]',
  ),
  SLOT + OTHER_SLOT.replace('https://c', 'https://hsm'),
  `${SLOT.replace('slots:\n', 'slots:\n  - instances: [&second { url: "https://b" }]\n')}      - *second`,
  `${SLOT.replace('- url', '- &first\n        url')}  - instances: [*first, { url: "https://b" }]`,
])('refuses a device that may share a slot with another instance: %j', (text) => {
  expect(problemOf(text)).toContain('`instances`');
});

it('accepts several instances in a slot for other devices', () => {
  expect(problemOf(SLOT + OTHER_SLOT)).toBeUndefined();
  expect(problemOf(SLOT.replace('slots:\n', `slots:\n${OTHER_SLOT}`))).toBeUndefined();
});
