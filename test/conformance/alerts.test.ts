/** Static checks of the alert rules. test/with-tools/prometheus runs them in Prometheus. */

import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { REFUSALS } from '../../broker/api/gateway/protocol.ts';
import { ALARM_KINDS } from '../../broker/common/alarms/kinds/table.ts';
import { REASONS } from '../../broker/proto/reasons.ts';
import { anchorsOf } from '../fakes/monitoring/alarms.ts';
import { ALERTS, RULES } from '../fakes/monitoring/alert-rules.ts';

const RUNBOOK = 'docs/runbooks/alerts.md';
const MONITORING_PAGES = ['docs/guides/monitoring.md', 'docs/reference/alerting.md'];
const read = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');

function expectToResolve(link: string): void {
  const [path, anchor] = link.split('#');
  expect(anchorsOf(path!), link).toContainEqual(anchor ?? expect.any(String));
}

test('each alert has a severity and a runbook, and alerts.md names it', () => {
  const links = ALERTS.flatMap(({ annotations }) => annotations.runbook.match(/docs\/[^{\s]+/g)!);
  for (const link of links) expectToResolve(link.replace(/#$/, ''));
  for (const { alert, labels } of ALERTS) {
    expect(labels.severity, alert).toMatch(/^(critical|warning)$/);
    expect(read(RUNBOOK)).toContain(`\`${alert}\``);
  }
});

test("the reference has the anchor that a cause's alert links to", () => {
  const page = read('docs/reference/alarms.md');
  expect(Object.keys(ALARM_KINDS).filter((id) => !page.includes(`| <a id="${id}"></a>`))).toEqual([]);
});

test('every metric that a rule reads is in the reference', () => {
  const page = read('docs/reference/metrics.md');
  const names = RULES.flatMap(({ expr }) => expr.match(/lastmile_\w+/g) ?? []);
  expect(names.filter((name) => !page.includes(`\`${name.replace(/_bucket$/, '')}\``))).toEqual([]);
});

test.each([RUNBOOK, ...MONITORING_PAGES])('%s links to sections that exist', (page) => {
  for (const [, path, anchor] of read(page).matchAll(/\]\(([^)#]*)#([^)]+)\)/g))
    expectToResolve(`${path === '' ? page : join(dirname(page), path!)}#${anchor}`);
});

test('no alert waits for a compromise, except for key versions that another member may just have created', () => {
  const immediate = ALERTS.filter((rule) => rule.for === undefined)
    .flatMap(({ expr }) => [...expr.matchAll(/lastmile:causes\{severity="(\w+)", id=~"(.*?)"/g)])
    .flatMap(([, severity, ids]) => ids!.split('|').filter((id) => ALARM_KINDS[id]?.severity === severity));
  const compromises = Object.keys(ALARM_KINDS).filter((id) => ALARM_KINDS[id].isCompromise);
  expect(compromises.filter((id) => !immediate.includes(id))).toEqual(['key-versions-unknown']);
});

test('each alert has a test for promtool', () => {
  const { tests } = parse(read('deploy/prometheus/rules.test.yaml')) as { tests: { name: string }[] };
  expect(tests.map(({ name }) => name)).toEqual(expect.arrayContaining(ALERTS.map(({ alert }) => alert)));
});

test.each([
  ['outcome', REASONS],
  ['reason', REFUSALS],
  ['id', Object.keys(ALARM_KINDS)],
] as const)(
  'every pattern that an alert rule uses for the %s label matches a value that the broker can emit',
  (label, values) => {
    const alternatives = RULES.flatMap(({ expr }) =>
      [...expr.matchAll(new RegExp(`\\b${label}[=!]~?"(.+?)"`, 'g'))].flatMap(([, pattern]) =>
        pattern!.split(/\|(?![^(]*\))/),
      ),
    );
    expect(alternatives.length).toBeGreaterThan(2);
    expect(alternatives.filter((one) => !values.some((value) => new RegExp(`^${one}$`).test(value)))).toEqual(
      [],
    );
  },
);
