/** Static checks of the alert rules. test/with-tools/prometheus runs them in Prometheus. */

import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { REFUSALS } from '../../broker/api/gateway/protocol.ts';
import { ALARM_KINDS } from '../../broker/common/alarms/kinds/table.ts';
import { REASONS } from '../../broker/proto/reasons.ts';
import { TOKEN_STATES } from '../../hsm-adapters/adapter.ts';
import { anchorsOf } from '../fakes/monitoring/alarms.ts';
import { ALERTS, alertsOf, RULE_FILES, rulesOf } from '../fakes/monitoring/alert-rules.ts';

const RUNBOOK = 'docs/runbooks/alerts.md';
/** Alert rules installed from earlier releases link to this page. */
const POINTER = 'deploy/runbooks/alerts.md';
const MONITORING_PAGES = [
  'docs/guides/monitoring.md',
  'docs/reference/alerting.md',
  'docs/reference/health-checks.md',
];
const read = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');

const ALL_ALERTS = RULE_FILES.flatMap(alertsOf);
const ALL_RULES = RULE_FILES.flatMap(rulesOf);

function expectToResolve(link: string): void {
  const [path, anchor] = link.split('#');
  expect(anchorsOf(path!), link).toContainEqual(anchor ?? expect.any(String));
}

test('each alert has a severity and a runbook, and each section of alerts.md has an alert', () => {
  const links = ALL_ALERTS.flatMap(({ annotations }) => annotations.runbook.match(/docs\/[^{\s]+/g)!);
  for (const link of links) expectToResolve(link.replace(/#$/, ''));
  for (const { alert, labels } of ALL_ALERTS) expect(labels.severity, alert).toMatch(/^(critical|warning)$/);
  for (const { alert, annotations } of ALERTS) {
    if (annotations.runbook.startsWith(RUNBOOK)) expect(read(RUNBOOK)).toContain(alert);
  }
  for (const { alert } of alertsOf('rules.yaml')) expect(read(RUNBOOK)).toContain(`\`${alert}\``);
  expect(anchorsOf(RUNBOOK, '##').filter((anchor) => !links.includes(`${RUNBOOK}#${anchor}`))).toEqual([]);
});

test("the reference has the anchor that a cause's alert links to", () => {
  const page = read('docs/reference/alarms.md');
  expect(Object.keys(ALARM_KINDS).filter((id) => !page.includes(`| <a id="${id}"></a>`))).toEqual([]);
});

test('every metric that a rule reads is in the reference', () => {
  const page = read('docs/reference/metrics.md');
  const names = ALL_RULES.flatMap(({ expr }) => expr.match(/lastmile_\w+/g) ?? []);
  expect(names.filter((name) => !page.includes(`\`${name.replace(/_bucket$/, '')}\``))).toEqual([]);
});

test('deploy/runbooks/alerts.md keeps the headings that older alert rules link to, and points each to the current runbook', () => {
  const anchors = anchorsOf(POINTER, '##');
  expect(anchors).toHaveLength(25);
  for (const anchor of anchors) expect(read(POINTER)).toContain(`(../../${RUNBOOK}#${anchor})`);
});

test.each([RUNBOOK, POINTER, ...MONITORING_PAGES])('%s links to sections that exist', (page) => {
  for (const [, path, anchor] of read(page).matchAll(/\]\(([^)#]*)#([^)]+)\)/g))
    expectToResolve(`${path === '' ? page : join(dirname(page), path!)}#${anchor}`);
});

test('each alarm that needs a person matches one rule of its severity, and no other alarm matches any', () => {
  const rules = ALERTS.filter(({ expr }) => /^last_over_time\(lastmile_alarms\{.*\}\[3m\]\) > 0$/.test(expr));
  for (const [id, { severity }] of Object.entries(ALARM_KINDS)) {
    const series = { id, severity };
    const matching = rules.filter(({ expr }) =>
      expr
        .matchAll(/(\w+)(!?=)"(.*?)"/g)
        .every(([, label, sign, value]) => (series[label] === value) === (sign === '=')),
    );
    expect(
      matching.map(({ labels }) => labels.severity),
      id,
    ).toEqual(severity === 'info' ? [] : [severity]);
  }
});

test.each(RULE_FILES)('each alert of %s has a test for promtool', (file) => {
  const { tests } = parse(read(`deploy/prometheus/${file.replace('.', '.test.')}`)) as {
    tests: { name: string }[];
  };
  expect(tests.map(({ name }) => name)).toEqual(
    expect.arrayContaining(alertsOf(file).map(({ alert }) => alert)),
  );
});

test.each([
  ['outcome', REASONS],
  ['reason', REFUSALS],
  // `stopped` is a rotation's state.
  ['state', [...TOKEN_STATES, 'stopped']],
  ['id', Object.keys(ALARM_KINDS)],
] as const)(
  'every pattern that an alert rule uses for the %s label matches a value that the broker can emit',
  (label, values) => {
    const alternatives = ALL_RULES.flatMap(({ expr }) =>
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
