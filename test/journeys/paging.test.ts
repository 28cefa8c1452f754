// @module-tag slow
// @module-tag alone

/**
 * A production cluster of three has one ordinary trouble after another, under a light load. A real Prometheus and
 * Alertmanager watch it with the shipped rules and route. Each cause must give one notification, whose first alert names it.
 * And whatever the trouble, a member at which most requests of a caller fail is not healthy, and a critical alert is sent.
 * The rules run 30 times faster, but the brokers do not, so a stalled machine can page too. Hence it runs alone.
 * LASTMILE_TEST_TROUBLES='HSM|Disk' selects troubles by a regular expression.
 */

import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { Deployment } from './paging/deployment.ts';
import { type Caller, Load } from './paging/load.ts';
import { type Labels, Pager } from './paging/pager.ts';
import type { Trouble } from './paging/trouble.ts';
import { TROUBLES } from './paging/troubles.ts';

const SELECTED = new RegExp(process.env['LASTMILE_TEST_TROUBLES'] ?? '', 'i');
const PATIENCE = { timeout: 90_000, interval: 300 };

const opened = new AsyncDisposableStack();
const table = [['Trouble', 'Failed requests', 'Notifications', 'First alert'], Array(4).fill('---')];
let deployment: Deployment;
let load: Load;
let pager: Pager;

const nameOf = (labels: Labels): string => labels['id'] ?? labels['alertname'];
const firstAlerts = (): string[] => pager.notifications.map(({ alerts }) => nameOf(alerts[0].labels));

const ownAlerts = ({ forewarning }: Trouble): string[] =>
  firstAlerts().filter((id, i) => i > 0 || id !== forewarning);

function untilHealthy(): Promise<void> {
  return vi.waitFor(async () => {
    expect(await pager.alerts()).toEqual([]);
    expect(load.failing).toEqual([]);
    for (const member of [...deployment.members, deployment.staging]) await member.run('status --check');
  }, PATIENCE);
}

/** Waits for the notifications, and then for any that would follow them. The caller checks which ones came. */
async function untilPaged(trouble: Trouble): Promise<void> {
  const { pages } = trouble;
  if (pages.length === 0) await pager.settled();
  await vi
    .waitUntil(() => ownAlerts(trouble).length >= pages.length, PATIENCE)
    .catch(() => expect.soft(firstAlerts(), 'notifications before the timeout').toEqual(pages));
  await pager.settled();
}

const isHarmless = (trouble: Trouble): boolean => trouble.isHarmless ?? trouble.pages.length === 0;

async function expectCauseFirstInStatus(trouble: Trouble): Promise<void> {
  const { pages, status, seenAt } = trouble;
  const paged = seenAt ?? pager.notifications[0]?.alerts[0].labels['instance'];
  const member = deployment.members.find(({ name }) => name === paged) ?? deployment.west;
  const { code, out, err } = await member.attempt('status --check --timeout 30');
  const printed = out + err;
  expect.soft(code === 0, printed).toBe(isHarmless(trouble));
  if (isHarmless(trouble)) return;
  const first = /\[([a-z-]+),\s+(?:critical|warning)/.exec(printed)?.[1] ?? err;
  expect.soft(first, printed).toMatch(status ?? new RegExp(`^(${pages.join('|')})$`));
}

async function expectSomeoneWoken(failing: readonly Caller[]): Promise<void> {
  for (const [member, callers] of Map.groupBy(failing, (caller) => caller.member)) {
    const story = callers.map((caller) => `${caller.name}: ${caller.failing}`).join('\n');
    const { code } = await member.attempt('status --check --timeout 30');
    expect.soft(code, `status beside ${story}`).not.toBe(0);
    const severities = pager.notifications.flatMap(({ alerts }) =>
      alerts.map(({ labels }) => labels['severity']),
    );
    expect.soft(severities, story).toContain('critical');
  }
}

beforeAll(async () => {
  deployment = await Deployment.start(opened);
  load = await Load.start(opened, deployment);
  pager = await Pager.start(opened, { production: deployment.members, staging: [deployment.staging] });
  await untilHealthy();
});

afterAll(async () => {
  process.stdout.write(table.map((row) => `| ${row.join(' | ')} |\n`).join(''));
  await opened.disposeAsync();
});

it.each(Object.entries(TROUBLES).filter(([name]) => SELECTED.test(name)))('%s', async (name, trouble) => {
  await pager.reset();
  const failedBefore = load.failed;
  const repair = await trouble.cause(deployment, pager);
  const mostlyFailing = load.watch();
  let alerts: Labels[];
  try {
    await untilPaged(trouble);
    alerts = await pager.alerts();
    await expectSomeoneWoken(mostlyFailing());
    await expectCauseFirstInStatus(trouble);
  } finally {
    await repair();
    await untilHealthy();
  }

  const failed = load.failed - failedBefore;
  table.push([name, failed, pager.notifications.length, firstAlerts().join(', ') || 'none']);
  const notified = pager.notifications.map((one) => one.alerts.map(({ labels }) => labels));
  expect(ownAlerts(trouble).sort(), JSON.stringify({ notified, alerts })).toEqual(trouble.pages.toSorted());
  if (isHarmless(trouble)) expect(failed, 'failed requests').toBe(0);
});
