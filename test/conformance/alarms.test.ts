// Lists every alarm ID, and checks that some test raises it. `expectAlarm` and `expectRemedy` then check its remedy.

import { globSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { ALARM_KINDS } from '../../broker/common/alarms/kinds/table.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
const IDS = Object.keys(ALARM_KINDS);

const sources = globSync(['{broker,hsm-adapters}/**/*.test.ts', 'test/**/*.ts'], { cwd: ROOT })
  .map((path) => readFileSync(`${ROOT}${path}`, 'utf8'))
  .join('\n');
const calls = sources.matchAll(/\bexpect(?:Alarm|Remedy)\(\s*'([\w-]+)'/g);
const raised = new Set([...calls].map(([, id]) => id));

test.each(IDS)('a test raises the alarm %s', (id) => {
  expect(raised.has(id)).toBe(true);
});

test('no two tables define the same ID', async () => {
  const files = globSync(`${ROOT}broker/common/alarms/kinds/*.ts`);
  const exported = (await Promise.all(files.map((file) => import(file)))).flatMap(Object.entries);
  const tables = exported.filter(([name]) => name.endsWith('_ALARMS'));
  expect(tables.flatMap(([, table]) => Object.keys(table)).sort()).toEqual(IDS.toSorted());
});

test('only the standing risks can be accepted', () => {
  expect(IDS.filter((id) => ALARM_KINDS[id].isAcceptable).sort()).toEqual([
    'backup-old',
    'log-not-witnessed',
    'pin-old',
    'shared-user',
    'token-not-hardware',
    'token-without-usage-log',
  ]);
});

const notCritical = (ids: readonly string[]) => ids.filter((id) => ALARM_KINDS[id].severity !== 'critical');

test('an alarm is critical if a freeze, a revocation or another restriction may not hold', () => {
  const ids = [
    'cluster-not-synchronised',
    'cluster-policy-change-lost',
    'cluster-replica-stale',
    'cluster-restrictions-pending',
    'crl-unsigned',
    'key-status-unsigned',
    'publication-gateway-behind',
    'publication-stale',
    'state-ahead-of-log',
    'state-behind-log',
    'state-replay-incomplete',
  ];
  expect(notCritical(ids)).toEqual([]);
});

test('an alarm is critical if it says that valid requests are refused', () => {
  const ids = [
    'budget-count-lost',
    'budgets-unreadable',
    'clock-unsynchronised',
    'jwt-svid-keys-missing',
    'key-unusable',
    'no-token-serves',
    'profile-issuer-not-yet-valid',
    'quorum-frozen',
  ];
  expect(notCritical(ids)).toEqual([]);
});

test('a token that is merely out of service can wait', () => {
  const ids = ['pin-rejected-at-member', 'token-down', 'token-login-blocked', 'token-sealed'];
  expect(notCritical(ids)).toEqual(ids);
});
